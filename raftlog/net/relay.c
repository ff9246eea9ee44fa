/* See relay.h, and rlog_tls_wrap() in tls.h. */
#include "net/relay.h"

#include <assert.h>
#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/resource.h>

#define BUFFER_BYTES 16384u /* a record */
#define RELAY_NICE (-10)    /* as the loop's */

/* Bytes on their way in one direction. */
struct flow {
	uint8_t bytes[BUFFER_BYTES];
	size_t at, end;
	bool closed; /* nothing more comes in */
	bool shut;   /* and the other side knows */
};

struct relay {
	struct rlog_session *session; /* its `owner_fd` is the plain side */
	bool is_established;
	short net_events, plain_events;
	bool gone; /* the owner has closed the plain side */
	struct flow out, in;
};

/* Notes what a failed call of OpenSSL waits for, and returns true. Returns false if the call has failed for good. */
static bool only_waits(struct relay *r, int result)
{
	const short events = rlog_session_awaits(r->session, result);

	r->net_events = (short)(r->net_events | events);
	return events != 0;
}

/* Receives from the network, through TLS if the session has it. Returns the byte count, 0 at the end, -EAGAIN or -errno. */
static ssize_t receive(struct relay *r, void *bytes, size_t len)
{
	ssize_t n;

	if (r->session->ssl == NULL) {
		n = recv(r->session->fd, bytes, len, MSG_DONTWAIT);
		if (n < 0 && errno == EAGAIN)
			r->net_events |= POLLIN;
		return n < 0 ? -errno : n;
	}
	ERR_clear_error();
	n = SSL_read(r->session->ssl, bytes, (int)len);
	if (n > 0)
		return n;
	if (only_waits(r, (int)n))
		return -EAGAIN;
	if (!r->gone)
		rlog_session_log_read_error(r->session, (int)n);
	return 0;
}

/* Sends to the network, through TLS if the session has it. Returns the byte count, -EAGAIN or -errno. */
static ssize_t transmit(struct relay *r, const void *bytes, size_t len)
{
	ssize_t n;

	if (r->session->ssl == NULL) {
		n = send(r->session->fd, bytes, len, MSG_DONTWAIT | MSG_NOSIGNAL);
		if (n < 0 && errno == EAGAIN)
			r->net_events |= POLLOUT;
		return n < 0 ? -errno : n;
	}
	ERR_clear_error();
	n = rlog_session_write(r->session, bytes, (int)len);
	if (n > 0)
		return n;
	return only_waits(r, (int)n) ? -EAGAIN : -EPIPE;
}

/* Moves bytes from the plain side to the network. Returns 1 after progress, 0 without, and -1 when the relay must end. */
static int carry_out(struct relay *r)
{
	struct flow *f = &r->out;
	ssize_t n;

	if (f->at < f->end) {
		n = transmit(r, f->bytes + f->at, f->end - f->at);
		if (n < 0)
			return n == -EAGAIN ? 0 : -1;
		f->at += (size_t)n;
		return 1;
	}
	if (f->closed) {
		if (f->shut)
			return 0;
		f->shut = true;
		if (r->session->ssl != NULL)
			SSL_shutdown(r->session->ssl);
		shutdown(r->session->fd, SHUT_WR);
		return 1;
	}
	n = recv(r->session->owner_fd, f->bytes, sizeof f->bytes, MSG_DONTWAIT);
	if (n < 0 && errno == EAGAIN) {
		r->plain_events |= POLLIN;
		return 0;
	}
	f->closed = n <= 0;
	f->at = 0;
	f->end = n > 0 ? (size_t)n : 0;
	return 1;
}

/* Moves bytes from the network to the plain side, or drops them if that is closed. Returns 1 after progress, else 0. */
static int carry_in(struct relay *r)
{
	struct flow *f = &r->in;
	ssize_t n;

	if (f->at < f->end) {
		n = send(r->session->owner_fd, f->bytes + f->at, f->end - f->at,
			 MSG_DONTWAIT | MSG_NOSIGNAL);
		if (n < 0 && errno == EAGAIN) {
			r->plain_events |= POLLOUT;
			return 0;
		}
		f->closed = f->shut = n < 0;
		f->at = n < 0 ? f->end : f->at + (size_t)n;
		return 1;
	}
	if (f->closed) {
		if (f->shut)
			return 0;
		f->shut = true;
		shutdown(r->session->owner_fd, SHUT_WR);
		return 1;
	}
	n = receive(r, f->bytes, sizeof f->bytes);
	if (n == -EAGAIN)
		return 0;
	f->closed = n <= 0;
	f->at = 0;
	f->end = n > 0 ? (size_t)n : 0;
	return 1;
}

/* Relays in both directions until both sides have closed, or the plain one is gone and its bytes are sent, or the secret is
 * revoked. */
static void carry(struct relay *r)
{
	while (!r->out.shut || !(r->in.shut || r->gone)) {
		struct pollfd at[2];
		int out, in;

		if (rlog_session_is_revoked(r->session))
			return;
		r->net_events = r->plain_events = 0;
		out = carry_out(r);
		in = carry_in(r);
		assert(!r->out.shut ||
		       r->out.at == r->out.end); /* no byte is left behind the end */
		assert(!r->in.shut || r->in.at == r->in.end);
		if (out < 0 || in < 0)
			return;
		if (out > 0 || in > 0)
			continue;
		/* A side of which nothing is wanted would wake this thread all the time once it has hung up. */
		at[0] = (struct pollfd){.fd = r->gone ? -1 : r->session->owner_fd,
					.events = r->plain_events};
		at[1] = (struct pollfd){.fd = r->net_events ? r->session->fd : -1,
					.events = r->net_events};
		if (poll(at, 2, r->session->by_secret ? RLOG_REVOCATION_MS : -1) < 0 &&
		    errno != EINTR)
			return;
		r->gone = r->gone || (at[0].revents & (POLLHUP | POLLERR)) != 0;
	}
}

static void *relay_main(void *arg)
{
	struct relay *r = arg;

	setpriority(PRIO_PROCESS, 0, RELAY_NICE); /* this thread's own */
	if (r->is_established || rlog_session_establish(r->session))
		carry(r);
	rlog_session_free(r->session);
	free(r);
	return NULL;
}

int rlog_relay_start(struct rlog_session *session)
{
	struct relay *r = calloc(1, sizeof *r);
	int rv = -ENOMEM;

	if (r != NULL) {
		r->session = session;
		r->is_established = session->ssl != NULL;
		rv = rlog_session_spawn(session, relay_main, r);
	}
	if (rv < 0) {
		rlog_session_free(session);
		free(r);
	}
	return rv;
}

int rlog_tls_wrap(struct rlog_tls *tls, int fd, bool accepted)
{
	struct rlog_session *session;

	if (tls == NULL)
		return fd;
	session = rlog_session_new(tls, fd, accepted);
	return session != NULL ? rlog_relay_start(session) : -ENOMEM;
}
