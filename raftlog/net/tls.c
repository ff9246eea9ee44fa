/* See tls.h: the threads that carry bytes between a plain socket and an encrypted one. */
#include "tls.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>
#include "net/credentials.h"
#include "net/secrets.h"

#define HANDSHAKE_MS 3000
#define BUFFER_BYTES 16384u /* a record */
#define STACK_BYTES (256u << 10)
#define RELAY_NICE (-10) /* as the loop's */
#define LOG_INTERVAL_MS 10000
#define REVOCATION_MS 500 /* between two looks of an idle connection at its secret */

struct rlog_tls {
	_Atomic unsigned refs; /* the owner's, and each relay's */
	struct rlog_credentials *credentials; /* either may be NULL */
	struct rlog_secrets *secrets;
	bool also_plain;
	void (*log)(void *ctx, char level, const char *line);
	void *ctx;
	_Atomic uint64_t logged_ms;
	_Atomic uint64_t refused;
};

struct rlog_tls_proof {
	_Atomic unsigned refs; /* the connection's and the relay's */
	_Atomic bool is_proved;
};

static void say(struct rlog_tls *tls, char level, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
static void say(struct rlog_tls *tls, char level, const char *format, ...)
{
	char line[512];
	va_list args;

	va_start(args, format);
	vsnprintf(line, sizeof line, format, args);
	va_end(args);
	tls->log(tls->ctx, level, line);
}

/* The reason of the last error of this thread. */
static const char *reason(void)
{
	const char *text = ERR_reason_error_string(ERR_peek_last_error());

	return text != NULL ? text : "no reason is given";
}

/* ---- one connection ----------------------------------------------------------------------- */

/* Bytes on their way in one direction. */
struct flow {
	uint8_t bytes[BUFFER_BYTES];
	size_t at, end;
	bool closed; /* nothing more comes in */
	bool shut;   /* and the other side knows */
};

struct relay {
	struct rlog_tls *tls;
	int net, plain;
	struct sockaddr_storage peer; /* a connection that has broken does not tell any more */
	socklen_t peer_len;
	bool accepted;
	SSL *ssl; /* NULL: the other side speaks no TLS, and may */
	struct rlog_keyring keyring;
	bool by_secret;		      /* the chosen key of `keyring` has authenticated it */
	struct rlog_tls_proof *proof; /* or NULL */
	short net_events, plain_events;
	bool gone; /* who had the plain end */
	struct flow out, in;
};

static const char *remedy(const struct rlog_tls *tls)
{
	if (tls->secrets == NULL)
		return "both nodes need --tls, with certificates of one authority";
	return tls->credentials == NULL
		       ? "both nodes need --secret, with the same secret"
		       : "both nodes need the same secret, or certificates of one authority";
}

/* The other side has gone without a word, as a killed process does. */
static bool has_vanished(const struct relay *r, int result)
{
	return SSL_get_error(r->ssl, result) == SSL_ERROR_SYSCALL ||
	       ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING;
}

static void log_failure(struct relay *r, const char *why)
{
	struct rlog_tls *tls = r->tls;
	uint64_t last = atomic_load(&tls->logged_ms), now = rlog_clock_ms();
	char host[INET6_ADDRSTRLEN] = "?";

	if ((last != 0 && now - last < LOG_INTERVAL_MS) ||
	    !atomic_compare_exchange_strong(&tls->logged_ms, &last, now))
		return;
	inet_ntop(r->peer.ss_family,
		  r->peer.ss_family == AF_INET
			  ? (void *)&((struct sockaddr_in *)&r->peer)->sin_addr
			  : (void *)&((struct sockaddr_in6 *)&r->peer)->sin6_addr,
		  host, sizeof host);
	say(tls, 'W', "%s host=%s: %s; %s",
	    r->accepted ? "refused a connection" : "no encrypted connection", host, why,
	    remedy(tls));
}

static void wanted(struct relay *r, int result)
{
	r->net_events |= SSL_get_error(r->ssl, result) == SSL_ERROR_WANT_WRITE ? POLLOUT : POLLIN;
}

static bool only_waits(const struct relay *r, int result)
{
	const int error = SSL_get_error(r->ssl, result);

	return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
}

/* recv() and send(), or what is the same for who speaks TLS: bytes, 0 at the end, -EAGAIN, -errno. */
static ssize_t receive(struct relay *r, void *bytes, size_t len)
{
	ssize_t n;

	if (r->ssl == NULL) {
		n = recv(r->net, bytes, len, MSG_DONTWAIT);
		if (n < 0 && errno == EAGAIN)
			r->net_events |= POLLIN;
		return n < 0 ? -errno : n;
	}
	ERR_clear_error();
	n = SSL_read(r->ssl, bytes, (int)len);
	if (n > 0)
		return n;
	if (!only_waits(r, (int)n)) {
		/* Of the certificate the other side judges when this one is done already. */
		if (SSL_get_error(r->ssl, (int)n) == SSL_ERROR_SSL && !has_vanished(r, (int)n) &&
		    !r->gone)
			log_failure(r, reason());
		return 0;
	}
	wanted(r, (int)n);
	return -EAGAIN;
}

static ssize_t transmit(struct relay *r, const void *bytes, size_t len)
{
	ssize_t n;

	if (r->ssl == NULL) {
		n = send(r->net, bytes, len, MSG_DONTWAIT | MSG_NOSIGNAL);
		if (n < 0 && errno == EAGAIN)
			r->net_events |= POLLOUT;
		return n < 0 ? -errno : n;
	}
	ERR_clear_error();
	n = SSL_write(r->ssl, bytes, (int)len);
	if (n > 0)
		return n;
	if (!only_waits(r, (int)n))
		return -EPIPE;
	wanted(r, (int)n);
	return -EAGAIN;
}

/* From the plain side to the network. 1: something moved; 0: nothing did; -1: it is over. */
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
		if (r->ssl != NULL)
			SSL_shutdown(r->ssl);
		shutdown(r->net, SHUT_WR);
		return 1;
	}
	n = recv(r->plain, f->bytes, sizeof f->bytes, MSG_DONTWAIT);
	if (n < 0 && errno == EAGAIN) {
		r->plain_events |= POLLIN;
		return 0;
	}
	f->closed = n <= 0;
	f->at = 0;
	f->end = n > 0 ? (size_t)n : 0;
	return 1;
}

/* The other way. What nobody wants any more does not go on. */
static int carry_in(struct relay *r)
{
	struct flow *f = &r->in;
	ssize_t n;

	if (f->at < f->end) {
		n = send(r->plain, f->bytes + f->at, f->end - f->at, MSG_DONTWAIT | MSG_NOSIGNAL);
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
		shutdown(r->plain, SHUT_WR);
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

/* Until both sides have closed, or the plain one is gone and all that it left is sent, or the secret is revoked. */
static void carry(struct relay *r)
{
	while (!r->out.shut || !(r->in.shut || r->gone)) {
		struct pollfd at[2];
		int out, in;

		if (r->by_secret && !rlog_secrets_still_have(r->tls->secrets, &r->keyring))
			return;
		r->net_events = r->plain_events = 0;
		out = carry_out(r);
		in = carry_in(r);
		if (out < 0 || in < 0)
			return;
		if (out > 0 || in > 0)
			continue;
		/* A side of which nothing is wanted would wake this thread all the time once it has hung up. */
		at[0] = (struct pollfd){.fd = r->gone ? -1 : r->plain, .events = r->plain_events};
		at[1] = (struct pollfd){.fd = r->net_events ? r->net : -1, .events = r->net_events};
		if (poll(at, 2, r->by_secret ? REVOCATION_MS : -1) < 0 && errno != EINTR)
			return;
		r->gone = r->gone || (at[0].revents & (POLLHUP | POLLERR)) != 0;
	}
}

/* ---- the handshake ------------------------------------------------------------------------ */

/* False: the time is over, or the plain side has gone. */
static bool wait_for_net(struct relay *r, uint64_t until_ms)
{
	struct pollfd at[2] = {{.fd = r->net, .events = r->net_events}, {.fd = r->plain}};
	const uint64_t now = rlog_clock_ms();

	r->net_events = 0;
	return now < until_ms && poll(at, 2, (int)(until_ms - now)) > 0 && at[1].revents == 0;
}

/* Does the other side begin as TLS does? A plain message begins with "dqlR". */
static bool begins_with_tls(struct relay *r, uint64_t until_ms)
{
	uint8_t first = 0;

	r->net_events = POLLIN;
	return !wait_for_net(r, until_ms) || recv(r->net, &first, 1, MSG_PEEK) != 1 || first != 'd';
}

static bool prepare(struct relay *r)
{
	const struct rlog_tls *tls = r->tls;
	SSL_CTX *ctx = tls->credentials != NULL ? rlog_credentials_context(tls->credentials)
						: rlog_secrets_context(tls->secrets);

	r->ssl = SSL_new(ctx);
	SSL_CTX_free(ctx);
	if (r->ssl == NULL)
		return false;
	SSL_set_verify(r->ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
	SSL_set_mode(r->ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	/* Without tickets, a resumed session can only be a shared secret. */
	return SSL_set_min_proto_version(r->ssl, TLS1_3_VERSION) == 1 &&
	       SSL_set_num_tickets(r->ssl, 0) == 1 && SSL_set_fd(r->ssl, r->net) == 1 &&
	       (tls->secrets == NULL || rlog_secrets_use(r->ssl, &r->keyring, r->accepted));
}

enum outcome {
	AUTHENTICATED,
	REJECTED,  /* by either side */
	VANISHED,  /* the other side has closed the connection */
	ABANDONED, /* the time is over, the plain side has gone, or there is no memory */
};

static enum outcome shake_hands(struct relay *r, uint64_t until_ms)
{
	int rv;

	if (!prepare(r))
		return ABANDONED;
	for (;;) {
		ERR_clear_error();
		rv = r->accepted ? SSL_accept(r->ssl) : SSL_connect(r->ssl);
		if (rv == 1)
			break;
		if (!only_waits(r, rv))
			return has_vanished(r, rv) ? VANISHED : REJECTED;
		wanted(r, rv);
		if (!wait_for_net(r, until_ms))
			return ABANDONED;
	}
	r->by_secret = r->tls->secrets != NULL && SSL_session_reused(r->ssl) == 1;
	return r->by_secret || r->tls->credentials != NULL ? AUTHENTICATED : REJECTED;
}

/* For a node with secrets alone, OpenSSL would speak of missing signature algorithms. */
static void log_handshake_failure(struct relay *r)
{
	if (r->tls->credentials == NULL)
		log_failure(r, "it has no secret in common with this node");
	else if (SSL_get_verify_result(r->ssl) != X509_V_OK)
		log_failure(r, X509_verify_cert_error_string(SSL_get_verify_result(r->ssl)));
	else
		log_failure(r, reason());
}

static void copy_options(int from, int to)
{
	static const struct {
		int level, name;
	} options[] = {
		{IPPROTO_TCP, TCP_NODELAY},	 {IPPROTO_TCP, TCP_KEEPIDLE},
		{IPPROTO_TCP, TCP_KEEPINTVL},	 {IPPROTO_TCP, TCP_KEEPCNT},
		{IPPROTO_TCP, TCP_USER_TIMEOUT}, {SOL_SOCKET, SO_KEEPALIVE},
	};

	for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) {
		int value;
		socklen_t len = sizeof value;

		if (getsockopt(from, options[i].level, options[i].name, &value, &len) == 0)
			setsockopt(to, options[i].level, options[i].name, &value, len);
	}
}

/* Replaces the connection by a new one to the same peer, without a handshake yet. */
static bool dial_again(struct relay *r, uint64_t until_ms)
{
	const int fd = socket(r->peer.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	int error = 0;
	socklen_t len = sizeof error;

	SSL_free(r->ssl);
	r->ssl = NULL;
	if (fd < 0)
		return false;
	copy_options(r->net, fd);
	close(r->net);
	r->net = fd;
	if (connect(fd, (struct sockaddr *)&r->peer, r->peer_len) == 0)
		return true;
	r->net_events = POLLOUT;
	return errno == EINPROGRESS && wait_for_net(r, until_ms) &&
	       getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 && error == 0;
}

/* A handshake offers one secret, so each older secret takes a connection of its own. Plain TCP comes last. */
static bool begin_dialled(struct relay *r, uint64_t until_ms)
{
	enum outcome outcome = shake_hands(r, until_ms);

	while ((outcome == REJECTED || outcome == VANISHED) &&
	       r->keyring.chosen + 1 < r->keyring.count) {
		r->keyring.chosen++;
		outcome = dial_again(r, until_ms) ? shake_hands(r, until_ms) : ABANDONED;
	}
	if (outcome == AUTHENTICATED || outcome == ABANDONED)
		return outcome == AUTHENTICATED;
	if (r->tls->also_plain)
		return dial_again(r, until_ms);
	/* A peer vanishes if it has no TLS, but also if it is just ending. The owner can tell by trying again. */
	if (outcome == REJECTED)
		log_handshake_failure(r);
	return false;
}

static bool begin_accepted(struct relay *r, uint64_t until_ms)
{
	enum outcome outcome;

	if (r->tls->also_plain && !begins_with_tls(r, until_ms))
		return true;
	outcome = shake_hands(r, until_ms);
	if (outcome == AUTHENTICATED && r->proof != NULL)
		atomic_store(&r->proof->is_proved, true);
	/* A client that vanishes has only looked whether the port is open. */
	if (outcome == REJECTED) {
		atomic_fetch_add(&r->tls->refused, 1);
		log_handshake_failure(r);
	}
	return outcome == AUTHENTICATED;
}

static bool begin(struct relay *r)
{
	const uint64_t until_ms = rlog_clock_ms() + HANDSHAKE_MS;
	bool begun;

	if (r->tls->secrets != NULL)
		rlog_secrets_keyring(r->tls->secrets, &r->keyring);
	begun = r->accepted ? begin_accepted(r, until_ms) : begin_dialled(r, until_ms);
	for (unsigned i = 0; i < r->keyring.count; i++)
		OPENSSL_cleanse(r->keyring.keys[i].bytes, sizeof r->keyring.keys[i].bytes);
	return begun;
}

static void *relay_main(void *arg)
{
	struct relay *r = arg;

	setpriority(PRIO_PROCESS, 0, RELAY_NICE); /* this thread's own */
	if (begin(r))
		carry(r);
	SSL_free(r->ssl);
	close(r->net);
	close(r->plain);
	rlog_tls_proof_free(r->proof);
	rlog_tls_free(r->tls);
	free(r);
	return NULL;
}

static int start(struct relay *r)
{
	pthread_attr_t attr;
	pthread_t thread;
	int rv;

	pthread_attr_init(&attr);
	pthread_attr_setstacksize(&attr, STACK_BYTES);
	pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
	rv = pthread_create(&thread, &attr, relay_main, r);
	pthread_attr_destroy(&attr);
	return -rv;
}

/* On success the relay has taken over one reference to `proof`. */
static int wrap(struct rlog_tls *tls, int fd, bool accepted, struct rlog_tls_proof *proof)
{
	struct relay *r;
	int ends[2], rv, one = 1;

	r = calloc(1, sizeof *r);
	rv = r == NULL ? -ENOMEM : 0;
	if (rv == 0 && socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
		rv = -errno;
	if (rv != 0) {
		free(r);
		close(fd);
		return rv;
	}
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
	*r = (struct relay){.tls = tls,
			    .net = fd,
			    .plain = ends[1],
			    .accepted = accepted,
			    .proof = proof};
	r->peer_len = sizeof r->peer;
	getpeername(fd, (struct sockaddr *)&r->peer, &r->peer_len);
	atomic_fetch_add(&tls->refs, 1);
	rv = start(r);
	if (rv == 0)
		return ends[0];
	rlog_tls_free(tls);
	close(ends[0]);
	close(ends[1]);
	close(fd);
	free(r);
	return rv;
}

int rlog_tls_wrap(struct rlog_tls *tls, int fd, bool accepted)
{
	return tls != NULL ? wrap(tls, fd, accepted, NULL) : fd;
}

int rlog_tls_accept(struct rlog_tls *tls, int fd, struct rlog_tls_proof **proof)
{
	struct rlog_tls_proof *made;

	*proof = NULL;
	if (tls == NULL)
		return fd;
	made = calloc(1, sizeof *made);
	if (made == NULL) {
		close(fd);
		return -ENOMEM;
	}
	atomic_init(&made->refs, 2);
	fd = wrap(tls, fd, true, made);
	if (fd >= 0)
		*proof = made;
	else
		free(made);
	return fd;
}

bool rlog_tls_is_proved(const struct rlog_tls_proof *proof)
{
	return proof != NULL && atomic_load(&proof->is_proved);
}

void rlog_tls_proof_free(struct rlog_tls_proof *proof)
{
	if (proof != NULL && atomic_fetch_sub(&proof->refs, 1) == 1)
		free(proof);
}

/* ---- life --------------------------------------------------------------------------------- */

int rlog_tls_open(struct rlog_tls **out, const struct rlog_tls_config *config,
		  char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_tls *tls = calloc(1, sizeof *tls);
	int rv;

	*out = NULL;
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "out of memory");
	if (tls == NULL)
		return -ENOMEM;
	atomic_init(&tls->refs, 1);
	tls->also_plain = config->also_plain;
	tls->log = config->log;
	tls->ctx = config->ctx;
	assert(config->dir != NULL || config->read_secrets != NULL);
	rv = config->dir != NULL ? rlog_credentials_open(&tls->credentials, config, errmsg) : 0;
	if (rv == 0 && config->read_secrets != NULL)
		rv = rlog_secrets_open(&tls->secrets, config, errmsg);
	if (rv != 0) {
		rlog_tls_free(tls);
		return rv;
	}
	*out = tls;
	return 0;
}

void rlog_tls_free(struct rlog_tls *tls)
{
	if (tls == NULL || atomic_fetch_sub(&tls->refs, 1) != 1)
		return;
	rlog_credentials_free(tls->credentials);
	rlog_secrets_free(tls->secrets);
	free(tls);
}

void rlog_tls_expiry(struct rlog_tls *tls, struct rlog_tls_expiry *out)
{
	struct rlog_tls_state state;

	*out = (struct rlog_tls_expiry){0};
	if (tls->credentials != NULL)
		rlog_credentials_expiry(tls->credentials, out);
	rlog_tls_state(tls, &state); /* follows the secrets */
}

void rlog_tls_state(struct rlog_tls *tls, struct rlog_tls_state *out)
{
	*out = (struct rlog_tls_state){0};
	if (tls == NULL)
		return;
	out->has_certificates = tls->credentials != NULL;
	out->also_plain = tls->also_plain;
	if (tls->secrets != NULL)
		rlog_secrets_state(tls->secrets, out);
}

bool rlog_tls_admits_plain(const struct rlog_tls *tls)
{
	return tls == NULL || tls->also_plain;
}

uint64_t rlog_tls_refused(const struct rlog_tls *tls)
{
	return tls != NULL ? atomic_load(&tls->refused) : 0;
}
