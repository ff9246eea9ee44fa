/* Who would write to an SQLite database and may not, from the lock calls that fsd_locktrace_on_attempts() tells of.
 *
 * SQLite asks for the writers' lock first: RESERVED with a rollback journal, byte 120 of the -shm in WAL mode. Two others
 * ask for the latter:
 *
 *	writer		120 refused
 *	checkpoint	121 taken, 120 refused, ..., 121 released	(FULL, RESTART and TRUNCATE)
 *	reader		120 refused, 122 taken for reading		(the wal-index changed while it looked at it)
 *
 * Of the last one it is known a moment later only. Pure: no thread, no clock, no lock.
 */
#ifndef FUSEFS_ATTEMPTS_H
#define FUSEFS_ATTEMPTS_H

#include <stdbool.h>
#include <sys/types.h>
#include "walrepl.h"

#define FSD_ATTEMPTS_MAX 64 /* of others nothing is known: they try again */

/* The last one of a thread. Calls of different CPUs are told in any order, so only their times say whether it has ended: one
 * that seemed to go on for ever would keep the lead from that program. */
struct fsd_checkpoint {
	pid_t tid;
	uint64_t begun_ns, ended_ns;
};

struct fsd_attempts {
	pid_t own;			 /* the daemon's process, whose calls do not count */
	pid_t refused[FSD_ATTEMPTS_MAX]; /* threads, since the last time */
	uint64_t files[FSD_ATTEMPTS_MAX]; /* the numbers of the files that these wanted to lock */
	unsigned refused_count;
	bool waits; /* one of them does not try again, but has the kernel wake him when he gets the lock */
	struct fsd_checkpoint checkpoints[FSD_ATTEMPTS_MAX];
	unsigned checkpoints_next;
};

/* A call was told; NULL: some were lost. */
void fsd_attempts_call(struct fsd_attempts *a, const struct wrep_lock_call *call);
/* How often somebody would have written since the last time; so many of `files` stay valid until the next call is
 * told. `*waits`: one is at it until he gets the lock, or gives up. */
unsigned fsd_attempts_take(struct fsd_attempts *a, bool *waits);

#endif
