/* Signals to the caller of a request that waits. As on a local disk, a handled signal ends only the wait of a blocking lock call,
 * and a fatal one ends any. The kernel's request timeout, if the machine has one, ends a lock call's wait like a signal. [any thread] */
#ifndef FUSEFS_CORE_SIGNALS_H
#define FUSEFS_CORE_SIGNALS_H

#include "core/pending.h"

/* Asks INIT for the longest request timeout, if the machine sets one. */
void fsd_signals_init(struct fuse_conn_info *conn);
/* Lets a handled signal end the wait of a blocking lock call through `pend->handle`. May be called more than once. */
void fsd_signals_listen(struct fsd_pend *pend);
/* Stops listening; call it before any answer. Returns `result` (0 or -errno), or -EINTR if a handled signal is its cause,
 * or -ENOLCK if the request timeout is. */
int fsd_signals_end(struct fsd_pend *pend, int result);
/* Notes the kernel's report that the caller of request `unique` has a signal. Only the patched libfuse passes that on. */
void fsd_signals_interrupt(uint64_t unique);

/* Is it certain that the calling thread has a signal that ends this wait, or does the request timeout end it? */
bool fsd_signals_has(struct fsd_pend *pend);
/* Would the kernel soon abort the whole connection for this request? */
bool fsd_signals_is_overdue(const struct fsd_pend *pend);

/* Sets whether blocking lock calls end their waits as after a signal, to be held and dispatched again (mount/connection.h). */
void fsd_signals_withdraw_locks(bool on);
/* Is a call that was withdrawn not held or answered yet? */
bool fsd_signals_have_withdrawn(void);
/* Answers a lock call with `result`, 0 or -errno; or holds it, if it was withdrawn. */
void fsd_signals_reply(struct fsd_pend *pend, int result);

#endif
