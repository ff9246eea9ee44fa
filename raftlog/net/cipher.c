/* See cipher.h. OpenSSL reads and writes the two buffers through a BIO of this file.
 *
 * OpenSSL's own memory BIO would not do: it may move its buffer while the kernel is sending from it.
 */
#include "net/cipher.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "net/relay.h"

#define RECORD_BYTES 16384u	 /* the most plaintext in a record (RFC 8446, section 5.1) */
#define BATCH_BYTES (256u << 10) /* encrypted or decrypted in about 0.1 ms */
/* A record adds 22 bytes, and a peer may limit records to 512 bytes. */
#define OUTPUT_BYTES (BATCH_BYTES + BATCH_BYTES / 16)

struct rlog_cipher {
	struct rlog_session *session;
	size_t in_at, in_end; /* OpenSSL has not read [in_at, in_end) yet */
	size_t out_at, out_end;
	bool within_record;
	uint8_t in[BATCH_BYTES];
	uint8_t out[OUTPUT_BYTES];
};

static size_t smaller(size_t a, size_t b)
{
	return a < b ? a : b;
}

/* ---- the BIO ------------------------------------------------------------------------------ */

static int bio_read(BIO *bio, char *bytes, size_t len, size_t *done)
{
	struct rlog_cipher *c = BIO_get_data(bio);

	BIO_clear_retry_flags(bio);
	assert(c->in_at <= c->in_end);
	*done = smaller(len, c->in_end - c->in_at);
	if (*done == 0) {
		BIO_set_retry_read(bio);
		return 0;
	}
	memcpy(bytes, c->in + c->in_at, *done);
	c->in_at += *done;
	return 1;
}

/* OpenSSL's write callback: appends to the output buffer. Only a peer that provokes replies without reading them can fill
 * the buffer, and that ends its session. */
static int bio_write(BIO *bio, const char *bytes, size_t len, size_t *done)
{
	struct rlog_cipher *c = BIO_get_data(bio);

	BIO_clear_retry_flags(bio);
	assert(c->out_at <= c->out_end && c->out_end <= sizeof c->out);
	if (len > sizeof c->out - c->out_end)
		return 0;
	memcpy(c->out + c->out_end, bytes, len);
	c->out_end += len;
	*done = len;
	return 1;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
	return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *method; /* for the life of the process */

static void make_method(void)
{
	method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "raftlog cipher");
	if (method == NULL)
		return;
	BIO_meth_set_read_ex(method, bio_read);
	BIO_meth_set_write_ex(method, bio_write);
	BIO_meth_set_ctrl(method, bio_control);
}

/* ---- sending ------------------------------------------------------------------------------ */

static bool write_records(struct rlog_cipher *c, const uint8_t *bytes, size_t len)
{
	while (len > 0) {
		const int done = rlog_session_write(c->session, bytes, (int)len);

		if (done <= 0)
			return false;
		bytes += done;
		len -= (size_t)done;
	}
	return true;
}

size_t rlog_cipher_seal(struct rlog_cipher *c, const struct iovec *iov, unsigned count)
{
	uint8_t record[RECORD_BYTES];
	size_t collected = 0, total = 0;

	/* Small pieces are collected, so that they share a record. */
	for (unsigned i = 0; i < count && total < BATCH_BYTES; i++) {
		const uint8_t *at = iov[i].iov_base;
		size_t left = smaller(iov[i].iov_len, BATCH_BYTES - total);

		total += left;
		while (left > 0) {
			const size_t part = smaller(left, RECORD_BYTES - collected);
			const bool is_whole = part == RECORD_BYTES;

			if (!is_whole)
				memcpy(record + collected, at, part);
			collected = (collected + part) % RECORD_BYTES;
			if (collected == 0 &&
			    !write_records(c, is_whole ? at : record, RECORD_BYTES))
				return 0;
			at += part;
			left -= part;
		}
	}
	return write_records(c, record, collected) ? total : 0;
}

struct iovec rlog_cipher_output(struct rlog_cipher *c)
{
	return (struct iovec){c->out + c->out_at, c->out_end - c->out_at};
}

bool rlog_cipher_sent(struct rlog_cipher *c, size_t bytes)
{
	c->out_at += bytes;
	if (c->out_at < c->out_end)
		return false;
	c->out_at = c->out_end = 0;
	return true;
}

void rlog_cipher_end_output(struct rlog_cipher *c, int fd)
{
	SSL_shutdown(c->session->ssl);
	send(fd, c->out + c->out_at, c->out_end - c->out_at, MSG_DONTWAIT | MSG_NOSIGNAL);
	c->out_at = c->out_end = 0;
}

/* ---- receiving ---------------------------------------------------------------------------- */

struct iovec rlog_cipher_input(struct rlog_cipher *c)
{
	return (struct iovec){c->in, sizeof c->in};
}

void rlog_cipher_received(struct rlog_cipher *c, size_t bytes)
{
	c->in_at = 0;
	c->in_end = bytes;
}

int rlog_cipher_read(struct rlog_cipher *c, void *out, size_t len)
{
	SSL *ssl = c->session->ssl;
	int rv;

	if (c->in_at == c->in_end && SSL_pending(ssl) == 0)
		return 0;
	ERR_clear_error();
	rv = SSL_read(ssl, out, (int)smaller(len, INT_MAX));
	c->within_record = rv <= 0;
	if (rv > 0)
		return rv;
	if (rlog_session_awaits(c->session, rv) != 0)
		return 0;
	rlog_session_log_read_error(c->session, rv);
	return -ECONNRESET;
}

bool rlog_cipher_is_within_record(const struct rlog_cipher *c)
{
	return c != NULL && c->within_record;
}

/* ---- life --------------------------------------------------------------------------------- */

/* Creates a cipher for an encrypted session without a socket. Takes the session over, also on failure. Returns NULL when out
 * of memory. */
static struct rlog_cipher *cipher_new(struct rlog_session *session)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	struct rlog_cipher *c =
		malloc(sizeof *c); /* the pages of an unused buffer stay untouched */
	BIO *bio;

	pthread_once(&once, make_method);
	bio = c != NULL && method != NULL ? BIO_new(method) : NULL;
	if (bio == NULL) {
		rlog_session_free(session);
		free(c);
		return NULL;
	}
	memset(c, 0, offsetof(struct rlog_cipher, in));
	c->session = session;
	BIO_set_data(bio, c);
	BIO_set_init(bio, 1);
	SSL_set_bio(session->ssl, bio, bio);
	/* SSL_read() then asks for more input only when it has used up all that there is. */
	SSL_set_mode(session->ssl, SSL_MODE_AUTO_RETRY);
	return c;
}

bool rlog_cipher_is_revoked(struct rlog_cipher *c)
{
	return c != NULL && rlog_session_is_revoked(c->session);
}

const struct rlog_guest *rlog_cipher_guest(const struct rlog_cipher *c)
{
	return c != NULL && c->session->guest.secrets != NULL ? &c->session->guest : NULL;
}

int rlog_cipher_to_relay(struct rlog_cipher *c, int fd)
{
	struct rlog_session *session = c->session;

	session->fd = fd;
	if (SSL_set_fd(session->ssl, fd) != 1) {
		rlog_cipher_free(c);
		return -ENOMEM;
	}
	free(c);
	return rlog_relay_start(session);
}

void rlog_cipher_free(struct rlog_cipher *c)
{
	if (c == NULL)
		return;
	rlog_session_free(c->session);
	free(c);
}

/* ---- handshake ---- */

/* The thread and the loop share one reference each, so either may finish first. */

struct rlog_handshake {
	_Atomic unsigned refs;
	struct rlog_session *_Atomic established; /* set by the thread, taken by the loop */
	struct rlog_session *session;		  /* the thread's */
};

void rlog_handshake_free(struct rlog_handshake *h)
{
	if (h == NULL || atomic_fetch_sub(&h->refs, 1) != 1)
		return;
	rlog_session_free(atomic_load(&h->established));
	free(h);
}

static void *handshake_main(void *arg)
{
	struct rlog_handshake *h = arg;
	struct rlog_session *session = h->session;
	const int signal_fd = session->owner_fd;

	if (rlog_session_establish(session)) {
		session->owner_fd = -1;
		atomic_store(&h->established, session);
		close(signal_fd);
	} else {
		rlog_session_free(session);
	}
	rlog_handshake_free(h);
	return NULL;
}

int rlog_handshake_begin(struct rlog_handshake **out, struct rlog_tls *tls, int fd, bool accepted,
			 uint64_t cluster_id)
{
	struct rlog_session *session = rlog_session_new(tls, fd, accepted);
	struct rlog_handshake *h = session != NULL ? calloc(1, sizeof *h) : NULL;
	int rv = -ENOMEM;

	if (h != NULL) {
		atomic_init(&h->refs, 2);
		h->session = session;
		session->cluster_id = cluster_id;
		rv = rlog_session_spawn(session, handshake_main, h);
	}
	if (rv < 0) {
		rlog_session_free(session);
		free(h);
		return rv;
	}
	*out = h;
	return rv;
}

int rlog_handshake_result(struct rlog_handshake *h, struct rlog_cipher **cipher)
{
	struct rlog_session *session = atomic_exchange(&h->established, NULL);
	int fd;

	*cipher = NULL;
	if (session == NULL)
		return -ECONNABORTED;
	fd = session->fd;
	session->fd = -1;
	/* On a non-blocking socket, io_uring may return -EAGAIN instead of waiting. */
	fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NONBLOCK);
	if (session->ssl == NULL) {
		rlog_session_free(session);
		return fd;
	}
	*cipher = cipher_new(session);
	if (*cipher != NULL)
		return fd;
	close(fd);
	return -ENOMEM;
}
