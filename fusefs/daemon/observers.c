/* One thread polls all connections and answers the quick requests itself. A slow request may wait for a peer or for the
 * lock of a database. A second thread answers those, one at a time, so `dqlitefs run` and the report of a stuck request
 * never wait for them.
 */
#include "daemon/observers.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include "daemon/control.h"
#include "daemon/redact.h"
#include "mount/status_socket.h"
#include "node/log.h"
#include "node/values.h"

#define OBSERVERS_MAX 128
#define REQUEST_MAX 4096
#define UNSENT_BYTES_MAX (16u << 20) /* of all answers but the latest */
#define REST_FACTOR 9		     /* rest per unit of CPU time */
#define REST_MIN_NS (2 * RLOG_NS_PER_MS)
#define SHORTAGE_NS (100 * RLOG_NS_PER_MS) /* between attempts to accept without descriptors */

enum state { FREE, READING, QUEUED_QUICK, QUEUED_SLOW, WORKING, WRITING };

struct observer {
	enum state state;
	int fd;
	struct fsd_user user;
	uint64_t user_turn; /* when its user was last served; by `ticks`, like the next */
	uint64_t active;    /* when it connected, or last completed a request */
	char *text;	    /* READING: the request so far, or NULL; WRITING: the answer */
	size_t length, sent;
	json_t *request; /* from QUEUED_* to WORKING */
};

/* The polling thread owns everything but the atomic fields. The slow thread owns `slow` until it sets `slow_done`. */
struct fsd_observers {
	struct fsd *fs;
	pthread_t thread, slow_thread;
	int wake_fd;
	_Atomic bool stop, slow_done;
	struct observer *slow; /* NULL: there is no slow thread */
	uint64_t slow_cpu_ns;
	uint64_t slow_from_ns, accept_from_ns; /* by rlog_clock_ns(): not before */
	uint64_t ticks;
	struct observer all[OBSERVERS_MAX];
};

static uint64_t thread_cpu_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
	return (uint64_t)t.tv_sec * RLOG_NS_PER_S + (uint64_t)t.tv_nsec;
}

static void hang_up(struct observer *one)
{
	close(one->fd);
	free(one->text);
	free(one->user.groups);
	json_decref(one->request);
	*one = (struct observer){.state = FREE};
}

/* ---- answering ------------------------------------------------------------------------------------ */

static bool is_command(const json_t *request, const char *command)
{
	const char *given = json_string_value(json_object_get(request, "command"));

	return given && !strcmp(given, command);
}

static bool is_slow(const json_t *request)
{
	if (is_command(request, "status"))
		return !json_is_true(json_object_get(request, "brief")) ||
		       json_is_true(json_object_get(request, "ask"));
	return is_command(request, "quorum");
}

static json_t *answer_to(struct fsd *fs, const struct observer *one)
{
	json_t *answer = fsd_control_query(fs, one->request);
	char *named;

	if (!answer)
		return json_pack("{s:s}", "error",
				 "the status socket only answers queries: run this command as root "
				 "on the daemon's host, or in its container");
	if (is_command(one->request, "status")) {
		named = fsd_bytes_of(json_object_get(one->request, "database"));
		fsd_redact_status(fs, &one->user, named, answer);
		free(named);
	} else if (is_command(one->request, "events")) {
		fsd_redact_events(fs, &one->user, answer);
	}
	return answer;
}

/* Replaces the request by the line of its answer, which is NULL when out of memory. */
static void work(struct fsd *fs, struct observer *one)
{
	json_t *answer = answer_to(fs, one);

	one->text = json_dumps(answer, JSON_COMPACT);
	json_decref(answer);
	json_decref(one->request);
	one->request = NULL;
	if (!one->text)
		return;
	one->length = strlen(one->text) + 1;
	one->text[one->length - 1] = '\n';
}

static void send_more(struct observer *one)
{
	const ssize_t n = send(one->fd, one->text + one->sent, one->length - one->sent,
			       MSG_NOSIGNAL | MSG_DONTWAIT);

	if (n < 0) {
		if (errno != EAGAIN && errno != EINTR)
			hang_up(one);
		return;
	}
	one->sent += (size_t)n;
	if (one->sent < one->length)
		return;
	free(one->text);
	one->text = NULL;
	one->length = one->sent = 0;
	one->state = READING;
}

/* Drops the observers that have left their answers unread for longest. */
static void limit_unsent(struct fsd_observers *o)
{
	for (;;) {
		struct observer *oldest = NULL;
		size_t bytes = 0;

		for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++) {
			if (one->state != WRITING)
				continue;
			bytes += one->length;
			if (!oldest || one->active < oldest->active)
				oldest = one;
		}
		if (bytes <= UNSENT_BYTES_MAX)
			return;
		hang_up(oldest);
	}
}

static void start_sending(struct fsd_observers *o, struct observer *one)
{
	if (!one->text) {
		hang_up(one);
		return;
	}
	limit_unsent(o);
	one->state = WRITING;
	send_more(one);
}

/* The oldest request in `queue` of the user who was served longest ago, or NULL. That user goes to the back. */
static struct observer *take_turn(struct fsd_observers *o, enum state queue)
{
	struct observer *next = NULL;

	for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++)
		if (one->state == queue &&
		    (!next || one->user_turn < next->user_turn ||
		     (one->user_turn == next->user_turn && one->active < next->active)))
			next = one;
	if (!next)
		return NULL;
	o->ticks++;
	for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++)
		if (one->state != FREE && one->user.uid == next->user.uid)
			one->user_turn = o->ticks;
	next->state = WORKING;
	return next;
}

static void *slow_main(void *arg)
{
	struct fsd_observers *o = arg;

	prctl(PR_SET_NAME, "fsd-observed");
	work(o->fs, o->slow);
	o->slow_cpu_ns = thread_cpu_ns();
	atomic_store(&o->slow_done, true);
	eventfd_write(o->wake_fd, 1);
	return NULL;
}

static void finish_slow(struct fsd_observers *o)
{
	pthread_join(o->slow_thread, NULL);
	atomic_store(&o->slow_done, false);
	o->slow_from_ns = rlog_clock_ns() + o->slow_cpu_ns * REST_FACTOR;
	start_sending(o, o->slow);
	o->slow = NULL;
}

static void serve_queues(struct fsd_observers *o)
{
	struct observer *quick = take_turn(o, QUEUED_QUICK);

	if (quick) {
		work(o->fs, quick);
		start_sending(o, quick);
	}
	if (o->slow && atomic_load(&o->slow_done))
		finish_slow(o);
	if (o->slow || rlog_clock_ns() < o->slow_from_ns)
		return;
	o->slow = take_turn(o, QUEUED_SLOW);
	if (o->slow && pthread_create(&o->slow_thread, NULL, slow_main, o)) {
		hang_up(o->slow);
		o->slow = NULL;
	}
}

/* ---- reading -------------------------------------------------------------------------------------- */

static void receive(struct fsd_observers *o, struct observer *one)
{
	const char *end;
	ssize_t n;

	if (!one->text)
		one->text = malloc(REQUEST_MAX);
	n = one->text ? recv(one->fd, one->text + one->length, REQUEST_MAX - one->length,
			     MSG_DONTWAIT)
		      : 0;
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (n <= 0) {
		hang_up(one);
		return;
	}
	one->length += (size_t)n;
	end = memchr(one->text, '\n', one->length);
	if (!end && one->length < REQUEST_MAX)
		return;
	if (end !=
	    one->text + one->length - 1) { /* too long, or a second request before the answer */
		hang_up(one);
		return;
	}
	one->request = json_loadb(one->text, one->length, 0, NULL);
	free(one->text);
	one->text = NULL;
	one->length = 0;
	one->active = ++o->ticks;
	one->state = is_slow(one->request) ? QUEUED_SLOW : QUEUED_QUICK;
}

/* ---- accepting ------------------------------------------------------------------------------------ */

static bool identify(int fd, struct fsd_user *user)
{
	struct ucred peer;
	socklen_t size = sizeof(peer);

	if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size))
		return false;
	*user = (struct fsd_user){.uid = peer.uid, .gid = peer.gid};
	size = 0;
	if (!getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, NULL, &size))
		return true;
	user->groups = errno == ERANGE ? malloc(size) : NULL;
	user->group_count = size / sizeof(gid_t);
	if (user->groups && !getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, user->groups, &size))
		return true;
	free(user->groups);
	return false;
}

static unsigned connections_of(const struct fsd_observers *o, uid_t uid)
{
	unsigned count = 0;

	for (const struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++)
		count += one->state != FREE && one->user.uid == uid;
	return count;
}

/* A free slot. If there is none, the user with the most connections loses the one that has been quiet for longest. */
static struct observer *make_room(struct fsd_observers *o)
{
	struct observer *victim = NULL;
	unsigned most = 0;

	for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++)
		if (one->state == FREE)
			return one;
	for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++) {
		const unsigned count = connections_of(o, one->user.uid);

		if (one->state != WORKING &&
		    (!victim || count > most || (count == most && one->active < victim->active))) {
			victim = one;
			most = count;
		}
	}
	hang_up(victim);
	return victim;
}

static void accept_next(struct fsd_observers *o)
{
	const int fd = accept4(o->fs->status_fd, NULL, NULL, SOCK_CLOEXEC);
	struct fsd_user user;

	if (fd < 0) {
		if (errno != EAGAIN && errno != EINTR && errno != ECONNABORTED)
			o->accept_from_ns = rlog_clock_ns() + SHORTAGE_NS;
		return;
	}
	if (!identify(fd, &user)) {
		close(fd);
		return;
	}
	/* It starts at the back, so that a user gains no turn by connecting again. */
	o->ticks++;
	*make_room(o) = (struct observer){.state = READING,
					  .fd = fd,
					  .user = user,
					  .user_turn = o->ticks,
					  .active = o->ticks};
}

/* ---- the loop ------------------------------------------------------------------------------------- */

static int ms_until(uint64_t at_ns, uint64_t now_ns)
{
	return at_ns > now_ns ? (int)((at_ns - now_ns) / RLOG_NS_PER_MS) + 1 : 0;
}

/* For poll(2): how long the loop has nothing to do unless a descriptor becomes ready. */
static int idle_ms(const struct fsd_observers *o, uint64_t now_ns)
{
	uint64_t next_ns = o->accept_from_ns > now_ns ? o->accept_from_ns : UINT64_MAX;

	for (const struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++) {
		if (one->state == QUEUED_QUICK)
			return 0;
		if (one->state == QUEUED_SLOW && !o->slow && o->slow_from_ns < next_ns)
			next_ns = o->slow_from_ns;
	}
	return next_ns == UINT64_MAX ? -1 : ms_until(next_ns, now_ns);
}

static void poll_once(struct fsd_observers *o)
{
	enum { WAKE, LISTENER, FIRST };
	const uint64_t now_ns = rlog_clock_ns();
	struct observer *polled[FIRST + OBSERVERS_MAX];
	struct pollfd fds[FIRST + OBSERVERS_MAX] = {
		[WAKE] = {.fd = o->wake_fd, .events = POLLIN},
		[LISTENER] = {.fd = now_ns >= o->accept_from_ns ? o->fs->status_fd : -1,
			      .events = POLLIN},
	};
	unsigned count = FIRST;
	eventfd_t wakes;

	for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++) {
		if (one->state == FREE || one->state == WORKING)
			continue;
		polled[count] = one;
		fds[count] = (struct pollfd){.fd = one->fd};
		if (one->state == READING || one->state == WRITING)
			fds[count].events = one->state == READING ? POLLIN : POLLOUT;
		count++;
	}
	if (poll(fds, count, idle_ms(o, now_ns)) <= 0)
		return;
	if (fds[WAKE].revents)
		eventfd_read(o->wake_fd, &wakes);
	for (unsigned i = FIRST; i < count; i++) {
		if (!fds[i].revents)
			continue;
		if (polled[i]->state == READING)
			receive(o, polled[i]);
		else if (polled[i]->state == WRITING)
			send_more(polled[i]);
		else
			hang_up(polled[i]); /* it left the queue */
	}
	if (fds[LISTENER].revents)
		accept_next(o);
}

static void *observers_main(void *arg)
{
	struct fsd_observers *o = arg;
	uint64_t rested_cpu_ns = 0;

	prctl(PR_SET_NAME, "fsd-observers");
	while (!atomic_load(&o->stop)) {
		uint64_t rest_ns;

		poll_once(o);
		serve_queues(o);
		rest_ns = (thread_cpu_ns() - rested_cpu_ns) * REST_FACTOR;
		if (rest_ns < REST_MIN_NS)
			continue;
		rested_cpu_ns += rest_ns / REST_FACTOR;
		nanosleep(&(struct timespec){.tv_sec = (time_t)(rest_ns / RLOG_NS_PER_S),
					     .tv_nsec = (long)(rest_ns % RLOG_NS_PER_S)},
			  NULL);
	}
	if (o->slow)
		finish_slow(o);
	return NULL;
}

struct fsd_observers *fsd_observers_start(struct fsd *fs)
{
	struct fsd_observers *o;
	int error = ENOMEM;

	if (fs->status_fd < 0)
		return NULL;
	o = calloc(1, sizeof(*o));
	if (o) {
		o->fs = fs;
		o->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
		error = o->wake_fd < 0 ? errno
				       : pthread_create(&o->thread, NULL, observers_main, o);
	}
	if (!error)
		return o;
	fsd_log('W',
		"cannot serve the status socket, so only root can query this node error=\"%s\"",
		strerror(error));
	if (o && o->wake_fd >= 0)
		close(o->wake_fd);
	free(o);
	fsd_status_socket_close(fs);
	return NULL;
}

void fsd_observers_stop(struct fsd_observers *o)
{
	if (!o)
		return;
	atomic_store(&o->stop, true);
	eventfd_write(o->wake_fd, 1);
	pthread_join(o->thread, NULL);
	fsd_status_socket_close(o->fs);
	for (struct observer *one = o->all; one < o->all + OBSERVERS_MAX; one++)
		if (one->state != FREE)
			hang_up(one);
	close(o->wake_fd);
	free(o);
}
