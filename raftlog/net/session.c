/* Implements tls.h, the certificates and secrets of a node, and session.h, which authenticates a connection with them.
 * The handshake waits in poll(), for the peer and for the owner to give up. */
#include "net/session.h"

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
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include "allowance.h"
#include "net/credentials.h"
#include "net/origin.h"
#include "net/secrets.h"
#include "tls.h"

struct rlog_tls {
	_Atomic unsigned refs; /* the owner's, and each session's */
	/* const; one of the first two may be NULL */
	struct rlog_credentials *credentials;
	struct rlog_secrets *secrets;
	bool has_token;
	void (*log)(void *ctx, char level, const char *line);
	void *ctx;

	struct rlog_allowance lines;
	_Atomic uint64_t refused, failures;
	atomic_bool also_plain;
};

/* Keeps OpenSSL from freeing its state at exit, because sessions run on detached threads. Only its first call can say that. */
__attribute__((constructor)) static void keep_openssl_at_exit(void)
{
	OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}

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
	tls->has_token = config->token != NULL;
	tls->log = config->log;
	tls->ctx = config->ctx;
	assert((config->dir != NULL || config->read_secrets != NULL) != tls->has_token);
	rv = config->dir != NULL ? rlog_credentials_open(&tls->credentials, config, errmsg) : 0;
	if (rv == 0 && (config->read_secrets != NULL || tls->has_token))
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

void rlog_tls_end_plain(struct rlog_tls *tls)
{
	tls->also_plain = false;
}

bool rlog_tls_admits_plain(const struct rlog_tls *tls)
{
	return tls == NULL || tls->also_plain;
}

bool rlog_tls_has_token(const struct rlog_tls *tls)
{
	return tls != NULL && tls->has_token;
}

int rlog_tls_sign(struct rlog_tls *tls, uint64_t cluster_id, struct rlog_token *token)
{
	if (tls == NULL || tls->secrets == NULL)
		return -ENOKEY;
	return rlog_secrets_sign(tls->secrets, cluster_id, token) ? 0 : -EIO;
}

uint64_t rlog_tls_failures(const struct rlog_tls *tls)
{
	return tls != NULL ? atomic_load(&tls->failures) : 0;
}

uint64_t rlog_tls_refused(const struct rlog_tls *tls)
{
	return tls != NULL ? atomic_load(&tls->refused) : 0;
}

#define HANDSHAKE_MS 3000
#define STACK_BYTES (256u << 10)
#define LOG_INTERVAL_MS 10000

/* ---- failures ----------------------------------------------------------------------------- */

/* The text of this thread's last OpenSSL error. */
static const char *reason(void)
{
	const char *text = ERR_reason_error_string(ERR_peek_last_error());

	return text != NULL ? text : "no reason is given";
}

static const char *remedy(const struct rlog_tls *tls)
{
	if (tls->secrets == NULL)
		return "both nodes need --tls, with certificates of one authority";
	return tls->credentials == NULL
		       ? "both nodes need the same secret, and a new node gets it with a token"
		       : "both nodes need the same secret, or certificates of one authority";
}

/* Has the call of OpenSSL failed because the peer closed the connection without an alert, as a killed process does? */
static bool has_vanished(const struct rlog_session *s, int result)
{
	return SSL_get_error(s->ssl, result) == SSL_ERROR_SYSCALL ||
	       ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING;
}

static void log_failure(struct rlog_session *s, const char *why)
{
	struct rlog_tls *tls = s->tls;
	char host[INET6_ADDRSTRLEN] = "?", line[512];

	if (!rlog_allowance_take(&tls->lines, rlog_clock_ms(), 1, LOG_INTERVAL_MS))
		return;
	inet_ntop(s->peer.ss_family,
		  s->peer.ss_family == AF_INET
			  ? (void *)&((struct sockaddr_in *)&s->peer)->sin_addr
			  : (void *)&((struct sockaddr_in6 *)&s->peer)->sin6_addr,
		  host, sizeof host);
	snprintf(line, sizeof line, "%s host=%s: %s; %s",
		 s->accepted ? "refused a connection" : "no encrypted connection", host, why,
		 remedy(tls));
	tls->log(tls->ctx, 'W', line);
}

short rlog_session_awaits(const struct rlog_session *s, int result)
{
	const int error = SSL_get_error(s->ssl, result);

	if (error == SSL_ERROR_WANT_READ)
		return POLLIN;
	return error == SSL_ERROR_WANT_WRITE ? POLLOUT : 0;
}

void rlog_session_log_read_error(struct rlog_session *s, int result)
{
	if (SSL_get_error(s->ssl, result) != SSL_ERROR_SSL || has_vanished(s, result))
		return;
	atomic_fetch_add(&s->tls->failures, 1);
	log_failure(s, reason());
}

/* ---- the handshake ------------------------------------------------------------------------ */

/* Waits until the socket has one of `events`. Returns false if the time is over, or the owner has given up. */
static bool wait_for_net(const struct rlog_session *s, short events, uint64_t until_ms)
{
	struct pollfd at[2] = {{.fd = s->fd, .events = events}, {.fd = s->owner_fd}};
	const uint64_t now = rlog_clock_ms();

	return now < until_ms && poll(at, 2, (int)(until_ms - now)) > 0 && at[1].revents == 0;
}

/* Does the other side begin as TLS does? A plain message begins with "dqlR". */
static bool begins_with_tls(const struct rlog_session *s, uint64_t until_ms)
{
	uint8_t first = 0;

	return !wait_for_net(s, POLLIN, until_ms) || recv(s->fd, &first, 1, MSG_PEEK) != 1 ||
	       first != 'd';
}

static bool prepare(struct rlog_session *s)
{
	const struct rlog_tls *tls = s->tls;
	SSL_CTX *ctx = tls->credentials != NULL ? rlog_credentials_context(tls->credentials)
						: rlog_secrets_context(tls->secrets);

	s->ssl = SSL_new(ctx);
	SSL_CTX_free(ctx);
	if (s->ssl == NULL)
		return false;
	SSL_set_mode(s->ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	return rlog_credentials_set_protocol(s->ssl) && SSL_set_fd(s->ssl, s->fd) == 1 &&
	       (tls->secrets == NULL || rlog_secrets_use(s->ssl, &s->keyring, s->accepted));
}

enum outcome {
	AUTHENTICATED,
	REJECTED,  /* by either side */
	VANISHED,  /* the other side has closed the connection */
	ABANDONED, /* the time is over, the owner has given up, or there is no memory */
};

static enum outcome shake_hands(struct rlog_session *s, uint64_t until_ms)
{
	short events;
	int rv;

	if (!prepare(s))
		return ABANDONED;
	for (;;) {
		ERR_clear_error();
		rv = s->accepted ? SSL_accept(s->ssl) : SSL_connect(s->ssl);
		if (rv == 1)
			break;
		events = rlog_session_awaits(s, rv);
		if (events == 0)
			return has_vanished(s, rv) ? VANISHED : REJECTED;
		if (!wait_for_net(s, events, until_ms))
			return ABANDONED;
	}
	s->by_secret = s->tls->secrets != NULL && SSL_session_reused(s->ssl) == 1;
	return s->by_secret || s->tls->credentials != NULL ? AUTHENTICATED : REJECTED;
}

/* Logs why a handshake has failed. For a node with only secrets, OpenSSL's own reason would be missing signature algorithms. */
static void log_handshake_failure(struct rlog_session *s)
{
	if (s->keyring.has_ticket)
		log_failure(s, "its token belongs to another cluster, or to an earlier secret");
	else if (s->tls->credentials == NULL)
		log_failure(s, "it has no secret in common with this node");
	else if (SSL_get_verify_result(s->ssl) != X509_V_OK)
		log_failure(s, X509_verify_cert_error_string(SSL_get_verify_result(s->ssl)));
	else
		log_failure(s, reason());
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
static bool dial_again(struct rlog_session *s, uint64_t until_ms)
{
	const int fd = socket(s->peer.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	int error = 0;
	socklen_t len = sizeof error;

	SSL_free(s->ssl);
	s->ssl = NULL;
	if (fd < 0)
		return false;
	copy_options(s->fd, fd);
	close(s->fd);
	s->fd = fd;
	if (connect(fd, (struct sockaddr *)&s->peer, s->peer_len) == 0)
		return true;
	return errno == EINPROGRESS && wait_for_net(s, POLLOUT, until_ms) &&
	       getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 && error == 0;
}

static bool dial_plain(struct rlog_session *s, uint64_t until_ms)
{
	if (!dial_again(s, until_ms))
		return false;
	if (!rlog_origin_dialled_other_user(s->fd))
		return true;
	log_failure(s, "within this machine, only root may use plain TCP");
	return false;
}

/* Authenticates a connection that this node has dialled, and returns whether it can be used. A handshake offers one secret,
 * so each older secret takes a new connection. Plain TCP comes last. */
static bool begin_dialled(struct rlog_session *s, uint64_t until_ms)
{
	enum outcome outcome = shake_hands(s, until_ms);

	while ((outcome == REJECTED || outcome == VANISHED) &&
	       s->keyring.chosen + 1 < s->keyring.count) {
		s->keyring.chosen++;
		outcome = dial_again(s, until_ms) ? shake_hands(s, until_ms) : ABANDONED;
	}
	if (outcome == AUTHENTICATED || outcome == ABANDONED)
		return outcome == AUTHENTICATED;
	atomic_fetch_add(&s->tls->failures, outcome == REJECTED);
	if (s->tls->also_plain)
		return dial_plain(s, until_ms);
	/* A peer vanishes if it has no TLS, but also if it is just ending. The owner can tell by trying again, and
	 * reports it. Only the refusal of a certificate has more to say. */
	if (outcome == REJECTED && s->tls->credentials != NULL)
		log_handshake_failure(s);
	return false;
}

static bool begin_accepted(struct rlog_session *s, uint64_t until_ms)
{
	enum outcome outcome;

	if (s->tls->also_plain && !begins_with_tls(s, until_ms)) {
		if (!rlog_origin_may_be_other_user(s->fd))
			return true;
		atomic_fetch_add(&s->tls->refused, 1);
		log_failure(s, "within this machine, only root may use plain TCP");
		return false;
	}
	outcome = shake_hands(s, until_ms);
	/* A client that vanishes has only looked whether the port is open. */
	if (outcome == REJECTED) {
		atomic_fetch_add(&s->tls->refused, 1);
		log_handshake_failure(s);
	}
	if (outcome != AUTHENTICATED || !s->by_secret || !s->keyring.has_ticket)
		return outcome == AUTHENTICATED;
	s->guest.ticket = rlog_ticket_read(s->keyring.ticket_name + RLOG_TICKET_PREFIX_BYTES);
	s->guest.secrets = rlog_secrets_text(s->tls->secrets, &s->keyring);
	return s->guest.secrets != NULL;
}

bool rlog_session_establish(struct rlog_session *s)
{
	const uint64_t until_ms = rlog_clock_ms() + HANDSHAKE_MS;
	bool begun;

	if (s->tls->secrets != NULL)
		rlog_secrets_keyring(s->tls->secrets, &s->keyring);
	s->keyring.cluster_id = s->cluster_id;
	begun = s->accepted ? begin_accepted(s, until_ms) : begin_dialled(s, until_ms);
	for (unsigned i = 0; i < s->keyring.count; i++)
		OPENSSL_cleanse(s->keyring.keys[i].bytes, sizeof s->keyring.keys[i].bytes);
	return begun;
}

bool rlog_session_is_revoked(struct rlog_session *s)
{
	return s->by_secret && !rlog_secrets_still_have(s->tls->secrets, &s->keyring);
}

/* ---- sending ------------------------------------------------------------------------------ */

int rlog_session_write(struct rlog_session *s, const void *bytes, int len)
{
	int rv;

	/* OpenSSL refuses a key update while a write waits to be repeated, and a shutdown while an update waits to be sent.
	 * So an update comes right before the write that follows a successful one. */
	if (s->records >= RLOG_RECORDS_PER_KEY &&
	    SSL_key_update(s->ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1)
		s->records = 0;
	rv = SSL_write(s->ssl, bytes, len);
	s->records += rv > 0;
	return rv;
}

/* ---- life --------------------------------------------------------------------------------- */

struct rlog_session *rlog_session_new(struct rlog_tls *tls, int fd, bool accepted)
{
	struct rlog_session *s = malloc(sizeof *s);
	const int one = 1;

	if (s == NULL) {
		close(fd);
		return NULL;
	}
	*s = (struct rlog_session){.tls = tls,
				   .fd = fd,
				   .owner_fd = -1,
				   .accepted = accepted,
				   .peer_len = sizeof s->peer};
	atomic_fetch_add(&tls->refs, 1);
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	getpeername(fd, (struct sockaddr *)&s->peer, &s->peer_len);
	return s;
}

int rlog_session_spawn(struct rlog_session *s, void *(*run)(void *arg), void *arg)
{
	pthread_attr_t attr;
	pthread_t thread;
	int ends[2], rv;

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
		return -errno;
	s->owner_fd = ends[1];
	fcntl(s->fd, F_SETFL, fcntl(s->fd, F_GETFL) | O_NONBLOCK);
	pthread_attr_init(&attr);
	pthread_attr_setstacksize(&attr, STACK_BYTES);
	pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
	rv = pthread_create(&thread, &attr, run, arg);
	pthread_attr_destroy(&attr);
	if (rv == 0)
		return ends[0];
	close(ends[0]);
	return -rv;
}

void rlog_session_free(struct rlog_session *s)
{
	if (s == NULL)
		return;
	SSL_free(s->ssl);
	if (s->fd >= 0)
		close(s->fd);
	if (s->owner_fd >= 0)
		close(s->owner_fd);
	rlog_buf_unref(s->guest.secrets);
	rlog_tls_free(s->tls);
	free(s);
}
