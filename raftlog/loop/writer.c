/* The log's write, in one of two ways.
 *
 * io_uring: the loop begins the write, and the kernel tells when it is durable. That takes the fewest changes of threads.
 * But where the disk cannot write past its own cache (FUA), the kernel leaves the flush to a worker, which has no more
 * right to a processor than any program. When all are busy it waits for one, up to 4 ms for each write.
 *
 * A thread that writes and waits: the disk wakes it, and it runs ahead of all programs (ring/helper.h). While processors are
 * idle it is the slower way by 10 to 60 us, since one more thread has to be woken.
 *
 * So the thread is there for when the ring was slow, for a while. If the ring is slow again the next time, that is longer.
 * Without io_uring, and on btrfs, the thread performs every write.
 */
#include "loop/writer.h"

#include <assert.h>
#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include "clock.h"

#define SLOW_NS (RLOG_NS_PER_MS * 3 / 2)
#define REST_MS 100u /* of the ring, after one slow write */
#define REST_MOST_MS 6400u

struct rlog_writer {
	/* const */
	struct rlog_disk *disk;
	struct rlog_ring *ring;
	struct rlog_writer_owner owner;
	struct rlog_helper *thread;

	struct rlog_log_write write;
	uint64_t begun_ns; /* 0: no write is under way */
	/* by the ring */
	struct rlog_op op;
	size_t done;
	int first; /* of the iov, that is not written */
	uint64_t rests_until_ns;
	unsigned rest_ms; /* the next time */
	/* by the thread */
	struct rlog_job job;
	int64_t result;

	struct rlog_delays delays;
};

static void end(struct rlog_writer *w, int64_t result)
{
	assert(w->begun_ns != 0);
	if (result >= 0)
		rlog_delays_add(&w->delays, rlog_clock_ns() - w->begun_ns);
	w->begun_ns = 0;
	w->owner.written(w->owner.ctx, result);
}

/* ---- the ring ------------------------------------------------------------------------------ */

static void issue(struct rlog_writer *w)
{
	const struct rlog_io io = {
		.kind = RLOG_IO_PWRITEV,
		.fd = w->write.handle,
		.iov = w->write.iov + w->first,
		.len = (size_t)(w->write.iov_count - w->first),
		.offset = w->write.offset + w->done,
	};

	assert(w->done < w->write.bytes && w->first < w->write.iov_count);
	rlog_ring_queue(w->ring, &w->op, &io);
}

static void look_at_the_time(struct rlog_writer *w)
{
	const uint64_t now = rlog_clock_ns();

	if (now - w->begun_ns < SLOW_NS) {
		w->rest_ms = REST_MS;
		return;
	}
	w->rests_until_ns = now + w->rest_ms * RLOG_NS_PER_MS;
	if (w->rest_ms < REST_MOST_MS)
		w->rest_ms *= 2;
}

static void op_done(struct rlog_op *op, int result)
{
	struct rlog_writer *w =
		(struct rlog_writer *)((char *)op - offsetof(struct rlog_writer, op));

	if (result == -EINTR || result == -EAGAIN) {
		issue(w);
		return;
	}
	if (result <= 0) {
		end(w, result ? result : -EIO);
		return;
	}
	w->done += (size_t)result;
	if (w->done == w->write.bytes) {
		look_at_the_time(w);
		end(w, (int64_t)w->write.bytes);
		return;
	}
	for (size_t skip = (size_t)result; skip > 0;) {
		struct iovec *iov = &w->write.iov[w->first];
		size_t part = skip < iov->iov_len ? skip : iov->iov_len;

		iov->iov_base = (uint8_t *)iov->iov_base + part;
		iov->iov_len -= part;
		skip -= part;
		if (iov->iov_len == 0)
			w->first++;
	}
	issue(w);
}

/* ---- the thread ---------------------------------------------------------------------------- */

static struct rlog_writer *of_job(struct rlog_job *job)
{
	return (struct rlog_writer *)((char *)job - offsetof(struct rlog_writer, job));
}

static void job_run(struct rlog_job *job)
{
	struct rlog_writer *w = of_job(job);

	w->result = w->disk->pwritev(w->disk, w->write.handle, w->write.iov, w->write.iov_count,
				     w->write.offset);
}

static void job_done(struct rlog_job *job)
{
	struct rlog_writer *w = of_job(job);

	end(w, w->result);
}

/* ---- what the loop calls --------------------------------------------------------------------- */

int rlog_writer_open(struct rlog_writer **out, struct rlog_disk *disk,
		     const struct rlog_writer_owner *owner)
{
	struct rlog_writer *w = calloc(1, sizeof *w);
	int rv;

	if (w == NULL)
		return -ENOMEM;
	w->disk = disk;
	w->owner = *owner;
	w->op.done = op_done;
	w->job.run = job_run;
	w->job.done = job_done;
	w->rest_ms = REST_MS;
	rv = rlog_helper_open(&w->thread, "rlog-writer", true, owner->wake, owner->ctx);
	if (rv != 0) {
		free(w);
		return rv;
	}
	*out = w;
	return 0;
}

void rlog_writer_use(struct rlog_writer *w, struct rlog_ring *ring)
{
	w->ring = ring;
}

void rlog_writer_close(struct rlog_writer *w)
{
	if (w == NULL)
		return;
	rlog_helper_close(w->thread);
	free(w);
}

void rlog_writer_begin(struct rlog_writer *w, const struct rlog_log_write *write)
{
	assert(w->begun_ns == 0); /* the log is written in order, one write at a time */
	w->write = *write;
	w->begun_ns = rlog_clock_ns();
	if (rlog_ring_backend(w->ring) != RLOG_BACKEND_IO_URING || w->disk->avoids_dsync ||
	    w->begun_ns < w->rests_until_ns) {
		rlog_helper_ask(w->thread, &w->job);
		return;
	}
	w->done = 0;
	w->first = 0;
	issue(w);
}

void rlog_writer_ask(struct rlog_writer *w, struct rlog_job *job)
{
	rlog_helper_ask(w->thread, job);
}

bool rlog_writer_has_done(struct rlog_writer *w)
{
	return rlog_helper_has_done(w->thread);
}

void rlog_writer_finish(struct rlog_writer *w)
{
	rlog_helper_finish(w->thread);
}

const struct rlog_delays *rlog_writer_delays(const struct rlog_writer *w)
{
	return &w->delays;
}
