/* A server for a Unix socket. A client sends a line of JSON and gets JSON back. The daemon runs one for the control socket
 * and one for the status socket (control.h). They share no thread and no limit.
 *
 * No client waits for another one's silence. Users take turns, however many connections each has. When connections run
 * out, the user who has the most loses one. A descriptor is kept in reserve, so that `status` answers when the daemon has
 * none left.
 *
 * A client that polls a service without `keeps_connections` can add "keep_connection": true to a request. If the answer has
 * "kept", the connection takes a further request. That saves a connection and a thread for each.
 */
#ifndef FUSEFS_SERVER_H
#define FUSEFS_SERVER_H

#include "monitor/monitor.h"

struct fsd_caller {
	struct fsd_user user;
	int fd;		      /* the connection, which stays the server's */
	pid_t pid;	      /* that has connected; 0: it is in another PID namespace */
	bool stays_connected; /* the service keeps connections */
};

struct fsd_service {
	const char *thread_name, *worker_name;
	unsigned connections_max;
	unsigned workers_max; /* threads that answer at the same time */
	/* A connection carries any number of requests, and a newline ends each answer. Otherwise hanging up ends the only one. */
	bool keeps_connections;
	/* Each thread rests so that it uses at most a tenth of a CPU, and unread answers are limited. */
	bool is_rationed;
	/* May the polling thread answer this request itself? NULL: never. */
	bool (*is_quick)(const json_t *request);
	/* Returns a new reference, or NULL when out of memory. `request` is NULL if the line was not JSON. */
	json_t *(*answer)(struct fsd *fs, json_t *request, const struct fsd_caller *caller);
	/* Called before a connection is closed. May be NULL. */
	void (*hung_up)(const struct fsd_caller *caller);
};

struct fsd_server;

/* Serves `listen_fd`, which is non-blocking and stays the caller's. Returns NULL and sets errno if it cannot. */
struct fsd_server *fsd_server_start(struct fsd *fs, const struct fsd_service *service,
				    int listen_fd);

/* Makes the server poll `listen_fd` again, after dup3() has given that number to another socket. */
void fsd_server_wake(struct fsd_server *s);

/* Waits for the answers in progress and sends them, closes the connections, and frees `s`, which may be NULL. */
void fsd_server_stop(struct fsd_server *s);

#endif
