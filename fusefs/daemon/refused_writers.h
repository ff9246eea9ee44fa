/* Finds a writer that meets the write fence and does not retry, for the hint "refused-writer" (core/hints.h). It takes samples
 * of wish.c's trace, and ends with the hint. [wish.c's task] */
#ifndef FUSEFS_DAEMON_REFUSED_WRITERS_H
#define FUSEFS_DAEMON_REFUSED_WRITERS_H

#include "mount/locktrace.h"
#include "mount/mount.h"

/* Begins a sample, if one is due, of a thread that was refused the writers' lock of the file with
 * that number. Call it before asking for the delegation, so that no retry can succeed unseen. */
void fsd_refused_writer_begin(struct fsd *fs, struct fsd_locktrace *trace, pid_t tid,
			      uint64_t number);
/* Adds the call to the sample if it is the sampled thread's. The callback `each` of fsd_locktrace_on_attempts(). */
void fsd_refused_writer_hear(const struct wrep_lock_call *call);
/* Advances the sample, with all calls up to `now_ns` heard. Returns the milliseconds until its next
 * step, for which the trace has to stay on; FSD_TASK_IDLE: no sample is on. */
int fsd_refused_writer_step(struct fsd *fs, struct fsd_locktrace *trace, uint64_t now_ns);

#endif
