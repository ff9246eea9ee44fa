/* Being told of POSIX lock calls on files of the mount: the kernel's tracepoint filelock:posix_lock_inode.
 *
 * The locks are the kernel's, no request tells of them. While this is on, each call on the mount's device that
 * covers a certain byte leaves a record in a ring of the CPU that made it, before the call returns; and every
 * lock call on the machine costs a little more (docs/internals/architecture.md), so it is on only when needed.
 */
#ifndef FUSEFS_MOUNT_LOCKTRACE_H
#define FUSEFS_MOUNT_LOCKTRACE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include "walrepl.h"

struct fsd_locktrace;

/* Would the kernel tell this process of lock calls? Returns 0 or -errno. It attaches to the tracepoint, and detaching
 * makes the kernel wait for all CPUs. */
int fsd_locktrace_check(void);
/* A quick fsd_locktrace_check(): only whether the tracepoint exists, and this process may watch a whole CPU. */
int fsd_locktrace_check_rights(void);

/* A new trace, which is off. NULL: out of memory. */
struct fsd_locktrace *fsd_locktrace_new(void);
void fsd_locktrace_free(struct fsd_locktrace *t);

/* Starts to report to `each` every lock call on byte `byte` of a file of the device (its minor number; its major is 0).
 * NULL reports that some were lost. 0, or -errno: the kernel lacks the tracepoint, or denies it. One thread at a time
 * calls on, off and wait. `each` may take no lock that is held around fsd_locktrace_read(). */
int fsd_locktrace_on(struct fsd_locktrace *t, unsigned device, uint64_t byte,
		     void (*each)(void *ctx, const struct wrep_lock_call *call), void *ctx);
/* As fsd_locktrace_on(), for the calls that show a refused writer of a database: refused calls that begin at
 * one of the writers' bytes, and all that begin at that of the checkpointer or of the recovery. */
int fsd_locktrace_on_attempts(struct fsd_locktrace *t, unsigned device,
			      void (*each)(void *ctx, const struct wrep_lock_call *call),
			      void *ctx);
/* While it is on: also tell of the granted calls that touch that byte of the file with that number, of one file at a time.
 * They end no wait, unless a ring fills. 0 or -errno. [the thread that calls on, off and wait] */
int fsd_locktrace_add_granted(struct fsd_locktrace *t, uint64_t number, uint64_t byte);
void fsd_locktrace_drop_granted(struct fsd_locktrace *t);
void fsd_locktrace_off(struct fsd_locktrace *t);

/* Reports all lock calls that have returned so far, if the trace is on. Waits only for another reader. [any thread] */
void fsd_locktrace_read(struct fsd_locktrace *t);

/* As fsd_locktrace_read(), after waiting for a call or for fsd_locktrace_wake(). A negative `timeout_ms` is no limit. A
 * CPU that comes online is traced from at most two seconds of waiting later; its calls until then count as lost. */
void fsd_locktrace_wait(struct fsd_locktrace *t, int timeout_ms);
/* Ends the present fsd_locktrace_wait(), or else the next one. [any thread] */
void fsd_locktrace_wake(struct fsd_locktrace *t);

/* ---- telling writers from readers --------------------------------------------------------------- */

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

#define FSD_ATTEMPTS_MAX 64 /* of others nothing is known: they try again */

/* A thread's last checkpoint. Calls of different CPUs are told in any order, so only their times say whether
 * it has ended: one that seemed to go on for ever would keep the delegation from that program. */
struct fsd_checkpoint {
	pid_t tid;
	uint64_t begun_ns, ended_ns;
};

struct fsd_attempts {
	pid_t own;			  /* the daemon's process, whose calls do not count */
	pid_t refused[FSD_ATTEMPTS_MAX];  /* threads, since the last time */
	uint64_t files[FSD_ATTEMPTS_MAX]; /* the numbers of the files that these wanted to lock */
	unsigned refused_count;
	bool waits; /* one of them does not try again, but waits in the kernel for the lock */
	struct fsd_checkpoint checkpoints[FSD_ATTEMPTS_MAX];
	unsigned checkpoints_next;
};

/* Takes a traced lock call into account; NULL: some were lost. */
void fsd_attempts_call(struct fsd_attempts *a, const struct wrep_lock_call *call);
/* Returns the number of refused writers since the last time; so many of `files` stay valid until
 * the next fsd_attempts_call(). `*waits`: one of them waits in the kernel for the lock. */
unsigned fsd_attempts_take(struct fsd_attempts *a, bool *waits);

#endif
