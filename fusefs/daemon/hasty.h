/* Hasty processes: those that retry a refused write without pausing, on a node that may not write.
 *
 * Such a process wastes a CPU, and mostly needs a busy timeout. It is logged once, and `status` names it. wish.c takes a short
 * sample of the refused lock calls every FSD_HASTY_EVERY_MS. [wish.c's task, unless a comment says otherwise]
 */
#ifndef FUSEFS_DAEMON_HASTY_H
#define FUSEFS_DAEMON_HASTY_H

#include "monitor/monitor.h"

#define FSD_HASTY_EVERY_MS 10000

/* Begins a sample. Times are by rlog_clock_ns(). */
void fsd_hasty_begin(uint64_t now_ns);
/* Counts the call in the sample if it is a refused write lock. The callback `each` of fsd_locktrace_on_attempts(). */
void fsd_hasty_hear(const struct wrep_lock_call *call);
/* Advances the sample, with all calls up to `now_ns` heard. Returns the ms until its next step; FSD_TASK_IDLE: none is on. */
int fsd_hasty_step(uint64_t now_ns);

/* Stores the processes that a recent sample has found and that still exist. Returns their number. [any thread] */
size_t fsd_hasty_processes(pid_t pids[FSD_HASTY_MAX], uint64_t now_ns);

#endif
