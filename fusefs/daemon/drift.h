/* Where every node writes, leadership drifts to the node that commits most, because that saves its commits a message.
 * These are the rules, without a thread, a clock or a lock; follow.c carries them out.
 *
 * The leader counts the entries of each member in periods of FSD_DRIFT_PERIOD_MS. A member must have submitted three
 * quarters of them, and at least FSD_DRIFT_ENTRIES, in each of FSD_DRIFT_PERIODS periods in a row. So a burst, a trickle
 * and an even load all leave leadership where it is. It does not return to a member that has yielded it for being slow. */
#ifndef FUSEFS_DAEMON_DRIFT_H
#define FUSEFS_DAEMON_DRIFT_H

#include "raftlog.h"

#define FSD_DRIFT_PERIOD_MS 4000u
#define FSD_DRIFT_PERIODS 3u
#define FSD_DRIFT_ENTRIES 20u

/* Zero it when the node begins to lead. */
struct fsd_drift {
	uint64_t until_ms; /* the end of the period; 0: none has begun */
	struct {
		uint64_t id, submitted;
	} began[RLOG_MEMBERS_MAX]; /* the counts at its beginning */
	unsigned count;
	uint64_t busiest; /* the member that has dominated the last `periods`; or 0 */
	unsigned periods;
};

/* Ends the period, and begins the next. `status` is the leader's. Returns the other member that is to lead, or 0; the
 * count then starts again, whether or not that member takes over. */
uint64_t fsd_drift_end_period(struct fsd_drift *d, const struct rlog_status *status,
			      uint64_t now_ms);

#endif
