/* See bulk.h. */
#include "net/bulk.h"

#include <assert.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include "base/cursor.h"
#include "net/envelope.h"

#define SLICE_MIN RLOG_FRAME_HEADER /* a receiver waits for so many bytes before it looks */
#define MEASURE_BYTES (16u << 10)   /* a large quantum must not outlive the link that it was for */
#define SLICE_MAX (RLOG_QUANTUM_MAX + SLICE_MIN)

static const uint8_t magic[4] = {'d', 'q', 'l', 'S'};

static size_t smaller(size_t a, size_t b)
{
	return a < b ? a : b;
}

/* ---- sending ------------------------------------------------------------------------------------- */

void rlog_bulk_push(struct rlog_bulk *b, struct rlog_frame *f)
{
	assert(b->first != NULL ? b->last->next == NULL : b->sliced == 0);
	f->next = NULL;
	*(b->first != NULL ? &b->last->next : &b->first) = f;
	b->last = f;
}

void rlog_bulk_measure(struct rlog_bulk *b, int fd)
{
	struct tcp_info info = {0};
	socklen_t len = sizeof info;
	unsigned quantum = RLOG_QUANTUM_MAX;

	if (b->taken < smaller(b->quantum, MEASURE_BYTES))
		return;
	b->taken = 0;
	/* A socket that does not tell gets the largest quantum. */
	if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0)
		quantum = smaller((size_t)info.tcpi_snd_cwnd * info.tcpi_snd_mss / 2, quantum);
	if (quantum < RLOG_QUANTUM_MIN)
		quantum = RLOG_QUANTUM_MIN;
	if (quantum != b->quantum)
		setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &quantum, sizeof quantum);
	b->quantum = quantum;
}

/* Stores the parts of `f` that hold `len` bytes from `skip` on, unless `out` is NULL. Returns their number. */
static unsigned cut(const struct rlog_frame *f, size_t skip, size_t len, struct iovec *out)
{
	unsigned count = 0;

	for (const struct iovec *v = f->iov; len > 0; v++) {
		const size_t part = skip < v->iov_len ? smaller(v->iov_len - skip, len) : 0;

		assert(v < f->iov + f->iov_count);
		if (part > 0 && out != NULL)
			out[count] = (struct iovec){(uint8_t *)v->iov_base + skip, part};
		count += part > 0;
		skip -= smaller(skip, v->iov_len);
		len -= part;
	}
	return count;
}

static struct rlog_frame *slice_new(const struct rlog_frame *f, size_t skip, size_t len)
{
	const unsigned count = 1 + cut(f, skip, len, NULL);
	struct rlog_frame *slice =
		malloc(sizeof *slice + count * sizeof *f->iov + RLOG_SLICE_HEADER);
	struct writer w;

	if (slice == NULL)
		return NULL;
	*slice = (struct rlog_frame){.bytes = RLOG_SLICE_HEADER + len, .iov_count = count};
	slice->iov = (struct iovec *)(slice + 1);
	w.at = (uint8_t *)(slice->iov + count);
	slice->iov[0] = (struct iovec){w.at, RLOG_SLICE_HEADER};
	memcpy(w.at, magic, sizeof magic);
	w.at += sizeof magic;
	put32(&w, (uint32_t)len);
	put32(&w, (uint32_t)(f->bytes - skip - len));
	cut(f, skip, len, slice->iov + 1);
	return slice;
}

static struct rlog_frame *pop(struct rlog_bulk *b)
{
	struct rlog_frame *f = b->first;

	b->first = f->next;
	b->sliced = 0;
	f->next = NULL;
	return f;
}

struct rlog_frame *rlog_bulk_take(struct rlog_bulk *b, size_t unsent, ssize_t *growth)
{
	const size_t room = b->quantum - smaller(unsent, b->quantum);
	struct rlog_frame *f = b->first, *slice;
	size_t len = f != NULL ? f->bytes - b->sliced : 0;

	*growth = 0;
	if (f == NULL || (len > room && room <= b->quantum / 2))
		return NULL;
	if (len >= room + SLICE_MIN)
		len = room;
	assert(len > 0 && b->sliced + len <= f->bytes);
	b->taken += len;
	if (len == f->bytes)
		return pop(b);
	slice = slice_new(f, b->sliced, len);
	if (slice == NULL)
		return NULL;
	*growth = RLOG_SLICE_HEADER;
	b->sliced += len;
	if (b->sliced == f->bytes) {
		*growth -= (ssize_t)rlog_envelope_saved(f);
		slice->next = pop(b);
		f->bytes = f->iov_count = 0;
	}
	return slice;
}

void rlog_bulk_clear(struct rlog_bulk *b)
{
	while (b->first != NULL)
		rlog_frame_free(pop(b));
}

/* ---- receiving ----------------------------------------------------------------------------------- */

bool rlog_slice_begins(const uint8_t *bytes)
{
	return memcmp(bytes, magic, sizeof magic) == 0;
}

int rlog_slices_add(struct rlog_slices *s, const uint8_t *at, size_t have, size_t *need)
{
	struct reader r = {.at = at + sizeof magic, .left = RLOG_SLICE_HEADER - sizeof magic};
	const size_t len = get32(&r), missing = get32(&r);
	const size_t before = s->missing > 0 ? s->len : 0;

	if (len < SLICE_MIN || len > SLICE_MAX || (s->missing > 0 && len + missing != s->missing) ||
	    len + missing > RLOG_FRAME_HEADER + (size_t)RLOG_FRAME_MAX)
		return -EPROTO;
	*need = RLOG_SLICE_HEADER + len;
	if (have < *need)
		return -EAGAIN;
	/* The buffer grows as the bytes arrive, so that a claimed length allocates nothing. */
	if (before + len > s->room) {
		const size_t room = before + len + smaller(before + len, missing);
		uint8_t *bytes = realloc(s->bytes, room);

		if (bytes == NULL)
			return -ENOMEM;
		s->bytes = bytes;
		s->room = room;
	}
	assert(before + len <= s->room);
	memcpy(s->bytes + before, at + RLOG_SLICE_HEADER, len);
	s->len = before + len;
	s->missing = missing;
	return 0;
}
