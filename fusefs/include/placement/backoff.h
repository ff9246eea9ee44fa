/* What `dqlitefs run` does after failures of its command: pure rules. Times are milliseconds of one clock, above 0.
 *
 * Restarts wait longer with each failure. After `limit` failures the node yields leadership, and declines it for a time that
 * doubles with each such turn. So leadership moves ever more rarely while the command fails on every node.
 */
#ifndef FUSEFS_PLACEMENT_BACKOFF_H
#define FUSEFS_PLACEMENT_BACKOFF_H

#include <stdint.h>

#define FSD_CALM_MS 600000 /* without a failure, after which earlier ones no longer count */
#define FSD_RESTART_MAX_MS 30000

/* Begins as all zeros, except for the limit. */
struct fsd_backoff {
	unsigned limit;		    /* --failover-after, or 0 */
	unsigned failures;	    /* in this turn */
	unsigned turns;		    /* that reached the limit */
	uint64_t restart_ms;	    /* the command does not start before */
	uint64_t yielded_ms;	    /* when it last gave up, or 0 */
	uint64_t declines_until_ms; /* leadership should not come before */
	uint64_t
		handover_ms; /* since when `run` has waited for a handover without an instance, or 0 */
	uint64_t calm_since_ms; /* or 0 */
	unsigned part_failures; /* of this instance; they delay no start of the whole */
};

/* How long a node declines leadership after so many turns that reached the limit. */
uint64_t fsd_backoff_rest_ms(unsigned turns);

/* Counts a failure. */
void fsd_backoff_fail(struct fsd_backoff *b, uint64_t now_ms);

/* Counts a start that has used up its deadline. That ends the turn. */
void fsd_backoff_time_out(struct fsd_backoff *b, uint64_t now_ms);

/* Counts the failure of a part while the rest runs; `is_overdue` as for fsd_backoff_time_out(). At the limit, the node yields
 * leadership. It takes no rest, because the next machine may fail as a whole. */
void fsd_backoff_fail_part(struct fsd_backoff *b, bool is_overdue, uint64_t now_ms);

bool fsd_backoff_part_is_at_limit(const struct fsd_backoff *b);

bool fsd_backoff_is_at_limit(const struct fsd_backoff *b);

/* Notes that the node does not lead. If the failures have reached the limit, their count and the wait for a restart are
 * cleared. */
void fsd_backoff_stand_by(struct fsd_backoff *b);

/* Ends the rest and the wait for a restart, as `app start` orders. The counts stay, and so does the order of the turns. */
void fsd_backoff_wake(struct fsd_backoff *b);

/* Notes whether the command `is_calm`: healthy, or standing by. Ten minutes of that clear the back-off, except for
 * `yielded_ms`. */
void fsd_backoff_observe(struct fsd_backoff *b, bool is_calm, uint64_t now_ms);

/* The seconds since `yielded_ms`; UINT32_MAX if that is 0. */
uint32_t fsd_backoff_yielded_ago_s(const struct fsd_backoff *b, uint64_t now_ms);

#endif
