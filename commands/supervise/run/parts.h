/* Restarts each failed unit or container of a workload alone, while the others run. Each has a back-off of its own. [a proxy] */
#ifndef COMMANDS_SUPERVISE_RUN_PARTS_H
#define COMMANDS_SUPERVISE_RUN_PARTS_H

#include <stdatomic.h>
#include "placement/backoff.h"
#include "supervise/base/kind.h"

#define FSD_PART_NAME_SIZE 65
#define FSD_PAUSE_AFTER_MS 3000 /* a shorter stop is reported as a restart */

/* What `run` learns of the parts, in memory that it shares with the proxy. A name is written before the field that follows it. */
struct fsd_parts_board {
	char failed[FSD_PART_NAME_SIZE]; /* the last part that has failed */
	_Atomic bool is_overdue;	 /* its start timed out */
	_Atomic unsigned failures;
	_Atomic bool has_failed_part;	/* one is down after its failure */
	_Atomic bool has_starting_part; /* that is not brief */
	char stopped[FSD_PART_NAME_SIZE];
	_Atomic bool has_stopped_part; /* by an operator */
	_Atomic uint64_t
		stopped_ms; /* the last such stop of a part that serves and is still stopped; or 0 */
};

/* Begins as all zeros. Times are by rlog_clock_ms(). */
struct fsd_parts {
	struct fsd_watched_part {
		struct fsd_part_state seen; /* at the last look */
		struct fsd_backoff backoff;
		uint64_t since_ms;  /* of its phase */
		uint64_t strict_ms; /* until then, even an expected exit is a failure */
		bool is_counted;    /* its current failure */
		bool has_failed;    /* and was not up since */
		bool is_unstarted; /* our last start has had no effect yet, so an earlier stop is no order */
	} list[FSD_INSTANCE_PIDS];
	unsigned count;
	bool is_halted; /* nothing serves because an operator stops it, and no part has failed since */
	bool was_restarted; /* a failure or a Restart= has made the newest instance of a part */
};

/* Counts the new failures in a look, and updates the board. Returns whether all parts are up. */
bool fsd_parts_observe(struct fsd_parts *all, const struct fsd_instance_state *observed,
		       struct fsd_parts_board *board);

/* Would fsd_parts_restart() start any? */
bool fsd_parts_are_due(struct fsd_parts *all, bool is_ordered);

/* Starts the failed parts whose back-off has ended, or with `is_ordered` all that are down. */
void fsd_parts_restart(struct fsd_parts *all, struct fsd_workload *w, bool is_ordered);

#endif
