/* The TLS handshake in which a member admits the holder of a token (raftlog/net/secrets.c). After its first byte, an input is
 * either all that a peer sends, or the ticket and the key with which a real client dials. */
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>
#include "fuzz.h"
#include "net/session.h"

#define SECRET "the secret of a fuzzer, and of nothing else"
#define SENT_MAX 32768 /* fits into a socket's buffer */

enum { RAW, TOKEN };

static int read_secrets(void *, struct rlog_secret_list *out, char errmsg[RLOG_ERRMSG_SIZE])
{
	*out = (struct rlog_secret_list){1, {SECRET}};
	errmsg[0] = 0;
	return 0;
}

static void on_log(void *, char, const char *line)
{
	fuzz_touch(line, strlen(line));
}

static struct rlog_tls *open_tls(const struct rlog_token *token)
{
	const struct rlog_tls_config config = {.token = token,
					       .read_secrets = token ? NULL : read_secrets,
					       .log = on_log};
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_tls *tls;

	MUST(rlog_tls_open(&tls, &config, errmsg) == 0);
	return tls;
}

static struct rlog_tls *member(void)
{
	static struct rlog_tls *tls;

	if (!tls) {
		MUST(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
		tls = open_tls(NULL);
	}
	return tls;
}

/* Returns a session whose peer is the socket `*other`. */
static struct rlog_session *connected(struct rlog_tls *tls, int *other)
{
	struct rlog_session *session;
	int ends[2];

	MUST(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
	session = rlog_session_new(tls, ends[0], tls == member());
	MUST(session);
	session->cluster_id = FUZZ_CLUSTER;
	*other = ends[1];
	return session;
}

/* No recorded bytes finish a handshake. Returns whether they have named a ticket. */
static bool take_raw(const uint8_t *input, size_t len)
{
	int peer;
	struct rlog_session *session = connected(member(), &peer);
	bool has_ticket;

	MUST(write(peer, input, len) == (ssize_t)len && shutdown(peer, SHUT_WR) == 0);
	MUST(!rlog_session_establish(session) && !session->guest.secrets);
	has_ticket = session->keyring.has_ticket;
	rlog_session_free(session);
	close(peer);
	return has_ticket;
}

static void *dial(void *session)
{
	return rlog_session_establish(session) ? session : NULL;
}

/* Both sides finish exactly if the key belongs to the ticket. */
static bool take_token(const uint8_t *input)
{
	struct rlog_token token = {.ticket = rlog_ticket_read(input)}, right = token;
	struct rlog_session *server, *client;
	struct rlog_tls *tls;
	pthread_t thread;
	void *dialled;
	bool is_right;
	int fd;

	memcpy(token.key, input + RLOG_TICKET_BYTES, sizeof token.key);
	MUST(rlog_tls_sign(member(), FUZZ_CLUSTER, &right) == 0);
	is_right = !memcmp(token.key, right.key, sizeof token.key);
	tls = open_tls(&token);
	server = connected(member(), &fd);
	client = rlog_session_new(tls, fd, false);
	MUST(client && pthread_create(&thread, NULL, dial, client) == 0);
	MUST(rlog_session_establish(server) == is_right);
	MUST(pthread_join(thread, &dialled) == 0 && (dialled != NULL) == is_right);
	MUST((server->guest.secrets != NULL) == is_right);
	if (is_right) {
		MUST(!memcmp(&server->guest.ticket, &token.ticket, sizeof token.ticket));
		MUST(server->guest.secrets->len == sizeof SECRET &&
		     !memcmp(server->guest.secrets->data, SECRET "\n", sizeof SECRET));
	}
	rlog_session_free(client);
	rlog_session_free(server);
	rlog_tls_free(tls);
	return is_right;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	if (len < 2 || len > SENT_MAX)
		return false;
	if (input[0] != TOKEN)
		return take_raw(input + 1, len - 1);
	return len > RLOG_TICKET_BYTES + RLOG_TOKEN_KEY_BYTES && take_token(input + 1);
}

void fuzz_seeds(void)
{
	static uint8_t seed[SENT_MAX] = {TOKEN};
	struct rlog_token token = {.ticket = {.serial = 5, .round = 1, .expires = 1000}};
	struct rlog_session *client;
	struct rlog_tls *tls;
	ssize_t len;
	int peer;

	MUST(rlog_tls_sign(member(), FUZZ_CLUSTER, &token) == 0);
	rlog_ticket_write(&token.ticket, seed + 1);
	memcpy(seed + 1 + RLOG_TICKET_BYTES, token.key, sizeof token.key);
	fuzz_seed(seed, 1 + RLOG_TICKET_BYTES + RLOG_TOKEN_KEY_BYTES);

	/* The ClientHello of that token. */
	tls = open_tls(&token);
	client = connected(tls, &peer);
	MUST(shutdown(peer, SHUT_WR) == 0 && !rlog_session_establish(client));
	seed[0] = RAW;
	len = read(peer, seed + 1, sizeof seed - 1);
	MUST(len > 0);
	fuzz_seed(seed, 1 + (size_t)len);
	close(peer);
	rlog_session_free(client);
	rlog_tls_free(tls);
}
