/* Stands in for raftlog's io_uring backend, so that the loop's paths for it run too. The product's epoll backend does the
 * work on sockets. Each operation on a file gets a fiber, as it gets a worker in the kernel. */
#include <errno.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>
#include "ring/poller.h"
#include "ring/uring.h"
#include "world/machine.h"

TAILQ_HEAD(ops, rlog_op);

struct rlog_uring {
	struct rlog_poller *poller;
	struct ops queued, ended; /* on files */
	unsigned running;
};

struct work {
	struct rlog_uring *ring;
	struct rlog_op *op;
};

static void work_main(void *arg)
{
	struct work *work = arg;
	const struct rlog_io *io = &work->op->io;
	const ssize_t n =
		io->kind == RLOG_IO_PREAD
			? pread(io->fd, io->buf, io->len, (off_t)io->offset)
			: pwritev2(io->fd, io->iov, (int)io->len, (off_t)io->offset, RWF_DSYNC);

	work->op->result = n < 0 ? -errno : (int)n;
	TAILQ_INSERT_TAIL(&work->ring->ended, work->op, entry);
	work->ring->running--;
	sim_machine()->ring_has_ended = true;
	sim_wake(sim_machine());
	free(work);
}

SIM_WRAPS(rlog_uring_open);
int __wrap_rlog_uring_open(struct rlog_uring **out, char why[RLOG_ERRMSG_SIZE])
{
	struct rlog_uring *ring = sim_alloc(sizeof *ring);

	TAILQ_INIT(&ring->queued);
	TAILQ_INIT(&ring->ended);
	*out = ring;
	return rlog_poller_open(&ring->poller);
}

SIM_WRAPS(rlog_uring_close);
void __wrap_rlog_uring_close(struct rlog_uring *ring)
{
	while (ring->running)
		sim_block(sim_machine(), SIM_NEVER);
	sim_machine()->ring_has_ended = false;
	rlog_poller_close(ring->poller);
	free(ring);
}

SIM_WRAPS(rlog_uring_queue);
void __wrap_rlog_uring_queue(struct rlog_uring *ring, struct rlog_op *op, const struct rlog_io *io)
{
	if (io->kind != RLOG_IO_PREAD && io->kind != RLOG_IO_PWRITEV) {
		rlog_poller_queue(ring->poller, op, io);
		return;
	}
	op->io = *io;
	TAILQ_INSERT_TAIL(&ring->queued, op, entry);
}

SIM_WRAPS(rlog_uring_submit);
void __wrap_rlog_uring_submit(struct rlog_uring *ring)
{
	struct rlog_op *op;

	while ((op = TAILQ_FIRST(&ring->queued))) {
		struct work *work = sim_alloc(sizeof *work);

		TAILQ_REMOVE(&ring->queued, op, entry);
		*work = (struct work){ring, op};
		ring->running++;
		sim_spawn(sim_machine()->node, "io_uring", work_main, work);
	}
	rlog_poller_submit(ring->poller);
}

SIM_WRAPS(rlog_uring_enter);
int __wrap_rlog_uring_enter(struct rlog_uring *ring, int wait_ms)
{
	__wrap_rlog_uring_submit(ring);
	return rlog_poller_enter(ring->poller, wait_ms);
}

SIM_WRAPS(rlog_uring_complete);
void __wrap_rlog_uring_complete(struct rlog_uring *ring)
{
	struct rlog_op *op;

	sim_machine()->ring_has_ended = false;
	while ((op = TAILQ_FIRST(&ring->ended))) {
		TAILQ_REMOVE(&ring->ended, op, entry);
		op->done(op, op->result);
	}
	rlog_poller_complete(ring->poller);
}
