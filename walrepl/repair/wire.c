/* Frames over a blocking socket, with an eye on the time. */
#include "repair/wire.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <xxhash.h>
#include "bytes.h"
#include "record/manifest.h"
#include "whole.h"

#define HEAD_BYTES 16
#define VERDICTS_AT 16 /* in the answer to END */
/* `body` shrinks if it has more unused room, as after a large snapshot. */
#define SPARE_BYTES_MAX (4u << 20)
#define LOOK_MS 1000
#define PATIENCE 10 /* looks */
#define BUFFER_BYTES (64u << 10)

/* Small frames share system calls. */
struct wrep_wire_buffers {
	size_t queued;	    /* bytes of `out` */
	size_t taken, read; /* bytes of `in` */
	uint8_t out[BUFFER_BYTES], in[BUFFER_BYTES];
};

void wrep_wire_init(struct wrep_wire *s, int fd, bool (*stop)(void *arg), void *arg)
{
	*s = (struct wrep_wire){.fd = fd, .stop = stop, .arg = arg, .most = WREP_STREAM_BODY_MAX};
}

void wrep_wire_clear(struct wrep_wire *s)
{
	free(s->body);
	free(s->buffers);
	s->body = NULL;
	s->buffers = NULL;
	s->room = 0;
}

/* As of struct rlog_waiter. */
static int wait_for(void *arg, int fd, short events)
{
	struct wrep_wire *s = arg;
	struct pollfd p = {.fd = fd, .events = events};

	for (int i = 0; i < PATIENCE; i++) {
		int n = poll(&p, 1, LOOK_MS);

		if (n > 0)
			return 0;
		if (n < 0 && errno != EINTR)
			return -errno;
		if (s->stop(s->arg))
			return -ECANCELED;
	}
	return -ETIMEDOUT;
}

static int need_buffers(struct wrep_wire *s)
{
	if (s->buffers)
		return 0;
	s->buffers = malloc(sizeof *s->buffers);
	if (!s->buffers)
		return -ENOMEM;
	s->buffers->queued = s->buffers->taken = s->buffers->read = 0;
	return 0;
}

static int flush(struct wrep_wire *s)
{
	const struct rlog_waiter waiter = {wait_for, s};
	const size_t len = s->buffers->queued;

	s->buffers->queued = 0;
	return rlog_send_whole(s->fd, s->buffers->out, len, &waiter);
}

static int put(struct wrep_wire *s, const void *bytes, size_t len)
{
	const struct rlog_waiter waiter = {wait_for, s};
	struct wrep_wire_buffers *b = s->buffers;
	const int rc = len > BUFFER_BYTES - b->queued ? flush(s) : 0;

	if (rc || !len)
		return rc;
	if (len > BUFFER_BYTES)
		return rlog_send_whole(s->fd, bytes, len, &waiter);
	assert(b->queued + len <= BUFFER_BYTES);
	memcpy(b->out + b->queued, bytes, len);
	b->queued += len;
	return 0;
}

int wrep_wire_queue(struct wrep_wire *s, enum wrep_wire_type type, const void *body, size_t len)
{
	uint8_t head[HEAD_BYTES];
	int rc = need_buffers(s);

	rlog_put32(head, type);
	rlog_put32(head + 4, (uint32_t)len);
	rlog_put64(head + 8, XXH3_64bits(body, len));
	if (!rc)
		rc = put(s, head, sizeof head);
	return rc ? rc : put(s, body, len);
}

int wrep_wire_send(struct wrep_wire *s, enum wrep_wire_type type, const void *body, size_t len)
{
	const int rc = wrep_wire_queue(s, type, body, len);

	return rc ? rc : flush(s);
}

/* Reads at least one byte into the empty input buffer. */
static int read_ahead(struct wrep_wire *s)
{
	struct wrep_wire_buffers *b = s->buffers;
	int rc = 0;

	assert(b->taken == b->read);
	while (!rc) {
		const ssize_t n = recv(s->fd, b->in, BUFFER_BYTES, MSG_DONTWAIT);

		if (n > 0) {
			b->taken = 0;
			b->read = (size_t)n;
			return 0;
		}
		if (n == 0)
			return -ECONNRESET;
		rc = errno == EAGAIN || errno == EINTR ? wait_for(s, s->fd, POLLIN) : -errno;
	}
	return rc;
}

static int get(struct wrep_wire *s, uint8_t *to, size_t len)
{
	const struct rlog_waiter waiter = {wait_for, s};
	struct wrep_wire_buffers *b = s->buffers;

	for (;;) {
		const size_t n = len < b->read - b->taken ? len : b->read - b->taken;
		int rc;

		memcpy(to, b->in + b->taken, n);
		b->taken += n;
		to += n;
		len -= n;
		if (!len)
			return 0;
		rc = flush(s); /* the other side may be waiting for it */
		if (!rc && len >= BUFFER_BYTES)
			return rlog_receive_whole(s->fd, to, len, &waiter);
		if (!rc)
			rc = read_ahead(s);
		if (rc)
			return rc;
	}
}

int wrep_wire_receive(struct wrep_wire *s)
{
	uint8_t head[HEAD_BYTES];
	int rc = need_buffers(s);

	if (!rc)
		rc = get(s, head, sizeof head);
	if (rc)
		return rc;
	s->type = rlog_get32(head);
	s->len = rlog_get32(head + 4);
	if (s->len > s->most)
		return -EBADMSG;
	if (!s->body || s->len > s->room || s->room - s->len > SPARE_BYTES_MAX) {
		free(s->body);
		s->room = 0;
		s->body = malloc(s->len + 1); /* an empty body has an address too */
		if (!s->body)
			return -ENOMEM;
		s->room = s->len;
	}
	rc = get(s, s->body, s->len);
	if (!rc && XXH3_64bits(s->body, s->len) != rlog_get64(head + 8))
		rc = -EBADMSG;
	return rc;
}

int wrep_wire_answer_end(struct wrep_wire *s, const struct wrep_manifest *m)
{
	const size_t len = VERDICTS_AT + m->group_count * 8;
	uint8_t *body = malloc(len);
	int rc;

	if (!body)
		return -ENOMEM;
	rlog_put64(body, m->redo_until);
	rlog_put64(body + 8, m->judged_until);
	for (size_t i = 0; i < m->group_count; i++)
		rlog_put64(body + VERDICTS_AT + i * 8, m->groups[i]);
	rc = wrep_wire_send(s, WREP_STREAM_END, body, len);
	free(body);
	return rc;
}

static int take_verdicts(const struct wrep_wire *s, struct wrep_manifest *m)
{
	const uint64_t judged_until = rlog_get64(s->body + 8);
	const size_t count = (s->len - VERDICTS_AT) / 8;
	uint64_t *indices = calloc(count + 1, sizeof *indices);
	int rc = indices ? 0 : -ENOMEM;

	for (size_t i = 0; i < count && !rc; i++) {
		indices[i] = rlog_get64(s->body + VERDICTS_AT + i * 8);
		if (indices[i] > judged_until || (i && indices[i] <= indices[i - 1]))
			rc = -EBADMSG;
	}
	if (!rc)
		rc = wrep_manifest_set_groups(m, judged_until, indices, count);
	free(indices);
	return rc;
}

int wrep_wire_take_end(const struct wrep_wire *s, struct wrep_manifest *m)
{
	const int rc = s->len < VERDICTS_AT || s->len % 8 ? -EBADMSG : take_verdicts(s, m);

	if (!rc)
		m->redo_until = rlog_get64(s->body);
	return rc;
}
