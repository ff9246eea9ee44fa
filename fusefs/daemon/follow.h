/* The lead follows the writer: a node that leads gives the lead to one where somebody wants to write.
 *
 * The other half is wish.h: how a node learns that somebody wants to, and asks.
 */
#ifndef FUSEFS_FOLLOW_H
#define FUSEFS_FOLLOW_H

#include "daemon/notes.h"
#include "monitor/monitor.h"

struct fsd_follow;

/* NULL: out of memory. */
struct fsd_follow *fsd_follow_new(struct fsd *fs);

/* Begin to give it; ends with fsd_follow_stop(), which may wait for a move that is under way. [main thread] */
void fsd_follow_start(struct fsd_follow *f);
void fsd_follow_stop(struct fsd_follow *f);

/* This node's place has changed. `expects_ms`: a program here, for which it asked for the lead, will have tried again by
 * then; 0: there is none. [raftlog's thread] */
void fsd_follow_viewed(struct fsd_follow *f, const struct rlog_view *view, uint64_t expects_ms);
/* Node `from` asks for the lead, or has it pinned. [raftlog's thread] */
void fsd_follow_told(struct fsd_follow *f, uint64_t from, const struct fsd_note *note);

/* The transaction that did not end when the lead was to go is about to. [any thread, under locks of walrepl's] */
void fsd_follow_try(struct fsd_follow *f);

/* Whoever leads keeps the lead for so long; 0: no longer. All members are told. [any thread that may wait] */
void fsd_follow_pin(struct fsd_follow *f, unsigned ms);

void fsd_follow_state(struct fsd_follow *f, struct fsd_follow_state *out); /* [any thread] */

#endif
