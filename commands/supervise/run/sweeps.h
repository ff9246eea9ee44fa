/* When `dqlitefs run` checks that its workload does not run where it should not. [main thread]
 *
 * A held unit cannot start, but nothing keeps an operator from starting a container. Asking the engine is expensive, so `run`
 * asks when the machine's set of mount namespaces has changed, which every start of a container does. The proof (prover.h)
 * notices a container that was created with a restart policy, and not started.
 */
#ifndef COMMANDS_SUPERVISE_RUN_SWEEPS_H
#define COMMANDS_SUPERVISE_RUN_SWEEPS_H

#include <stdint.h>

/* Begins as all zeros. Times are by rlog_clock_ms(). */
struct fsd_sweeps {
	uint64_t looked_ms;
	uint64_t namespaces; /* a hash of the set */
	bool repeats;	     /* the engine may have been in the middle of a start */
};

/* Is a sweep due now? `may_run`: the last one has not shown the workload gone. */
bool fsd_sweep_is_due(struct fsd_sweeps *s, bool is_container, bool may_run);

#endif
