/* The checks before a node starts. Nothing on disk changes, except that an interrupted import is discarded. [main thread] */
#ifndef FUSEFS_CHECKS_H
#define FUSEFS_CHECKS_H

#include <limits.h>
#include "base/addr.h"
#include "daemon/data_disk.h"
#include "daemon/start.h"

/* The state of one start, on top of the mount that it makes. */
struct fsd_start {
	struct fsd *fs;
	const struct fsd_options *options;
	char *errmsg;
	char mountpoint[PATH_MAX], data[PATH_MAX], raft[PATH_MAX + 32];
	struct fsd_data_note note; /* of the mount point, from before this start */
	bool has_identity, has_raft;
	bool made_data, made_state, made_cluster; /* by this start */
	int listen_fd, control_fd;
	char rejoin[FSD_ADDRESS_SIZE]; /* from `member rejoin`, in place of --join; or empty */
	/* --join, without this node itself; NULL-terminated */
	const char *peers[FSD_PEERS_MAX + 1];
	bool is_listed; /* --join names this node too */
	/* One of them that answers, whose cluster this node is of, or is to join; NULL: there is none. */
	const char *peer;
	struct rlog_tls *token_tls; /* with which a new node joins; NULL: it needs no token */
};

/* All checks. 0, or -errno with one line; nothing on disk was changed, except that a plain node may have got its secret
 * (plain.h). */
int fsd_start_check(struct fsd_start *st);

/* In their place in a successor (reload.h), which must not touch its mount yet. Both continue with what the predecessor has found.
 * The first is for the process that only checks, after fsd_start_check_beside(). */
int fsd_start_check_successor(struct fsd_start *st);
int fsd_start_inherit(struct fsd_start *st);

/* After a start: warns if the node's address is a name that this machine resolves to its loopback interface. */
void fsd_start_warn_of_loopback(const struct fsd_start *st);

/* Those that a running node does not disturb. The same results; `has_identity` is set. */
int fsd_start_check_beside(struct fsd_start *st);

#endif
