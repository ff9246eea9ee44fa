/* See cipher.h. OpenSSL reads and writes the two buffers through a BIO of this file.
 *
 * OpenSSL's own memory BIO would not do: it may move its buffer while the kernel is sending from it.
 */
#include "net/cipher.h"

#include <errno.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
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
	*done = smaller(len, c->in_end - c->in_at);
	if (*done == 0) {
		BIO_set_retry_read(bio);
		return 0;
	}
	memcpy(bytes, c->in + c->in_at, *done);
	c->in_at += *done;
	return 1;
}

/* Only a peer that provokes replies without reading them can fill the buffer. That ends its session. */
static int bio_write(BIO *bio, const char *bytes, size_t len, size_t *done)
{
	struct rlog_cipher *c = BIO_get_data(bio);

	BIO_clear_retry_flags(bio);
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
	size_t done;

	for (; len > 0; bytes += done, len -= done)
		if (SSL_write_ex(c->session->ssl, bytes, len, &done) != 1)
			return false;
	return true;
}

/* Small pieces are collected, so that they share a record. */
size_t rlog_cipher_seal(struct rlog_cipher *c, const struct iovec *iov, unsigned count)
{
	uint8_t record[RECORD_BYTES];
	size_t collected = 0, total = 0;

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

struct rlog_cipher *rlog_cipher_new(struct rlog_session *session)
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
