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

struct fsd_caller {
	struct fsd_last_lookup lookup;
	struct fsd_last_walk walk;
};

/* The record of thread `tid`, which has no names and inodes at first. It is never freed. NULL: out of memory. */
struct fsd_caller *fsd_caller_of(pid_t tid);

/* Calls `visit` with each record and `id`. */
void fsd_callers_visit(void (*visit)(struct fsd_caller *caller, uint64_t id), uint64_t id);

#endif
