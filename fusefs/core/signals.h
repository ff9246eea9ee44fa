/* Signals to the caller of a lock request that waits. [any thread] */
#ifndef FUSEFS_CORE_SIGNALS_H
#define FUSEFS_CORE_SIGNALS_H

#include "core/pending.h"

/* The request hears of the kernel's interrupts from now on, and until fsd_signals_end(), which must come before its answer.
 * Both may be called more than once. */
void fsd_signals_listen(struct fsd_pend *pend);
void fsd_signals_end(struct fsd_pend *pend);
/* The kernel reports that the caller of request `unique` has got a signal. Only the patched libfuse passes that on. */
void fsd_signals_interrupt(uint64_t unique);

/* Is it certain that the caller has a signal to handle, so that the request may end with EINTR? */
bool fsd_signals_has(struct fsd_pend *pend);

#endif
