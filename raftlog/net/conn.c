/* A socket's frames. */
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
#define SHRINK_AFTER 32u /* small messages: the parts of a large transaction reuse the buffer */
#define GREETING_BYTES 1024u /* all that who has not greeted yet may send, and all that it costs */

static struct rlog_conn *conn_of(struct rlog_op *op, size_t offset)
{
	return (struct rlog_conn *)((char *)op - offset);
}

#define CONN_OF(op, member) conn_of(op, offsetof(struct rlog_conn, member))

static void queue(struct rlog_conn *c, struct rlog_op *op, struct rlog_io io)
{
	c->ops_count++;
	io.fd = c->fd;
	rlog_ring_queue(c->ring, op, &io);
}

/* Count an operation down; true: the connection is on its way out, stop. */
static bool conn_done(struct rlog_conn *c)
{
	c->ops_count--;
	if (!c->closing)
		return false;
	if (c->ops_count > 0)
		return true;
	LIST_REMOVE(c, entry);
	while (c->out != NULL) {
		struct rlog_frame *next = c->out->next;

		rlog_frame_free(c->out);
		c->out = next;
	}
	rlog_bulk_clear(&c->bulk);
	free(c->slices.bytes);
	close(c->fd);
	rlog_handshake_free(c->handshake);
	rlog_cipher_free(c->cipher);
	free(c->in);
	free(c);
	return true;
}

static void cancel_done(struct rlog_op *op, int result)
{
	(void)result;
	conn_done(CONN_OF(op, cancel_op));
}

static void close_with(struct rlog_conn *c, int error)
{
	if (c->closing)
		return;
	c->closing = true;
	c->ops->closed(c, error);
	/* Release 0.1.0 logs a failure of TLS if a session ends without the closure alert. */
	if (c->cipher != NULL && !c->sending)
		rlog_cipher_end_output(c->cipher, c->fd);
	if (!c->detached)
		shutdown(c->fd, SHUT_RDWR);
	/* A connect() in flight does not mind the shutdown everywhere. */
	c->cancel_op.done = cancel_done;
	queue(c, &c->cancel_op, (struct rlog_io){.kind = RLOG_IO_CANCEL, .target = &c->connect_op});
}

void rlog_conn_end_output(struct rlog_conn *c)
{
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
	for (*c->out_tail = f; f != NULL; f = f->next) {
		c->out_tail = &f->next;
		c->wire_bytes += f->bytes;
	}
}

static void feed(struct rlog_conn *c)
{
	struct rlog_frame *f;
	ssize_t growth;

	if (c->bulk.first == NULL)
		return;
	rlog_bulk_measure(&c->bulk, c->fd);
	while ((f = rlog_bulk_take(&c->bulk, c->wire_bytes, &growth)) != NULL) {
		c->out_bytes += (size_t)growth;
		append(c, f);
	}
}

/* Fills `iov` with the beginning of what is not sent yet, and returns the number of elements. */
static unsigned gather(struct rlog_conn *c)
{
	unsigned count = 0;
	size_t skip = c->out_skip;

	for (struct rlog_frame *f = c->out; f != NULL && count < RLOG_CONN_IOV_MAX; f = f->next) {
		for (unsigned i = 0; i < f->iov_count && count < RLOG_CONN_IOV_MAX; i++) {
			size_t len = f->iov[i].iov_len;

			if (skip >= len) {
				skip -= len;
				continue;
			}
			c->iov[count].iov_base = (uint8_t *)f->iov[i].iov_base + skip;
			c->iov[count++].iov_len = len - skip;
			skip = 0;
		}
	}
	return count;
}

static void send_queued(struct rlog_conn *c)
{
	unsigned count = c->out_sealed == 0 ? gather(c) : 0;

	if (c->cipher != NULL) {
		if (c->out_sealed == 0)
			c->out_sealed = rlog_cipher_seal(c->cipher, c->iov, count);
		if (c->out_sealed == 0) {
			rlog_conn_close(c);
			return;
		}
		c->iov[0] = rlog_cipher_output(c->cipher);
		count = 1;
	}
	/* Linux adds to its last buffer whatever TCP_NOTSENT_LOWAT says, unless that ends a record. */
	c->msg = (struct msghdr){.msg_iov = c->iov,
				 .msg_iovlen = count,
				 .msg_flags = c->bulk.first != NULL ? MSG_EOR : 0};
	c->sending = true;
	queue(c, &c->send_op, (struct rlog_io){.kind = RLOG_IO_SENDMSG, .msg = &c->msg});
}

static void send_done(struct rlog_op *op, int result)
{
	struct rlog_conn *c = CONN_OF(op, send_op);
	size_t sent;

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
		sent = c->out_sealed;
		c->out_sealed = 0;
	}
	c->out_bytes -= sent;
	c->wire_bytes -= sent;
	for (sent += c->out_skip; c->out != NULL && sent >= c->out->bytes;) {
		struct rlog_frame *f = c->out;

		sent -= f->bytes;
		c->out_bytes -= rlog_envelope_saved(f);
		c->out = f->next;
		if (c->out == NULL)
			c->out_tail = &c->out;
		rlog_frame_free(f);
	}
	c->out_skip = sent;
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
	c->out_bytes += f->bytes + rlog_envelope_saved(f);
	return true;
}

void rlog_conn_send_bulk(struct rlog_conn *c, struct rlog_frame *f)
{
	if (f == NULL || c->closing || c->reads < RLOG_FORMAT_SLICES) {
		rlog_conn_send_frame(c, f);
		return;
	}
	c->out_bytes += f->bytes + rlog_envelope_saved(f);
	rlog_bulk_push(&c->bulk, f);
	feed(c);
}

void rlog_conn_flush(struct rlog_conn *c)
{
	if (c->sending || c->closing || c->dialing || c->handshake != NULL)
		return;
	feed(c);
	if (c->out != NULL)
		send_queued(c);
}

/* ---- receiving ---------------------------------------------------------------------------- */

/* Make the buffer, or another of another size. What is in it stays. */
static int resize(struct rlog_conn *c, size_t size)
{
	uint8_t *in = realloc(c->in, size);

	if (in == NULL)
		return -ENOMEM;
	c->in = in;
	c->in_size = size;
	return 0;
}

/* Both read the message at `at`, of which `have` bytes are there, and set `*need` to its size.
 * 0, -EAGAIN if more bytes are needed, or another -errno. */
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

static int read_whole(const struct rlog_conn *c, const uint8_t *at, size_t have, size_t *need,
		      struct rlog_message *m)
{
	return c->trusted && rlog_envelope_begins(at) ? read_envelope(at, have, need, m)
						      : read_frame(c, at, have, need, m);
}

/* The same for a slice. -EINPROGRESS: it is taken, and was not the last. */
static int read_slice(struct rlog_conn *c, const uint8_t *at, size_t have, size_t *need,
		      struct rlog_message *m)
{
	size_t size = 0;
	int rv = rlog_slices_add(&c->slices, at, have, need);

	if (rv != 0 || c->slices.missing > 0)
		return rv != 0 ? rv : -EINPROGRESS;
	rv = read_whole(c, c->slices.bytes, c->slices.len, &size, m);
	if (rv == 0 && size != c->slices.len)
		rlog_message_clear(m);
	return rv == -EAGAIN || (rv == 0 && size != c->slices.len) ? -EPROTO : rv;
}

/* Handle all whole messages in the buffer. 0, or -errno: the connection is of no use. */
static int parse(struct rlog_conn *c)
{
	size_t need = BUFFER_BYTES;

	while (!c->closing && c->in_end - c->in_begin >= RLOG_FRAME_HEADER) {
		const uint8_t *at = c->in + c->in_begin;
		const size_t have = c->in_end - c->in_begin;
		struct rlog_message m;
		const bool is_slice = c->trusted && rlog_slice_begins(at);
		const int rv = is_slice ? read_slice(c, at, have, &need, &m)
					: read_whole(c, at, have, &need, &m);

		if (rv == -EAGAIN)
			break;
		if (rv != 0 && rv != -EINPROGRESS)
			return rv;
		c->in_begin += need;
		c->small_count = is_slice || need > BUFFER_BYTES ? 0 : c->small_count + 1;
		need = BUFFER_BYTES;
		if (rv == 0 && !c->ops->message(c, &m)) {
			rlog_message_clear(&m);
			return -EPROTO;
		}
	}
	if (c->in_begin == c->in_end)
		c->in_begin = c->in_end = 0;
	if (c->in_begin > 0 &&
	    (c->in_size - c->in_end < BUFFER_BYTES / 4 || c->in_begin + need > c->in_size)) {
		memmove(c->in, c->in + c->in_begin, c->in_end - c->in_begin);
		c->in_end -= c->in_begin;
		c->in_begin = 0;
	}
	if (!c->trusted)
		return c->in_size == 0 ? resize(c, GREETING_BYTES) : 0;
	if (c->slices.room > BUFFER_BYTES && c->slices.missing == 0 &&
	    c->small_count >= SHRINK_AFTER) {
		free(c->slices.bytes);
		c->slices = (struct rlog_slices){0};
	}
	if (c->in_size < BUFFER_BYTES)
		return resize(c, BUFFER_BYTES);
	/* A large message: grow as its bytes come, so that a length alone costs nothing. */
	if (c->in_end == c->in_size)
		return resize(c, c->in_size * 2);
	if (c->in_end == 0 && c->in_size > 16 * BUFFER_BYTES && c->small_count >= SHRINK_AFTER)
		resize(c, BUFFER_BYTES); /* or it stays large */
	return 0;
}

static void receive(struct rlog_conn *c)
{
	const struct iovec room =
		c->cipher != NULL ? rlog_cipher_input(c->cipher)
				  : (struct iovec){c->in + c->in_end, c->in_size - c->in_end};

	queue(c, &c->recv_op,
	      (struct rlog_io){.kind = RLOG_IO_RECV, .buf = room.iov_base, .len = room.iov_len});
}

/* Handles `bytes` that have just been received. Returns as parse() does. */
static int take_input(struct rlog_conn *c, size_t bytes)
{
	int rv = 0;

	if (c->cipher == NULL) {
		c->in_end += bytes;
		return parse(c);
	}
	rlog_cipher_received(c->cipher, bytes);
	while (rv == 0 && !c->closing && !c->silent) {
		const int got =
			rlog_cipher_read(c->cipher, c->in + c->in_end, c->in_size - c->in_end);

		if (got < 0)
			rlog_conn_close(c);
		if (got <= 0)
			break;
		c->in_end += (size_t)got;
		rv = parse(c);
	}
	return rv;
}

/* The signal of the handshake has come. The TCP socket takes its place. */
static void end_handshake(struct rlog_conn *c)
{
	const int fd = rlog_handshake_result(c->handshake, &c->cipher);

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
	struct rlog_conn *c = CONN_OF(op, recv_op);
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
	if (!c->closing && (c->in_end > c->in_begin || c->slices.missing > 0 ||
			    rlog_cipher_is_within_record(c->cipher)))
		c->ops->partial(c);
	if (!c->closing && !c->silent)
		receive(c);
}

bool rlog_conn_receive(struct rlog_conn *c)
{
	c->recv_op.done = recv_done;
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
	c->out_tail = &c->out;
	c->send_op.done = send_done;
	LIST_INSERT_HEAD(conns, c, entry);
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	return c;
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

bool rlog_conn_encrypt(struct rlog_conn *c, struct rlog_tls *tls, bool accepted)
{
	if (tls == NULL)
		return true;
	c->fd = rlog_handshake_begin(&c->handshake, tls, c->fd, accepted);
	if (c->fd < 0)
		rlog_conn_close(c);
	return c->fd >= 0;
}

static void connect_done(struct rlog_op *op, int result)
{
	struct rlog_conn *c = CONN_OF(op, connect_op);

	c->dialing = false;
	if (conn_done(c))
		return;
	c->ops->connected(c, result);
	if (result != 0)
		rlog_conn_close(c);
}

void rlog_conn_dial(struct rlog_conn *c, const struct sockaddr_storage *to, socklen_t len)
{
	c->dialing = true;
	c->peer = *to;
	c->connect_op.done = connect_done;
	queue(c, &c->connect_op,
	      (struct rlog_io){.kind = RLOG_IO_CONNECT,
			       .address = (struct sockaddr *)&c->peer,
			       .len = len});
}
