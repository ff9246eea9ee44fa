/* Selects the backend of a ring, and passes each call on to it. */
#include "ring/ring.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "ring/poller.h"
#include "ring/uring.h"

#define WAIT_MAX_MS 60000

/* Exactly one of the two is set. */
struct rlog_ring {
	struct rlog_uring *uring;
	struct rlog_poller *poller;
};

const char *rlog_backend_name(enum rlog_backend backend)
{
	if (backend == RLOG_BACKEND_AUTO)
		return "auto";
	return backend == RLOG_BACKEND_IO_URING ? "io_uring" : "epoll";
}

static int open_backend(struct rlog_ring *ring, enum rlog_backend wanted,
			char why[RLOG_ERRMSG_SIZE])
{
	int rv;

	if (wanted != RLOG_BACKEND_EPOLL) {
		rv = rlog_uring_open(&ring->uring, why);
		if (rv == 0 || wanted == RLOG_BACKEND_IO_URING)
			return rv;
	}
	rv = rlog_poller_open(&ring->poller);
	if (rv != 0)
		snprintf(why, RLOG_ERRMSG_SIZE, "cannot set up epoll: %s", strerror(-rv));
	return rv;
}

int rlog_ring_open(struct rlog_ring **out, enum rlog_backend wanted, char why[RLOG_ERRMSG_SIZE])
{
	struct rlog_ring *ring = calloc(1, sizeof *ring);
	int rv;

	if (ring == NULL) {
		snprintf(why, RLOG_ERRMSG_SIZE, "out of memory");
		return -ENOMEM;
	}
	why[0] = 0;
	rv = open_backend(ring, wanted, why);
	if (rv != 0) {
		free(ring);
		return rv;
	}
	assert((ring->uring == NULL) != (ring->poller == NULL));
	*out = ring;
	return 0;
}

void rlog_ring_close(struct rlog_ring *ring)
{
	if (ring == NULL)
		return;
	if (ring->uring != NULL)
		rlog_uring_close(ring->uring);
	else
		rlog_poller_close(ring->poller);
	free(ring);
}

enum rlog_backend rlog_ring_backend(const struct rlog_ring *ring)
{
	return ring->uring != NULL ? RLOG_BACKEND_IO_URING : RLOG_BACKEND_EPOLL;
}

void rlog_ring_queue(struct rlog_ring *ring, struct rlog_op *op, const struct rlog_io *io)
{
	if (ring->uring != NULL)
		rlog_uring_queue(ring->uring, op, io);
	else
		rlog_poller_queue(ring->poller, op, io);
}

void rlog_ring_submit(struct rlog_ring *ring)
{
	if (ring->uring != NULL)
		rlog_uring_submit(ring->uring);
	else
		rlog_poller_submit(ring->poller);
}

int rlog_ring_enter(struct rlog_ring *ring, uint64_t wait_ms)
{
	const int ms = wait_ms < WAIT_MAX_MS ? (int)wait_ms : WAIT_MAX_MS;

	return ring->uring != NULL ? rlog_uring_enter(ring->uring, ms)
				   : rlog_poller_enter(ring->poller, ms);
}

void rlog_ring_complete(struct rlog_ring *ring)
{
	if (ring->uring != NULL)
		rlog_uring_complete(ring->uring);
	else
		rlog_poller_complete(ring->poller);
}
