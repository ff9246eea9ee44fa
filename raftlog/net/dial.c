/* The node that asks: to join a cluster, or for a stream to another member. */
#include "net/dial.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "net/session.h"
#include "whole.h"

#define RETRY_MS 100
#define ATTEMPT_MS 4000
#define GATHERING_MS 500
#define HANG_UPS_MAX 5 /* in a row; a node that ends hangs up once, and then its port is closed */

/* As of struct rlog_waiter; `arg` is the time until which it may take. */
static int wait_until(void *arg, int fd, short events)
{
	const uint64_t until_ms = *(const uint64_t *)arg;
	struct pollfd p = {.fd = fd, .events = events};
	uint64_t now = rlog_clock_ms();
	int rv = poll(&p, 1, now >= until_ms ? 0 : (int)(until_ms - now));

	if (rv < 0)
		return -errno;
	return rv == 0 ? -ETIMEDOUT : 0;
}

static int dial(const char *address, struct rlog_tls *tls, uint64_t until_ms)
{
	struct sockaddr_storage to;
	socklen_t len;
	int rv = rlog_address_resolve(address, true, &to, &len);
	int error = 0;
	socklen_t error_len = sizeof error;
	int fd;

	if (rv != 0)
		return rv;
	fd = socket(to.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return -errno;
	if (connect(fd, (struct sockaddr *)&to, len) == 0)
		return rlog_tls_wrap(tls, fd, false);
	rv = errno == EINPROGRESS ? wait_until(&until_ms, fd, POLLOUT) : -errno;
	if (rv == 0 && getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &error_len) == 0 && error != 0)
		rv = -error;
	if (rv != 0) {
		close(fd);
		return rv;
	}
	return rlog_tls_wrap(tls, fd, false);
}

/* Send a message and receive the answer, of type `expected`; nothing behind it is read. */
static int exchange(int fd, const struct rlog_message *question, enum rlog_message_type expected,
		    struct rlog_message *reply, uint64_t until_ms)
{
	uint8_t header[RLOG_FRAME_HEADER], body[RLOG_FRAME_JOINED];
	struct rlog_frame *f = rlog_frame_new(question);
	const struct rlog_waiter waiter = {wait_until, &until_ms};
	struct rlog_frame_header h;
	int rv;

	if (f == NULL)
		return -ENOMEM;
	rv = rlog_send_whole(fd, f->head, f->bytes, &waiter);
	rlog_frame_free(f);
	if (rv == 0)
		rv = rlog_receive_whole(fd, header, sizeof header, &waiter);
	if (rv == 0 && (rlog_frame_header_read(header, &h) != 0 || h.type != expected ||
			h.body_bytes > sizeof body))
		rv = -EPROTO;
	if (rv == 0)
		rv = rlog_receive_whole(fd, body, h.body_bytes, &waiter);
	if (rv == 0 && rlog_message_read(&h, body, reply) != 0)
		rv = -EPROTO;
	return rv;
}

/* One question to one member. 0 and its answer, or -errno. */
static int ask(const char *address, struct rlog_tls *tls, const struct rlog_message *question,
	       struct rlog_message *reply, uint64_t until_ms)
{
	int fd = dial(address, tls, until_ms), rv;

	if (fd < 0)
		return fd;
	rv = exchange(fd, question, RLOG_MSG_JOINED, reply, until_ms);
	close(fd);
	return rv;
}

int rlog_banner_read(const char *address, struct rlog_tls *tls, uint64_t claim,
		     unsigned timeout_ms, char out[RLOG_BANNER_SIZE])
{
	const struct rlog_message question = {
		.type = RLOG_MSG_JOIN,
		.reads = RLOG_FORMAT_LEVEL,
		.join = {.cluster_id = UINT64_MAX,
			 .id = UINT32_MAX,
			 .address = "check:0",
			 .claim = claim}};
	struct rlog_message reply = {};
	const int rv = ask(address, tls, &question, &reply, rlog_clock_ms() + timeout_ms);

	if (rv != 0)
		return rv;
	memcpy(out, reply.joined.banner, RLOG_BANNER_SIZE);
	return reply.reads >= RLOG_BANNER_LEVEL ? 0 : -ENOTSUP;
}

int rlog_dial_stream(const struct rlog_self *self, uint64_t id, const char *address,
		     unsigned timeout_ms, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_message question = {.type = RLOG_MSG_STREAM}, reply;
	const uint64_t until_ms = rlog_clock_ms() + timeout_ms;
	int fd = dial(address, self->tls, until_ms), rv, one = 1;

	errmsg[0] = 0;
	question.hello.cluster_id = self->cluster_id;
	question.hello.from = self->id;
	question.hello.to = id;
	memcpy(question.hello.address, self->address, sizeof question.hello.address);
	question.reads = self->format_reads;
	rv = fd < 0 ? fd : exchange(fd, &question, RLOG_MSG_WELCOME, &reply, until_ms);
	if (rv == 0 && reply.welcome.answer == RLOG_ANSWER_NO_MEMBER)
		rv = -EPERM;
	else if (rv == 0 && reply.welcome.answer == RLOG_ANSWER_TOO_OLD)
		rv = -ENOTSUP;
	else if (rv == 0 && (reply.welcome.answer != RLOG_ANSWER_OK || reply.welcome.from != id))
		rv = -EXDEV;
	else if (rv == 0 && reply.reads < RLOG_FORMAT_OLDEST)
		rv = -ENOEXEC;
	if (rv == 0 && fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NONBLOCK) < 0)
		rv = -errno;
	if (rv == 0) {
		setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
		return fd;
	}
	if (fd >= 0)
		close(fd);
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot reach node=%08llx address=%.128s: %s",
		 (unsigned long long)id, address,
		 rv == -EXDEV	? "another node answers there"
		 : rv == -EPERM ? "this node is not a member there: join again"
		 : rv == -ENOEXEC ? "it runs too old a version: upgrade that node"
		 : rv == -ENOTSUP
			 ? "its log has entries of a newer format than this version reads: upgrade "
			   "this node"
			 : strerror(-rv));
	return rv;
}

/* `to`: whom the greeting is for. */
static int greet(const char *address, const struct rlog_self *self, uint64_t to, uint64_t until_ms,
		 struct rlog_message *reply)
{
	struct rlog_message question = {.type = RLOG_MSG_HELLO};
	int fd = dial(address, self->tls, until_ms), rv;

	if (fd < 0)
		return fd;
	question.hello.cluster_id = self->cluster_id;
	question.hello.from = self->id;
	question.hello.to = to;
	strcpy(question.hello.address, self->address);
	question.reads = RLOG_FORMAT_LEVEL;
	rv = exchange(fd, &question, RLOG_MSG_WELCOME, reply, until_ms);
	close(fd);
	return rv;
}

int rlog_dial_who(const char *address, const struct rlog_self *self, unsigned timeout_ms,
		  struct rlog_self *found)
{
	struct rlog_message reply;
	int rv = greet(address, self, 0, rlog_clock_ms() + timeout_ms, &reply);

	if (rv != 0)
		return rv;
	found->id = reply.welcome.from;
	found->cluster_id = reply.welcome.cluster_id;
	return 0;
}

int rlog_dial_gathering(const char *address, const struct rlog_self *self, uint64_t list,
			struct rlog_self *found, bool *same)
{
	struct rlog_message reply;
	unsigned tries = self->tls == NULL ? HANG_UPS_MAX : 1;
	int rv;

	do
		rv = greet(address, self, list, rlog_clock_ms() + GATHERING_MS, &reply);
	while ((rv == -ECONNRESET || rv == -EPIPE) && --tries > 0);
	if (rv != 0)
		return rv;
	found->id = reply.welcome.from;
	found->cluster_id = reply.welcome.cluster_id;
	*same = reply.welcome.answer != RLOG_ANSWER_OTHER_NODE;
	return 0;
}

uint64_t rlog_who_listens(const char *address, const struct rlog_joiner *asks, unsigned timeout_ms)
{
	struct rlog_self self = {.id = asks->id, .cluster_id = asks->cluster_id, .tls = asks->tls};
	struct rlog_self found;

	snprintf(self.address, sizeof self.address, "%s", asks->address);
	if (rlog_dial_who(address, &self, timeout_ms, &found) != 0 ||
	    found.cluster_id != self.cluster_id)
		return 0;
	return found.id;
}

int rlog_tls_try(struct rlog_tls *tls, const char *address, unsigned timeout_ms,
		 char errmsg[RLOG_ERRMSG_SIZE])
{
	const struct rlog_self stranger = {.id = UINT32_MAX, .address = "check:0", .tls = tls};
	struct rlog_self found;
	const int rv = rlog_dial_who(address, &stranger, timeout_ms, &found);

	if (rv != -ECONNRESET && rv != -EPIPE)
		return rv == -EACCES ? -EHOSTUNREACH : rv; /* a route forbids the connection */
	rlog_dial_hung_up(address, tls, errmsg);
	return -EACCES;
}

static void sleep_ms(unsigned ms)
{
	poll(NULL, 0, (int)ms);
}

static uint64_t sooner(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static int refuse_token(const char *why, char errmsg[RLOG_ERRMSG_SIZE])
{
	snprintf(errmsg, RLOG_ERRMSG_SIZE,
		 "this token %s: make another on a member with 'dqlitefs member token MOUNTPOINT'",
		 why);
	return -EACCES;
}

/* A member's answer to JOIN: 0 (added), -EAGAIN (ask again, at `at`), or another -errno with a line in
 * `errmsg`. */
static int take_answer(const struct rlog_message *reply, struct rlog_joiner *self,
		       char at[RLOG_ADDRESS_MAX], char errmsg[RLOG_ERRMSG_SIZE])
{
	switch (reply->joined.answer) {
	case RLOG_ANSWER_OK:
		self->cluster_id = reply->joined.cluster_id;
		if (!rlog_tls_has_token(self->tls))
			return 0;
		if (reply->joined.secrets == NULL)
			return -EAGAIN;
		self->secrets = rlog_buf_ref(reply->joined.secrets);
		return 0;
	case RLOG_ANSWER_OTHER_CLUSTER:
		snprintf(
			errmsg, RLOG_ERRMSG_SIZE,
			"%.100s belongs to a different cluster than this data directory: join a "
			"member of the same cluster, or give another data directory",
			at);
		return -EXDEV;
	case RLOG_ANSWER_ADDRESS_USED:
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "another member has the address %.128s: listen on another one, "
			 "or remove that member",
			 self->address);
		return -EADDRINUSE;
	case RLOG_ANSWER_FULL:
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "the cluster has its %d members: remove one",
			 RLOG_MEMBERS_MAX);
		return -EPROTO;
	case RLOG_ANSWER_TOO_OLD:
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "the log at %.90s has entries of a newer format (level %u) than this "
			 "version reads (%u): install the version of its members, then try again",
			 at, reply->needs, RLOG_FORMAT_LEVEL);
		return -EPROTO;
	case RLOG_ANSWER_NO_TOKEN:
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "%.100s admits no new node over plain TCP: give this node a token or the "
			 "cluster's secret, or mount that one with --insecure",
			 at);
		return -EACCES;
	case RLOG_ANSWER_TOKEN_USED:
		return refuse_token("was already used, and admits only one node", errmsg);
	case RLOG_ANSWER_TOKEN_EXPIRED:
		return refuse_token("has expired, by the member's clock", errmsg);
	case RLOG_ANSWER_TOKEN_VOID:
		return refuse_token("was voided by 'dqlitefs member close', or by many newer tokens", errmsg);
	case RLOG_ANSWER_LEADER:
		strcpy(at, reply->joined.address);
		return -EAGAIN;
	default:
		return -EAGAIN;
	}
}

void rlog_dial_hung_up(const char *peer, struct rlog_tls *tls, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_tls_expiry expiry = {0};

	if (tls != NULL)
		rlog_tls_expiry(tls, &expiry);
	if (rlog_tls_has_token(tls))
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "%.70s does not know this token: it belongs to another cluster, or the secret "
			 "has changed, or that node runs 0.10.0; make another with 'dqlitefs member "
			 "token MOUNTPOINT'",
			 peer);
	else if (expiry.is_invalid)
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "%.70s hangs up, because %s: check this machine's clock, or install a "
			 "valid certificate",
			 peer, expiry.warning);
	else
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "%.90s hangs up: only one of the two nodes uses TLS, or they have different "
			 "secrets or certificate authorities%s; see --tls and --secret",
			 peer, expiry.expires != 0 ? ", or a clock is wrong" : "");
}

/* No member has added it in time; `error` is of the last attempt that did not just run out of time, or 0: it was answered. */
static int gave_up(const char *peer, struct rlog_tls *tls, bool reached, int error,
		   char errmsg[RLOG_ERRMSG_SIZE])
{
	if (reached)
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "the cluster at %.100s has no leader now, or still imports its first files: "
			 "check that a majority of its voters is mounted, then try again",
			 peer);
	else if (error == -ECONNRESET)
		rlog_dial_hung_up(peer, tls, errmsg);
	else
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "no node answers at %.128s (%s): check the address, and that the node runs",
			 peer, strerror(-error));
	return -EHOSTUNREACH;
}

static int cluster_is_older(const char *peer, unsigned level, char errmsg[RLOG_ERRMSG_SIZE])
{
	snprintf(errmsg, RLOG_ERRMSG_SIZE,
		 "the node at %.60s is at format level %u, and this version needs %u: %s", peer,
		 level, RLOG_FORMAT_OLDEST, RLOG_FORMAT_REMEDY);
	return -EPROTO;
}

/* Does a node refuse the connections that `address` has closed? A port forwarder closes them too, while its node is down.
 * `failures` is rlog_tls_failures() before them. Plain TCP cannot tell the two apart. */
static bool is_refusal(const char *address, struct rlog_tls *tls, uint64_t failures)
{
	char errmsg[RLOG_ERRMSG_SIZE];

	return tls == NULL || rlog_tls_failures(tls) != failures ||
	       rlog_tls_try(NULL, address, GATHERING_MS, errmsg) == 0;
}

static int refuse_address(const char *at, int error, char errmsg[RLOG_ERRMSG_SIZE])
{
	snprintf(errmsg, RLOG_ERRMSG_SIZE,
		 error == -EINVAL ? "%.128s is not an address: write HOST:PORT"
				  : "the program at %.128s is not a dqlitefs node, or runs another "
				    "version: check the address",
		 at);
	return -EPROTO;
}

/* A node that was added to an older cluster could not follow its leader. So the first question names a wrong cluster, which
 * changes nothing and reveals the peer's level. A new node of the previous release is below RLOG_FORMAT_OLDEST until its
 * leader has raised it, so that question is repeated. */
int rlog_join(const char *peer, struct rlog_joiner *self, unsigned timeout_ms,
	      char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_message question = {.type = RLOG_MSG_JOIN}, reply;
	const uint64_t until_ms = rlog_clock_ms() + timeout_ms;
	const uint64_t failures = rlog_tls_failures(self->tls);
	char at[RLOG_ADDRESS_MAX];
	bool reached = false, is_current = false;
	unsigned older_level = 0, hang_ups = 0;
	int rv, result, error = 0;

	errmsg[0] = 0;
	if (strlen(self->address) >= RLOG_ADDRESS_MAX || strlen(peer) >= RLOG_ADDRESS_MAX) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "an address is longer than %d bytes",
			 RLOG_ADDRESS_MAX - 1);
		return -ENAMETOOLONG;
	}
	question.join.id = self->id;
	question.reads = RLOG_FORMAT_LEVEL;
	strcpy(question.join.address, self->address);
	question.join.claim = rlog_tls_has_token(self->tls) ? self->claim : 0;
	strcpy(at, peer);
	for (;;) {
		question.join.cluster_id = is_current ? self->cluster_id : ~self->cluster_id;
		/* One attempt must not eat all the time: its member may have died under way. */
		rv = ask(at, self->tls, &question, &reply,
			 sooner(until_ms, rlog_clock_ms() + ATTEMPT_MS));
		if (rv == -EINVAL || rv == -EPROTO)
			return refuse_address(at, rv, errmsg);
		if (rv == -ECONNRESET || rv == -EPIPE)
			hang_ups++;
		else if (rv != 0 || reply.joined.answer != RLOG_ANSWER_LEADER)
			hang_ups = 0;
		if (hang_ups >= HANG_UPS_MAX && is_refusal(at, self->tls, failures)) {
			rlog_dial_hung_up(at, self->tls, errmsg);
			return -ECONNRESET;
		}
		reached = reached || rv == 0;
		if (rv == 0 && !is_current) {
			rlog_message_clear(&reply);
			is_current = reply.needs >= RLOG_FORMAT_OLDEST;
			/* A node that is still gathering has no log, and answers RETRY. */
			older_level = is_current || reply.joined.answer == RLOG_ANSWER_RETRY
					      ? 0
					      : reply.needs;
			if (reply.reads < RLOG_FORMAT_OLDEST)
				return cluster_is_older(peer, reply.needs, errmsg);
			if (is_current)
				continue;
		} else if (rv == 0) {
			result = take_answer(&reply, self, at, errmsg);
			rlog_message_clear(&reply);
			if (result != -EAGAIN)
				return result;
		} else {
			strcpy(at, peer); /* the leader we were sent to may be gone */
			/* The last attempt has hardly any time. */
			if (rv != -ETIMEDOUT || error == 0)
				error = rv;
		}
		if (rlog_clock_ms() + RETRY_MS >= until_ms)
			return older_level != 0 ? cluster_is_older(peer, older_level, errmsg)
						: gave_up(peer, self->tls, reached, error, errmsg);
		sleep_ms(rv == 0 && reply.joined.answer == RLOG_ANSWER_LEADER ? 1 : RETRY_MS);
	}
}
