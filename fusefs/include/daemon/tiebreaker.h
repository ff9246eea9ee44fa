/* A tiebreaker: a node that votes and stores all files, but mounts nothing and so runs no application.
 *
 * It is the same daemon without its FUSE session. The mount point only names it (data_disk.h), and the applier opens the backing
 * files directly (mountless.h). It is drained for life, so the other members avoid it as the leader. It must still be able to win
 * an election, because it may be the only voter with the last commits. Raftlog then hands over at once. If only a drained
 * server is left, the placement policy hands over to that.
 */
#ifndef FUSEFS_DAEMON_TIEBREAKER_H
#define FUSEFS_DAEMON_TIEBREAKER_H

#include <jansson.h>
#include "daemon/start.h"

/* Decides the role if the options leave it open. For a tiebreaker, it then replaces the options that concern applications, so
 * that it may have the configuration of a server. [main thread, before the start] */
void fsd_tiebreaker_settle_options(struct fsd_options *options);

/* Answers the request "list", in the place of a listing through the mount: {"files": [{"path": "a/b", "bytes": 4096,
 * "link": false}, ...], "directories": ["a/c", ...]} for the replicated content of the directory `path` ("": the top). NULL when
 * out of memory. [any thread that may wait] */
json_t *fsd_tiebreaker_list(struct fsd *fs, const char *path);

#endif
