/* See conn.h. */
#include "net/conn.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "net/envelope.h"

#define BUFFER_BYTES (64u << 10)
#define SHRINK_AFTER 32u     /* small messages: the parts of a large transaction reuse the buffer */
#define GREETING_BYTES 1024u /* the limit for a peer that has not greeted yet */

static struct rlog_conn *conn_of(struct rlog_op *op, size_t offset)
{
	return (struct rlog_conn *)((char *)op - offset);
}

#define CONN_OF(op, member) conn_of(op, offsetof(struct rlog_conn, member))

static void queue(struct rlog_conn *c, struct rlog_op *op, struct rlog_io io)
{
	c->pending.count++;
	io.fd = c->fd;
	rlog_ring_queue(c->ring, op, &io);
}

/* Counts an operation down. Returns true if the connection is closing, and perhaps freed. */
static bool conn_done(struct rlog_conn *c)
{
	assert(c->pending.count > 0);
	c->pending.count--;
	if (!c->closing)
		return false;
	if (c->pending.count > 0)
		return true;
	assert(!c->sending && !c->dialing);
	LIST_REMOVE(c, entry);
	while (c->out.first != NULL) {
		struct rlog_frame *next = c->out.first->next;

		rlog_frame_free(c->out.first);
		c->out.first = next;
	}
	rlog_bulk_clear(&c->out.bulk);
	free(c->in.slices.bytes);
	close(c->fd);
	rlog_handshake_free(c->handshake);
	rlog_cipher_free(c->cipher);
	free(c->in.bytes);
	free(c);
	return true;
}

static void cancel_done(struct rlog_op *op, int result)
{
	(void)result;
	conn_done(CONN_OF(op, pending.cancel));
}

static void close_with(struct rlog_conn *c, int error)
{
	if (c->closing)
		return;
	c->closing = true;
	c->ops->closed(c, error);
	/* A TLS session ends with the closure alert (RFC 8446, section 6.1). */
	if (c->cipher != NULL && !c->sending)
		rlog_cipher_end_output(c->cipher, c->fd);
	if (!c->detached)
		shutdown(c->fd, SHUT_RDWR);
	/* A connect() in flight does not mind the shutdown everywhere. */
	c->pending.cancel.done = cancel_done;
	queue(c, &c->pending.cancel,
	      (struct rlog_io){.kind = RLOG_IO_CANCEL, .target = &c->pending.connect});
}

void rlog_conn_end_output(struct rlog_conn *c)
{
	assert(!c->sending && c->out.first == NULL);
	if (c->cipher != NULL)
		rlog_cipher_end_output(c->cipher, c->fd);
	shutdown(c->fd, SHUT_WR);
}

void rlog_conn_close(struct rlog_conn *c)
{
	close_with(c, 0);
}

int rlog_conn_detach(struct rlog_conn *c)
{
	int fd = fcntl(c->fd, F_DUPFD_CLOEXEC, 0);

	assert(!c->sending && c->out.first == NULL);
	if (fd >= 0 && c->cipher != NULL) {
		fd = rlog_cipher_to_relay(c->cipher, fd);
		c->cipher = NULL;
	}
	c->detached = fd >= 0;
	rlog_conn_close(c);
	return fd;
}

/* ---- sending ------------------------------------------------------------------------------ */

static void append(struct rlog_conn *c, struct rlog_frame *f)
{
	assert(*c->out.tail == NULL);
	for (*c->out.tail = f; f != NULL; f = f->next) {
		c->out.tail = &f->next;
		c->out.wire_bytes += f->bytes;
	}
}

static void feed(struct rlog_conn *c)
{
	struct rlog_frame *f;
	ssize_t growth;

	if (c->out.bulk.first == NULL)
		return;
	rlog_bulk_measure(&c->out.bulk, c->fd);
	while ((f = rlog_bulk_take(&c->out.bulk, c->out.wire_bytes, &growth)) != NULL) {
		c->out.bytes += (size_t)growth;
		append(c, f);
	}
}

/* Fills `iov` with the beginning of what is not sent yet, and returns the number of elements. */
static unsigned gather(struct rlog_conn *c)
{
	unsigned count = 0;
	size_t skip = c->out.skip;

	for (struct rlog_frame *f = c->out.first; f != NULL && count < RLOG_CONN_IOV_MAX;
	     f = f->next) {
		for (unsigned i = 0; i < f->iov_count && count < RLOG_CONN_IOV_MAX; i++) {
			size_t len = f->iov[i].iov_len;

			if (skip >= len) {
				skip -= len;
				continue;
			}
			c->out.iov[count].iov_base = (uint8_t *)f->iov[i].iov_base + skip;
			c->out.iov[count++].iov_len = len - skip;
			skip = 0;
		}
	}
	return count;
}

static void send_queued(struct rlog_conn *c)
{
	unsigned count = c->out.sealed == 0 ? gather(c) : 0;

	assert(!c->sending && !c->closing);
	if (c->cipher != NULL) {
		if (c->out.sealed == 0)
			c->out.sealed = rlog_cipher_seal(c->cipher, c->out.iov, count);
		if (c->out.sealed == 0) {
			rlog_conn_close(c);
			return;
		}
		c->out.iov[0] = rlog_cipher_output(c->cipher);
		count = 1;
	}
	/* Linux adds to its last buffer whatever TCP_NOTSENT_LOWAT says, unless that ends a record. */
	c->out.msg = (struct msghdr){.msg_iov = c->out.iov,
				     .msg_iovlen = count,
				     .msg_flags = c->out.bulk.first != NULL ? MSG_EOR : 0};
	c->sending = true;
	queue(c, &c->pending.send, (struct rlog_io){.kind = RLOG_IO_SENDMSG, .msg = &c->out.msg});
}

static void send_done(struct rlog_op *op, int result)
{
	struct rlog_conn *c = CONN_OF(op, pending.send);
	size_t sent;

	assert(c->sending);
	c->sending = false;
	if (conn_done(c))
		return;
	if (result == -EINTR || result == -EAGAIN)
		return; /* the next flush sends it */
	if (result <= 0) {
		rlog_conn_close(c);
		return;
	}
	sent = (size_t)result;
	if (c->cipher != NULL) {
		if (!rlog_cipher_sent(c->cipher, sent))
			return;
		sent = c->out.sealed;
		c->out.sealed = 0;
	}
	c->out.bytes -= sent;
	c->out.wire_bytes -= sent;
	for (sent += c->out.skip; c->out.first != NULL && sent >= c->out.first->bytes;) {
		struct rlog_frame *f = c->out.first;

		sent -= f->bytes;
		c->out.bytes -= rlog_envelope_saved(f);
		c->out.first = f->next;
		if (c->out.first == NULL)
			c->out.tail = &c->out.first;
		rlog_frame_free(f);
	}
	c->out.skip = sent;
	assert(c->out.first != NULL || (c->out.wire_bytes == 0 && c->out.skip == 0));
	assert(c->out.first != NULL || c->out.bulk.first != NULL || c->out.bytes == 0);
	c->ops->sent(c);
}

bool rlog_conn_send(struct rlog_conn *c, const struct rlog_message *m)
{
	return rlog_conn_send_frame(c, rlog_frame_new(m));
}

bool rlog_conn_send_frame(struct rlog_conn *c, struct rlog_frame *f)
{
	if (f == NULL || c->closing) {
		rlog_frame_free(f);
		return false;
	}
	f->next = NULL;
	append(c, f);
	c->out.bytes += f->bytes + rlog_envelope_saved(f);
	return true;
}

void rlog_conn_send_bulk(struct rlog_conn *c, struct rlog_frame *f)
{
	if (f == NULL || c->closing) {
		rlog_frame_free(f);
		return;
	}
	c->out.bytes += f->bytes + rlog_envelope_saved(f);
	rlog_bulk_push(&c->out.bulk, f);
	feed(c);
}

void rlog_conn_flush(struct rlog_conn *c)
{
	if (c->sending || c->closing || c->dialing || c->handshake != NULL)
		return;
	feed(c);
	if (c->out.first != NULL)
		send_queued(c);
}

/* ---- receiving ---------------------------------------------------------------------------- */

/* Creates or resizes the input buffer, and keeps its content. */
static int resize(struct rlog_conn *c, size_t size)
{
	uint8_t *in;

	assert(size >= c->in.end);
	in = realloc(c->in.bytes, size);
	if (in == NULL)
		return -ENOMEM;
	c->in.bytes = in;
	c->in.size = size;
	return 0;
}

/* Decodes the plain frame at `at`, of which `have` bytes are there, and sets `*need` to its size. Returns 0, -EAGAIN if more
 * bytes are needed, or another -errno. */
static int read_frame(const struct rlog_conn *c, const uint8_t *at, size_t have, size_t *need,
		      struct rlog_message *m)
{
	struct rlog_frame_header h;
	const int rv = rlog_frame_header_read(at, &h);

	if (rv != 0)
		return rv;
	*need = RLOG_FRAME_HEADER + (size_t)h.body_bytes;
	if (*need > GREETING_BYTES && !c->trusted)
		return -EPROTO;
	return have < *need ? -EAGAIN : rlog_message_read(&h, at + RLOG_FRAME_HEADER, m);
}

static int read_envelope(const uint8_t *at, size_t have, size_t *need, struct rlog_message *m)
{
	const int size = rlog_envelope_size(at);

	static_assert(RLOG_ENVELOPE_FRAME_MIN / RLOG_ENVELOPE_RATIO_MAX >= RLOG_FRAME_HEADER,
		      "parse() waits for the header of a frame");
	if (size < 0)
		return size;
	*need = (size_t)size;
	return have < *need ? -EAGAIN : rlog_envelope_read(at, m);
}

/* Like read_frame(), for a frame that may be compressed. */
static int read_whole(const struct rlog_conn *c, const uint8_t *at, size_t have, size_t *need,
		      struct rlog_message *m)
{
	return c->trusted && rlog_envelope_begins(at) ? read_envelope(at, have, need, m)
						      : read_frame(c, at, have, need, m);
}

/* Collects the slice at `at`, and decodes the message after its last slice. Returns as read_frame() does, or -EINPROGRESS if
 * more slices follow. */
static int read_slice(struct rlog_conn *c, const uint8_t *at, size_t have, size_t *need,
		      struct rlog_message *m)
{
	size_t size = 0;
	int rv = rlog_slices_add(&c->in.slices, at, have, need);

	if (rv != 0 || c->in.slices.missing > 0)
		return rv != 0 ? rv : -EINPROGRESS;
	rv = read_whole(c, c->in.slices.bytes, c->in.slices.len, &size, m);
	if (rv == 0 && size != c->in.slices.len)
		rlog_message_clear(m);
	return rv == -EAGAIN || (rv == 0 && size != c->in.slices.len) ? -EPROTO : rv;
}

/* Handle all whole messages in the buffer. 0, or -errno: the connection is of no use. */
static int parse(struct rlog_conn *c)
{
	size_t need = BUFFER_BYTES;

	assert(c->in.begin <= c->in.end && c->in.end <= c->in.size);
	while (!c->closing && c->in.end - c->in.begin >= RLOG_FRAME_HEADER) {
		const uint8_t *at = c->in.bytes + c->in.begin;
		const size_t have = c->in.end - c->in.begin;
		struct rlog_message m;
		const bool is_slice = c->trusted && rlog_slice_begins(at);
		const int rv = is_slice ? read_slice(c, at, have, &need, &m)
					: read_whole(c, at, have, &need, &m);

		if (rv == -EAGAIN)
			break;
		if (rv != 0 && rv != -EINPROGRESS)
			return rv;
		assert(need <= have);
		c->in.begin += need;
		c->in.small_count = is_slice || need > BUFFER_BYTES ? 0 : c->in.small_count + 1;
		need = BUFFER_BYTES;
		if (rv == 0 && !c->ops->message(c, &m)) {
			rlog_message_clear(&m);
			return -EPROTO;
		}
	}
	if (c->in.begin == c->in.end)
		c->in.begin = c->in.end = 0;
	if (c->in.begin > 0 &&
	    (c->in.size - c->in.end < BUFFER_BYTES / 4 || c->in.begin + need > c->in.size)) {
		memmove(c->in.bytes, c->in.bytes + c->in.begin, c->in.end - c->in.begin);
		c->in.end -= c->in.begin;
		c->in.begin = 0;
	}
	if (!c->trusted)
		return c->in.size == 0 ? resize(c, GREETING_BYTES) : 0;
	if (c->in.slices.room > BUFFER_BYTES && c->in.slices.missing == 0 &&
	    c->in.small_count >= SHRINK_AFTER) {
		free(c->in.slices.bytes);
		c->in.slices = (struct rlog_slices){0};
	}
	if (c->in.size < BUFFER_BYTES)
		return resize(c, BUFFER_BYTES);
	/* A large message: grow as its bytes come, so that a length alone costs nothing. */
	if (c->in.end == c->in.size)
		return resize(c, c->in.size * 2);
	if (c->in.end == 0 && c->in.size > 16 * BUFFER_BYTES && c->in.small_count >= SHRINK_AFTER)
		resize(c, BUFFER_BYTES); /* or it stays large */
	return 0;
}

static void receive(struct rlog_conn *c)
{
	const struct iovec room =
		c->cipher != NULL ? rlog_cipher_input(c->cipher)
				  : (struct iovec){c->in.bytes + c->in.end, c->in.size - c->in.end};

	queue(c, &c->pending.recv,
	      (struct rlog_io){.kind = RLOG_IO_RECV, .buf = room.iov_base, .len = room.iov_len});
}

/* Handles `bytes` that have just been received. Returns as parse() does. */
static int take_input(struct rlog_conn *c, size_t bytes)
{
	int rv = 0;

	if (c->cipher == NULL) {
		c->in.end += bytes;
		return parse(c);
	}
	rlog_cipher_received(c->cipher, bytes);
	while (rv == 0 && !c->closing && !c->silent) {
		const int got = rlog_cipher_read(c->cipher, c->in.bytes + c->in.end,
						 c->in.size - c->in.end);

		if (got < 0)
			rlog_conn_close(c);
		if (got <= 0)
			break;
		c->in.end += (size_t)got;
		rv = parse(c);
	}
	return rv;
}

/* Ends a TLS handshake: the TCP socket replaces the handshake's signal socket. Closes the connection if it has failed. */
static void end_handshake(struct rlog_conn *c)
{
	const int fd = rlog_handshake_result(c->handshake, &c->cipher);

	assert(c->in.end == 0 && !c->sending);
	if (fd < 0) {
		rlog_conn_close(c);
		return;
	}
	rlog_handshake_free(c->handshake);
	c->handshake = NULL;
	close(c->fd);
	c->fd = fd;
	receive(c);
}

static void recv_done(struct rlog_op *op, int result)
{
	struct rlog_conn *c = CONN_OF(op, pending.recv);
	int rv;

	if (conn_done(c))
		return;
	if (result == -EINTR || result == -EAGAIN) {
		receive(c);
		return;
	}
	if (c->handshake != NULL) {
		end_handshake(c);
		return;
	}
	if (result <= 0) {
		rlog_conn_close(c);
		return;
	}
	rv = take_input(c, (size_t)result);
	if (rv != 0) {
		close_with(c, rv);
		return;
	}
	if (!c->closing && (c->in.end > c->in.begin || c->in.slices.missing > 0 ||
			    rlog_cipher_is_within_record(c->cipher)))
		c->ops->partial(c);
	if (!c->closing && !c->silent)
		receive(c);
}

bool rlog_conn_receive(struct rlog_conn *c)
{
	c->pending.recv.done = recv_done;
	if (parse(c) != 0) { /* makes the buffer */
		rlog_conn_close(c);
		return false;
	}
	receive(c);
	return true;
}

/* ---- life --------------------------------------------------------------------------------- */

struct rlog_conn *rlog_conn_new(struct rlog_conns *conns, struct rlog_ring *ring, int fd,
				const struct rlog_conn_ops *ops)
{
	struct rlog_conn *c = calloc(1, sizeof *c);
	int one = 1;

	if (c == NULL)
		return NULL;
	c->ring = ring;
	c->fd = fd;
	c->ops = ops;
	c->out.tail = &c->out.first;
	c->pending.send.done = send_done;
	LIST_INSERT_HEAD(conns, c, entry);
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	return c;
}

bool rlog_conn_backs_off(const struct rlog_conn *c)
{
	struct tcp_info info = {0};
	socklen_t len = sizeof info;

	return getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
	       info.tcpi_retransmits > 0;
}

void rlog_conn_probe(const struct rlog_conn *c)
{
	/* A byte of urgent data, which has no place among the others (tcp(7)): a host that knows this connection
	 * acknowledges it, and one that does not resets it. */
	send(c->fd, "", 1, MSG_OOB | MSG_DONTWAIT | MSG_NOSIGNAL);
}

void rlog_conn_watch(int fd, unsigned timeout_ms)
{
	const int one = 1, idle_seconds = 2, interval_seconds = 1, probes = 3;

	setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_seconds, sizeof idle_seconds);
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_seconds, sizeof interval_seconds);
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
	setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
	setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);
}

bool rlog_conn_encrypt(struct rlog_conn *c, struct rlog_tls *tls, bool accepted,
		       uint64_t cluster_id)
{
	if (tls == NULL)
		return true;
	c->fd = rlog_handshake_begin(&c->handshake, tls, c->fd, accepted, cluster_id);
	if (c->fd < 0)
		rlog_conn_close(c);
	return c->fd >= 0;
}

static void connect_done(struct rlog_op *op, int result)
{
	struct rlog_conn *c = CONN_OF(op, pending.connect);

	c->dialing = false;
	if (conn_done(c))
		return;
	c->ops->connected(c, result);
	if (result != 0)
		rlog_conn_close(c);
}

void rlog_conn_dial(struct rlog_conn *c, const struct sockaddr_storage *to, socklen_t len)
{
	assert(c->pending.count == 0);
	c->dialing = true;
	c->peer = *to;
	c->pending.connect.done = connect_done;
	queue(c, &c->pending.connect,
	      (struct rlog_io){.kind = RLOG_IO_CONNECT,
			       .address = (struct sockaddr *)&c->peer,
			       .len = len});
}
