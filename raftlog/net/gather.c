/* The nodes of a cluster that does not exist yet find together.
 *
 * All are given the same list of addresses, and started in any order. Each asks the others who is there, and answers
 * who asks. Where one of them is of a cluster, that is joined. Otherwise the first of the list in alphabetical order
 * begins a cluster, once all of the list are there, and empty; the others wait until it has. So nodes that have lost
 * their disks never begin a second cluster beside the one that they were of, as long as one of them still has it.
 *
 * Two lists could each have another first. So whoever asks says a checksum of its list, in the place of the node that it
 * means, and is told whether that is the other's, too. If it is not, nobody begins.
 */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <xxhash.h>
#include "net/dial.h"
#include "whole.h"

#define PAUSE_MS 100   /* between two rounds */
#define CLIENT_MS 500  /* for one question */
#define LINGER_MS 5000 /* until another one has heard that the lists differ */

/* ---- answering ---------------------------------------------------------------------------- */

struct porter {
	pthread_t thread;
	atomic_bool stop;
	atomic_bool has_told; /* somebody that his list is another one */
	int listen_fd;
	uint64_t id, list; /* a checksum */
	struct rlog_tls *tls;
};

/* Of the addresses, in any order. */
static uint64_t checksum_of(const char *const *all)
{
	uint64_t sum = 0;

	for (; *all != NULL; all++)
		sum += XXH3_64bits(*all, strlen(*all));
	return sum != 0 ? sum : 1;
}

static int wait_a_moment(void *arg, int fd, short events)
{
	const uint64_t until_ms = *(const uint64_t *)arg, now = rlog_clock_ms();
	struct pollfd p = {.fd = fd, .events = events};

	return now < until_ms && poll(&p, 1, (int)(until_ms - now)) > 0 ? 0 : -ETIMEDOUT;
}

/* "Of no cluster yet." Whoever wants to join is to ask again. */
static void answer(struct porter *p, int fd)
{
	uint64_t until_ms = rlog_clock_ms() + CLIENT_MS;
	const struct rlog_waiter waiter = {wait_a_moment, &until_ms};
	struct rlog_message reply = {.reads = RLOG_FORMAT_LEVEL};
	uint8_t header[RLOG_FRAME_HEADER], body[1024];
	struct rlog_message question;
	struct rlog_frame_header h;
	struct rlog_frame *f;

	if (rlog_receive_whole(fd, header, sizeof header, &waiter) != 0 ||
	    rlog_frame_header_read(header, &h) != 0 || h.body_bytes > sizeof body ||
	    (h.type != RLOG_MSG_JOIN && h.type != RLOG_MSG_HELLO) ||
	    rlog_receive_whole(fd, body, h.body_bytes, &waiter) != 0 ||
	    rlog_message_read(&h, body, &question) != 0)
		return;
	if (h.type == RLOG_MSG_JOIN) {
		reply.type = RLOG_MSG_JOINED;
		reply.joined.answer = RLOG_ANSWER_RETRY;
	} else {
		reply.type = RLOG_MSG_WELCOME;
		reply.welcome.from = p->id;
		reply.welcome.answer = question.hello.to == p->list ? RLOG_ANSWER_OTHER_CLUSTER
								    : RLOG_ANSWER_OTHER_NODE;
	}
	f = rlog_frame_new(&reply);
	if (f != NULL && rlog_send_whole(fd, f->head, f->bytes, &waiter) == 0 &&
	    reply.type == RLOG_MSG_WELCOME && reply.welcome.answer == RLOG_ANSWER_OTHER_NODE)
		atomic_store(&p->has_told, true);
	rlog_frame_free(f);
	shutdown(fd, SHUT_WR);
}

static void *porter_main(void *arg)
{
	struct porter *p = arg;
	struct pollfd ready = {.fd = p->listen_fd, .events = POLLIN};

	while (!atomic_load(&p->stop)) {
		int fd = poll(&ready, 1, PAUSE_MS) > 0
				 ? accept4(p->listen_fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)
				 : -1;

		if (fd >= 0)
			fd = rlog_tls_wrap(p->tls, fd, true);
		if (fd < 0)
			continue;
		answer(p, fd);
		close(fd);
	}
	return NULL;
}

/* ---- asking ------------------------------------------------------------------------------- */

static const char *first_of(const char *const *all)
{
	const char *first = all[0];

	for (; *all != NULL; all++)
		if (strcmp(*all, first) < 0)
			first = *all;
	return first;
}

/* What is known of the others. */
struct round {
	const char *member;  /* one that is of a cluster, or NULL */
	const char *differs; /* one that was given another list, or NULL */
	const char *missing; /* one that does not answer, or NULL */
	const char *hangs_up; /* one of those that closes the connection instead, or NULL */
};

static struct round ask_all(const struct rlog_gathering *g, uint64_t list)
{
	struct rlog_self self = {.id = g->id, .tls = g->tls}, found;
	struct round r = {0};
	bool same;

	strcpy(self.address, g->address);
	for (const char *const *at = g->all; *at != NULL && r.member == NULL; at++) {
		int rv;

		if (strcmp(*at, g->address) == 0)
			continue;
		rv = rlog_dial_gathering(*at, &self, list, &found, &same);
		if (rv == -ECONNRESET || rv == -EPIPE)
			r.hangs_up = *at;
		/* Without TLS, all that gather answer. So one that wants TLS has a cluster, or refuses this node anyway. */
		if (r.hangs_up != NULL && g->tls == NULL)
			r.member = *at;
		else if (rv != 0)
			r.missing = *at;
		else if (found.cluster_id != 0)
			r.member = *at;
		else if (!same)
			r.differs = *at;
	}
	return r;
}

static int ask_until_known(const struct rlog_gathering *g, uint64_t list, const char **member,
			   char errmsg[RLOG_ERRMSG_SIZE])
{
	const uint64_t until_ms = rlog_clock_ms() + g->timeout_ms;
	const bool begins = strcmp(first_of(g->all), g->address) == 0;
	struct round r;

	do {
		r = ask_all(g, list);
		*member = r.member;
		if (r.member != NULL || (begins && r.missing == NULL && r.differs == NULL))
			return 0;
		if (r.differs != NULL) {
			snprintf(
				errmsg, RLOG_ERRMSG_SIZE,
				"%.100s was given another list by --join: give all nodes the same, "
				"with each address written in the same way",
				r.differs);
			return -EINVAL;
		}
		if (g->stop != NULL && g->stop()) {
			snprintf(errmsg, RLOG_ERRMSG_SIZE, "interrupted");
			return -EINTR;
		}
		poll(NULL, 0, PAUSE_MS);
	} while (rlog_clock_ms() < until_ms);
	if (r.hangs_up != NULL) {
		rlog_dial_hung_up(r.hangs_up, g->tls, errmsg);
		return -ECONNRESET;
	}
	snprintf(
		errmsg, RLOG_ERRMSG_SIZE,
		"no node in --join belongs to a cluster, and forming one needs all of them: %.100s "
		"does not answer; start it, or remove it from all --join lists",
		r.missing != NULL ? r.missing : first_of(g->all));
	return -ETIMEDOUT;
}

/* Who has another list is to hear of that, too, and not that nobody answers. */
static void linger(const struct porter *p, const struct rlog_gathering *g)
{
	const uint64_t until_ms = rlog_clock_ms() + LINGER_MS;

	while (!atomic_load(&p->has_told) && rlog_clock_ms() < until_ms &&
	       !(g->stop != NULL && g->stop()))
		poll(NULL, 0, PAUSE_MS);
}

int rlog_gather(const struct rlog_gathering *g, const char **member, char errmsg[RLOG_ERRMSG_SIZE])
{
	const uint64_t list = checksum_of(g->all);
	struct porter porter = {.listen_fd = g->listen_fd,
				.id = g->id,
				.list = list,
				.tls = g->tls};
	int rv = -pthread_create(&porter.thread, NULL, porter_main, &porter);

	if (rv != 0) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot start a thread: %s", strerror(-rv));
		return rv;
	}
	rv = ask_until_known(g, list, member, errmsg);
	if (rv == -EINVAL)
		linger(&porter, g);
	atomic_store(&porter.stop, true);
	pthread_join(porter.thread, NULL);
	return rv;
}
