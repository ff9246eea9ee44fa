/* Leadership drifts to the node that commits most (drift.h), unless an operator has pinned it. */
#ifndef FUSEFS_FOLLOW_H
#define FUSEFS_FOLLOW_H

#include "monitor/monitor.h"

struct fsd_follow;

/* NULL: out of memory. */
struct fsd_follow *fsd_follow_new(struct fsd *fs);

/* Start and stop the task that moves leadership. Stopping waits for a move under way. [main thread] */
void fsd_follow_start(struct fsd_follow *f);
void fsd_follow_stop(struct fsd_follow *f);

/* Notes a change of Raft's view. [raftlog's thread] */
void fsd_follow_viewed(struct fsd_follow *f, const struct rlog_view *view);

/* Takes another node's FSD_NOTE_PIN. [raftlog's thread] */
void fsd_follow_pin_here(struct fsd_follow *f, unsigned ms);
/* Whoever leads keeps the lead for so long; 0: no longer. All members are told. [any thread that may wait] */
void fsd_follow_pin(struct fsd_follow *f, unsigned ms);

void fsd_follow_state(struct fsd_follow *f, struct fsd_follow_state *out); /* [any thread] */

#endif
