/* Holders of locks on files of the mount. The kernel keeps the locks, and is asked. */
#ifndef FUSEFS_LOCKS_H
#define FUSEFS_LOCKS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include "walrepl.h"

/* A file of the mount: the minor number of its device, whose major is 0, and its inode's number. */
struct fsd_locked_file {
	unsigned device;
	uint64_t number;
	bool has_own_locks; /* the daemon keeps its locks, and the kernel has none */
};

/* The process that holds a write lock on byte `byte`. 0: nobody, or a process of another pid namespace; -1: it is an
 * OFD lock. Reads the locks of the whole machine. [any thread] */
pid_t fsd_lock_holder(const struct fsd_locked_file *file, uint64_t byte);

/* A process that holds any POSIX lock on one of these bytes, otherwise as fsd_lock_holder(). Of several it is `known`, if
 * that is one. [any thread] */
pid_t fsd_lock_owner(const struct fsd_locked_file *file, const struct wrep_bytes *bytes,
		     pid_t known);
/* The same for a message. Among hundreds of locks, the answer may be a second old, or miss one. */
pid_t fsd_lock_recent_owner(const struct fsd_locked_file *file, const struct wrep_bytes *bytes,
			    pid_t known);

/* Calls `each` for the locks of any style that are held on files and directories of the device. `pid` is 0 for an OFD lock. The
 * locks of processes that the daemon cannot see are missing. Reads the locks of the whole machine, once. [any thread] */
void fsd_locks_each(unsigned device, void (*each)(void *arg, uint64_t number, pid_t pid), void *arg);

/* What the process has of the file. Asks about the files of that process alone. [any thread] */
enum wrep_hold fsd_hold_of(const struct fsd_locked_file *file, pid_t pid);

/* Does the process hold a POSIX or OFD write lock, or with `or_read` any, on one of these bytes?
 * False if its descriptors are hidden. [any thread] */
bool fsd_has_lock(const struct fsd_locked_file *file, pid_t pid, const struct wrep_bytes *bytes,
		  bool or_read);

/* Does the process hold SQLite's EXCLUSIVE lock on a FUSE mount whose daemon has ended? `own_device` is not asked.
 * False if its descriptors are hidden. [any thread] */
bool fsd_writes_on_dead_mount(pid_t pid, unsigned own_device);

#endif
