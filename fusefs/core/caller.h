/* What the daemon remembers of an application's thread between its requests.
 *
 * One system call can send several requests, and only the thread ID connects them. A thread keeps its record for as long as it
 * lives, whatever other threads do. A later thread with the same ID may inherit the record. The threads of an unseen PID namespace
 * share that of ID 0. [any thread]
 */
#ifndef FUSEFS_CORE_CALLER_H
#define FUSEFS_CORE_CALLER_H

#include <stdint.h>
#include <sys/types.h>

/* ops/lookup.c's alone: the inodes that it has found under its last two names. */
struct fsd_last_lookup {
	_Atomic uint64_t name_hash, found;
	_Atomic uint64_t name_hash_before, found_before;
	_Atomic uint64_t renamed; /* see may_alias_renamed() */
	_Atomic unsigned aliases, renamed_aliases;
};

/* moved.c's alone: where its lookups along a path have led. */
struct fsd_last_walk {
	_Atomic uint64_t found;
	_Atomic uint32_t moves; /* at the first of them */
};

/* ops/strict.c's alone: its waits on a stale node. Times are by rlog_clock_ms(). */
struct fsd_last_wait {
	_Atomic(const char *) call; /* the one that waits now, as a constant; or NULL */
	_Atomic uint64_t began_ms,
		ended_ms;	    /* of its last waits that followed each other at once */
	_Atomic uint64_t sent_back; /* the hash of the name whose lookup the kernel is to repeat */
	_Atomic uint64_t retry_until_ms; /* how long its next GETATTR waits; 0: as usual */
	_Atomic bool is_unconfirmed;	 /* a stale node has answered it since its last open */
};

struct fsd_caller {
	struct fsd_last_lookup lookup;
	struct fsd_last_walk walk;
	struct fsd_last_wait wait;
	_Atomic uint64_t
		last_bar; /* ops/attr.c's alone: the newest bar when it was last sent back */
};

/* The record of thread `tid`, which has no names and inodes at first. It is never freed. NULL: out of memory. */
struct fsd_caller *fsd_caller_of(pid_t tid);

/* Calls `visit` with each record and `id`. */
void fsd_callers_visit(void (*visit)(struct fsd_caller *caller, uint64_t id), uint64_t id);

/* Calls `visit` for each thread that waits for a fresh node, with its call and the time of its wait so far. */
void fsd_callers_waiting(void (*visit)(void *arg, pid_t tid, const char *call, uint64_t waited_ms),
			 void *arg);

#endif
