/* An idle node rests: its heartbeat and its owner's tick then follow the election timeout, instead of RLOG_TICK_MS.
 *
 * A node begins to rest after a second without a new entry or a change of leader or members. A leader also needs every member that
 * answers to have all entries. Any such event ends the rest at once, so a busy cluster keeps the short heartbeat. Followers tick
 * at each heartbeat, and so keep the pace of a leader that does not rest. Nothing of this is on the wire.
 *
 * Any thread may call these functions.
 */
#ifndef RAFTLOG_REST_H
#define RAFTLOG_REST_H

#include "raftlog.h"

/* A member whose own election timeout is the default still hears two heartbeats within it. */
#define RLOG_REST_MAX_MS (RLOG_ELECTION_TIMEOUT_MS / 2)

/* The milliseconds between two heartbeats, and between two ticks, of a node that rests. If that is RLOG_TICK_MS, it never rests. */
static inline unsigned rlog_rest_period_ms(unsigned election_timeout_ms)
{
	const unsigned ms = election_timeout_ms / 10;

	return ms < RLOG_TICK_MS ? RLOG_TICK_MS : ms < RLOG_REST_MAX_MS ? ms : RLOG_REST_MAX_MS;
}

/* Ends the node's rest, and allows no other for `for_ms`. An owner calls it from its tick while it has a deadline to watch. */
void rlog_stay_awake(struct rlog *log, unsigned for_ms);

/* Waits while the node rests, for at most `timeout_ms`, which may be 0. Returns whether it still rests. */
bool rlog_rests_through(struct rlog *log, unsigned timeout_ms);

#endif
