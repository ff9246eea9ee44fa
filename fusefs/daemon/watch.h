/* Looks at the node every second, and tells what has changed (events.h): who leads, the members, the databases, the disk,
 * damage, the certificate. It also stops a node from serving once that was removed from the cluster.
 *
 * Changes of the lead are told at once. Where it moves many times a minute, as the writers do, one event stands for several.
 */
#ifndef FUSEFS_DAEMON_WATCH_H
#define FUSEFS_DAEMON_WATCH_H

#include "mount/mount.h"

struct fsd_watch;

/* NULL: out of memory. */
struct fsd_watch *fsd_watch_new(struct fsd *fs);

/* Begin; ends with fsd_watch_stop(). [main thread] */
void fsd_watch_start(struct fsd_watch *w);
void fsd_watch_stop(struct fsd_watch *w);

/* This node's place has changed. `asked`: a program here wanted to write, and this node got the lead for it. [raftlog's
 * thread] */
void fsd_watch_viewed(struct fsd_watch *w, const struct rlog_view *view, bool asked);
/* This node is about to hand the lead over: `why` is a constant, NULL: it was not [any thread] */
void fsd_watch_gives(struct fsd_watch *w, const char *why);

#endif
