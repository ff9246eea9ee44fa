/* The asynchronous I/O of a loop: operations are begun in batches, and each ends with a callback.
 *
 * There are two backends: io_uring (uring.c), and epoll (poller.c) for where io_uring is forbidden or too old. Only
 * io_uring performs operations on regular files; with epoll the caller runs those on a thread.
 *
 * A ring belongs to the thread that opened it.
 */
#ifndef RAFTLOG_RING_H
#define RAFTLOG_RING_H

#include <stdint.h>
#include "raftlog.h"
#include "ring/op.h"

struct rlog_ring;

/* Opens a ring with the `wanted` backend. RLOG_BACKEND_AUTO selects io_uring if it works, and epoll otherwise.
 * Returns 0, or -errno with the cause in `why`. On success `why` is empty, unless io_uring was tried and is unusable:
 * then it holds the cause and the remedy. */
int rlog_ring_open(struct rlog_ring **out, enum rlog_backend wanted, char why[RLOG_ERRMSG_SIZE]);
/* Operations that have not ended are dropped without a callback. NULL is allowed. */
void rlog_ring_close(struct rlog_ring *ring);
/* RLOG_BACKEND_IO_URING or RLOG_BACKEND_EPOLL. */
enum rlog_backend rlog_ring_backend(const struct rlog_ring *ring);

/* Queues `io`, which is copied. The next rlog_ring_submit() or rlog_ring_enter() begins it. The descriptor stays open
 * and the memory that `io` points to stays valid until `op->done` is called. */
void rlog_ring_queue(struct rlog_ring *ring, struct rlog_op *op, const struct rlog_io *io);
/* Begins the queued operations, in their order. Never blocks. */
void rlog_ring_submit(struct rlog_ring *ring);
/* Begins the queued operations, then waits until an operation ends, for at most `wait_ms`. May return early.
 * Returns 0, or -errno if the ring has become unusable. */
int rlog_ring_enter(struct rlog_ring *ring, uint64_t wait_ms);
/* Calls `done` of every operation that has ended. No other function calls it. */
void rlog_ring_complete(struct rlog_ring *ring);

#endif
