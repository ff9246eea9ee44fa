/* Being told of POSIX lock calls on files of the mount: the kernel's tracepoint filelock:posix_lock_inode.
 *
 * The locks are the kernel's, no request tells of them. While this is on, each call on the mount's device that
 * covers a certain byte leaves a record in a ring of the CPU that made it, before the call returns; and every
 * lock call on the machine costs a little more (docs/internals/architecture.md), so it is on only when needed.
 */
#ifndef FUSEFS_MOUNT_LOCKTRACE_H
#define FUSEFS_MOUNT_LOCKTRACE_H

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
void fsd_locktrace_off(struct fsd_locktrace *t);

/* Reports all lock calls that have returned so far, if the trace is on. Waits only for another reader. [any thread] */
void fsd_locktrace_read(struct fsd_locktrace *t);

/* As fsd_locktrace_read(), after waiting for a call. A negative `timeout_ms` is no limit. A
 * CPU that comes online is traced from at most two seconds of waiting later; its calls until then count as lost. */
void fsd_locktrace_wait(struct fsd_locktrace *t, int timeout_ms);

#endif
