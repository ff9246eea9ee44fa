/* Programs here want to write, and may not. This node asks for their delegations, or finds out why it gets none.
 *
 * The locks by which SQLite keeps them out are the kernel's, and no request tells of them. So as long as applications have
 * files open on a node that may not write, refused attempts are listened to (mount/locktrace.h). That is the daemon's only
 * trace of refused locks: it also feeds hasty.h and refused_writers.h. With --follow-writer=off it is on for hasty.h alone.
 */
#ifndef FUSEFS_WISH_H
#define FUSEFS_WISH_H

#include "daemon/notes.h"
#include "monitor/monitor.h"

struct fsd_wish;

/* NULL: out of memory. */
struct fsd_wish *fsd_wish_new(struct fsd *fs);

/* Begin to listen; ends with fsd_wish_stop(). [main thread] */
void fsd_wish_start(struct fsd_wish *w);
void fsd_wish_stop(struct fsd_wish *w);

/* Whether writers can be refused here, or files are open, may have changed. [any thread, under any lock of walrepl] */
void fsd_wish_wake(struct fsd_wish *w);

/* A request waits for this node to be allowed to write (requests.h). Call it again while the request waits. False: that will
 * not happen soon. [any thread] */
bool fsd_wish_add(struct fsd *fs);

/* Notes a change of Raft's view. [raftlog's thread] */
void fsd_wish_viewed(struct fsd_wish *w, const struct rlog_view *view);
/* Takes an FSD_NOTE_WISH or FSD_NOTE_ANSWER of node `from`. [raftlog's thread] */
void fsd_wish_told(struct fsd_wish *w, uint64_t from, const struct fsd_note *note);

void fsd_wish_state(struct fsd_wish *w, struct fsd_wish_state *out); /* [any thread] */

#endif
