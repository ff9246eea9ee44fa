/* Reaches the servers of a running cluster through ssh.h, for commands that act on all of them.
 *
 * A member has the destination that setup remembers (remote_machines.h), or else the host of its address. Texts last as long as the
 * process. [main thread]
 */
#ifndef COMMANDS_SETUP_SERVERS_H
#define COMMANDS_SETUP_SERVERS_H

#include <jansson.h>
#include "setup/base/ssh.h"

struct fsd_server {
	struct fsd_server *next;
	const char *node, *address; /* as in the status */
	const char *name;	    /* for messages: "10.0.0.2:7000 (m2)" */
	bool is_here;		    /* it is this node, which needs no ssh */
	bool is_present;	    /* this node is connected to it */
	struct fsd_ssh ssh;
};

/* Lists the members in this node's `status`, without the tiebreakers, and this node first. `mountpoint` is resolved. */
struct fsd_server *fsd_servers_list(const char *mountpoint, const json_t *status);

/* Logs in, and checks that the member's node answers at `mountpoint` there. Does nothing for this node. Needs root. Returns false
 * after printing the cause and the remedy. */
bool fsd_server_reach(struct fsd_server *server, const char *mountpoint);

/* Prints each line of the last command's errors on stderr, after the server's name. */
void fsd_server_show_errors(const struct fsd_server *server);

/* Ends the connections of a list. */
void fsd_servers_close(struct fsd_server *servers);

#endif
