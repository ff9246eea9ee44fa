/* Programs here want to write while another node leads: this node hears of it, and asks for the lead.
 *
 * The locks by which SQLite keeps them out are the kernel's, and no request tells of them. So as long as applications have
 * files open on a node that may not write, refused attempts are listened to (mount/locktrace.h). That is the daemon's only
 * trace of refused locks: it also feeds hasty.h and refused_writers.h. With --follow-writer=off it is on for hasty.h alone.
 */
#ifndef FUSEFS_WISH_H
#define FUSEFS_WISH_H

#include "daemon/leadership/leadership.h"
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

/* Somebody here wants to change what only the leader can, of whom no lock tells (requests.h). To be called again as long as
 * he waits. False: the leader will not hand over soon, or this node could not serve. [any thread] */
bool fsd_wish_add(struct fsd *fs);

/* This node's place has changed. If it leads, and asked for that: until when the program that it asked for is expected to
 * try again; else 0. [raftlog's thread] */
uint64_t fsd_wish_viewed(struct fsd_wish *w, const struct rlog_view *view);
/* The leader has answered. [raftlog's thread] */
void fsd_wish_answered(struct fsd_wish *w, enum fsd_answer answer);

void fsd_wish_state(struct fsd_wish *w, struct fsd_wish_state *out); /* [any thread] */

#endif
