/* One thread polls all connections and answers the quick requests. Any other request may wait for a peer or for the lock
 * of a database, and gets a worker thread.
 *
 *   FREE -> READING -> QUEUED -> WORKING -> WRITING -> READING or FREE
 *
 * A connection in any state but WORKING can be closed.
 */
#include "daemon/server.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include "base/json.h"
#include "base/log.h"

#define CONNECTIONS_MAX 128	     /* of any service */
#define REQUEST_MAX 32768	     /* holds the longest path, with every byte escaped */
#define UNSENT_BYTES_MAX (16u << 20) /* of all answers but the latest */
#define REST_FACTOR 9		     /* rest per unit of CPU time */
#define REST_MIN_NS (2 * RLOG_NS_PER_MS)
#define SHORTAGE_NS (100 * RLOG_NS_PER_MS) /* between attempts to accept without descriptors */
#define SHORTAGE_LINE_NS (60 * RLOG_NS_PER_S)

enum state { FREE, READING, QUEUED, WORKING, WRITING };

/* The polling thread owns it, except while it is WORKING and not yet `is_answered`. */
struct connection {
	struct fsd_server *server;
	enum state state;
	struct fsd_caller caller;
	uint64_t user_turn; /* when its user was last served; by `ticks`, like the next */
	uint64_t active;    /* when it connected, or last completed a request */
	char *text;	    /* READING: the request so far, or NULL; WRITING: the answer */
	size_t length, sent;
	json_t *request; /* QUEUED, WORKING */
	bool is_quick;
	bool is_kept; /* its worker also answers the further requests; constant while WORKING */
	pthread_t worker;
	uint64_t worker_cpu_ns;
	_Atomic bool is_answered;
};

/* The polling thread owns what is neither constant nor atomic. */
struct fsd_server {
	struct fsd *fs;
	const struct fsd_service *service;
	pthread_t thread;
	int listen_fd, wake_fd, reserve_fd;
	_Atomic bool must_stop;
	unsigned workers;
	uint64_t work_from_ns, accept_from_ns, log_from_ns; /* by rlog_clock_ns(): not before */
	uint64_t ticks;
	struct connection all[];
};

#define EACH_CONNECTION(c, s) \
	for (struct connection *c = (s)->all; c < (s)->all + (s)->service->connections_max; c++)

static void keep_reserve(struct fsd_server *s)
{
	if (s->reserve_fd < 0)
		s->reserve_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
}

static void hang_up(struct connection *c)
{
	assert(c->state != FREE && c->state != WORKING);
	if (c->server->service->hung_up)
		c->server->service->hung_up(&c->caller);
	close(c->caller.fd);
	keep_reserve(c->server);
	free(c->text);
	free(c->caller.user.groups);
	json_decref(c->request);
	*c = (struct connection){.state = FREE};
}

/* ---- answering ------------------------------------------------------------------------------------ */

/* Answers the connection's request, and leaves the answer in `c->text`, which is NULL when out of memory. */
static void work(struct connection *c)
{
	const struct fsd_service *service = c->server->service;
	json_t *answer = service->answer(c->server->fs, c->request, &c->caller);

	assert(!c->text && !c->sent);
	if (c->is_kept)
		json_object_set_new(answer, "kept", json_true());
	c->text = json_dumps(answer, JSON_COMPACT);
	json_decref(answer);
	json_decref(c->request);
	c->request = NULL;
	c->length = c->text ? strlen(c->text) : 0;
	if (c->text && service->keeps_connections)
		c->text[c->length++] = '\n';
}

static void send_more(struct connection *c)
{
	const ssize_t n = send(c->caller.fd, c->text + c->sent, c->length - c->sent,
			       MSG_NOSIGNAL | MSG_DONTWAIT);

	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (n >= 0 && (c->sent += (size_t)n) < c->length)
		return;
	if (n < 0 || !c->server->service->keeps_connections) {
		hang_up(c);
		return;
	}
	free(c->text);
	c->text = NULL;
	c->length = c->sent = 0;
	c->state = READING;
}

/* Drops the clients that have left their answers unread for longest. */
static void limit_unsent(struct fsd_server *s, const struct connection *latest)
{
	for (;;) {
		struct connection *oldest = NULL;
		size_t bytes = 0;

		EACH_CONNECTION(c, s) {
			if (c->state != WRITING || c == latest)
				continue;
			bytes += c->length;
			if (!oldest || c->active < oldest->active)
				oldest = c;
		}
		if (bytes <= UNSENT_BYTES_MAX)
			return;
		hang_up(oldest);
	}
}

static void start_sending(struct connection *c)
{
	assert(c->state == WORKING);
	c->state = WRITING;
	if (!c->text) {
		hang_up(c);
		return;
	}
	if (c->server->service->is_rationed)
		limit_unsent(c->server, c);
	send_more(c);
}

/* Takes the oldest queued request of that kind from the user who was served longest ago, who goes to the back. Or NULL. */
static struct connection *take_turn(struct fsd_server *s, bool is_quick)
{
	struct connection *next = NULL;

	EACH_CONNECTION(c, s)
		if (c->state == QUEUED && c->is_quick == is_quick &&
		    (!next || c->user_turn < next->user_turn ||
		     (c->user_turn == next->user_turn && c->active < next->active)))
			next = c;
	if (!next)
		return NULL;
	s->ticks++;
	EACH_CONNECTION(c, s)
		if (c->state != FREE && c->caller.user.uid == next->caller.user.uid)
			c->user_turn = s->ticks;
	next->state = WORKING;
	return next;
}

/* Sends the answer, and waits for the next request. False: the connection has ended. [its worker] */
static bool await_request(struct connection *c)
{
	const bool is_sent = c->text && send(c->caller.fd, c->text, c->length, MSG_NOSIGNAL) ==
						(ssize_t)c->length;
	char line[REQUEST_MAX];
	size_t length = 0;

	free(c->text);
	c->text = NULL;
	while (is_sent && length < sizeof(line)) {
		const ssize_t n = TEMP_FAILURE_RETRY(
			recv(c->caller.fd, line + length, sizeof(line) - length, 0));

		if (n <= 0)
			break;
		length += (size_t)n;
		if (line[length - 1] == '\n') {
			c->request = json_loadb(line, length, 0, NULL);
			return true;
		}
	}
	return false;
}

/* May the connection keep its worker? It cannot be evicted then, so it must leave workers and the reserve to others. */
static bool may_keep(const struct connection *c)
{
	const struct fsd_server *s = c->server;

	return fsd_flag_at(c->request, "keep_connection") && !s->service->keeps_connections &&
	       s->reserve_fd >= 0 && s->workers < s->service->workers_max / 4;
}

static void *worker_main(void *arg)
{
	struct connection *c = arg;

	prctl(PR_SET_NAME, c->server->service->worker_name);
	do
		work(c);
	while (c->is_kept && await_request(c));
	c->worker_cpu_ns = rlog_clock_read_ns(CLOCK_THREAD_CPUTIME_ID);
	atomic_store(&c->is_answered, true);
	eventfd_write(c->server->wake_fd, 1);
	return NULL;
}

static void start_worker(struct connection *c)
{
	static struct fsd_log_limit limit;

	atomic_store(&c->is_answered, false);
	c->is_kept = may_keep(c);
	if (!pthread_create(&c->worker, NULL, worker_main, c)) {
		c->server->workers++;
		return;
	}
	fsd_log_limited(&limit, 'W',
			"cannot start a thread to answer a command; raise the limit (ulimit -u)");
	c->state = QUEUED;
	hang_up(c);
}

static void join_worker(struct connection *c)
{
	struct fsd_server *s = c->server;

	assert(s->workers > 0 && !c->is_quick);
	pthread_join(c->worker, NULL);
	s->workers--;
	if (s->service->is_rationed)
		s->work_from_ns = rlog_clock_ns() + c->worker_cpu_ns * REST_FACTOR;
	start_sending(c);
}

static void serve_queues(struct fsd_server *s)
{
	struct connection *next = take_turn(s, true);

	if (next) {
		work(next);
		start_sending(next);
	}
	EACH_CONNECTION(c, s)
		if (c->state == WORKING && atomic_load(&c->is_answered))
			join_worker(c);
	while (s->workers < s->service->workers_max && rlog_clock_ns() >= s->work_from_ns &&
	       (next = take_turn(s, false)))
		start_worker(next);
}

/* ---- reading -------------------------------------------------------------------------------------- */

static void receive(struct connection *c)
{
	const struct fsd_service *service = c->server->service;
	const char *end;
	ssize_t n = 0;

	assert(c->length < REQUEST_MAX);
	if (!c->text)
		c->text = malloc(REQUEST_MAX);
	if (c->text)
		n = recv(c->caller.fd, c->text + c->length, REQUEST_MAX - c->length, MSG_DONTWAIT);
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (n <= 0) {
		hang_up(c);
		return;
	}
	c->length += (size_t)n;
	end = memchr(c->text, '\n', c->length);
	if (!end && c->length < REQUEST_MAX)
		return;
	/* It is too long, or a second request has come before the answer. */
	if (!end || (service->keeps_connections && end != c->text + c->length - 1)) {
		hang_up(c);
		return;
	}
	c->request = json_loadb(c->text, c->length, 0, NULL);
	free(c->text);
	c->text = NULL;
	c->length = 0;
	c->active = ++c->server->ticks;
	c->is_quick = service->is_quick && service->is_quick(c->request);
	c->state = QUEUED;
}

/* ---- accepting ------------------------------------------------------------------------------------ */

static bool identify(struct fsd_caller *caller)
{
	struct fsd_user *user = &caller->user;
	const int fd = caller->fd;
	struct ucred peer;
	socklen_t size = sizeof(peer);

	if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size))
		return false;
	*user = (struct fsd_user){.uid = peer.uid, .gid = peer.gid};
	caller->pid = peer.pid;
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

static unsigned connections_of(struct fsd_server *s, uid_t uid)
{
	unsigned count = 0;

	EACH_CONNECTION(c, s)
		count += c->state != FREE && c->caller.user.uid == uid;
	return count;
}

/* Closes the longest quiet connection of the user who has the most. Returns its slot, or NULL. */
static struct connection *evict(struct fsd_server *s)
{
	struct connection *victim = NULL;
	unsigned most = 0;

	EACH_CONNECTION(c, s) {
		if (c->state == FREE || c->state == WORKING)
			continue;
		const unsigned count = connections_of(s, c->caller.user.uid);

		if (!victim || count > most || (count == most && c->active < victim->active)) {
			victim = c;
			most = count;
		}
	}
	if (victim)
		hang_up(victim);
	return victim;
}

/* Accepts a connection, or returns -1. Without descriptors it uses the reserve, or that of a quiet connection. */
static int accept_connection(struct fsd_server *s)
{
	int fd = accept4(s->listen_fd, NULL, NULL, SOCK_CLOEXEC);
	uint64_t now_ns;

	if (fd < 0 && (errno == EMFILE || errno == ENFILE)) {
		if (s->reserve_fd < 0)
			evict(s);
		if (s->reserve_fd >= 0)
			close(s->reserve_fd);
		s->reserve_fd = -1;
		fd = accept4(s->listen_fd, NULL, NULL, SOCK_CLOEXEC);
	}
	if (fd >= 0 || errno == EAGAIN || errno == EINTR || errno == ECONNABORTED)
		return fd;
	/* poll() would say again at once that a client waits. */
	now_ns = rlog_clock_ns();
	s->accept_from_ns = now_ns + SHORTAGE_NS;
	if (now_ns >= s->log_from_ns) {
		s->log_from_ns = now_ns + SHORTAGE_LINE_NS;
		fsd_log('W',
			"cannot accept a command error=\"%s\": raise the limit on descriptors (ulimit -n)",
			strerror(errno));
	}
	return -1;
}

static void accept_next(struct fsd_server *s)
{
	struct fsd_caller caller = {.fd = accept_connection(s),
				    .stays_connected = s->service->keeps_connections};
	struct connection *slot = NULL;

	if (caller.fd < 0)
		return;
	EACH_CONNECTION(c, s)
		if (!slot && c->state == FREE)
			slot = c;
	if (!slot)
		slot = evict(s);
	if (!slot || !identify(&caller)) {
		close(caller.fd);
		return;
	}
	/* It starts at the back, so that a user gains no turn by connecting again. */
	s->ticks++;
	*slot = (struct connection){.server = s,
				    .state = READING,
				    .caller = caller,
				    .user_turn = s->ticks,
				    .active = s->ticks};
}

/* ---- the loop ------------------------------------------------------------------------------------- */

/* For poll(2): how long the loop has nothing to do unless a descriptor becomes ready. */
static int idle_ms(struct fsd_server *s, uint64_t now_ns)
{
	uint64_t next_ns = s->accept_from_ns > now_ns ? s->accept_from_ns : UINT64_MAX;

	EACH_CONNECTION(c, s) {
		if (c->state == QUEUED && c->is_quick)
			return 0;
		if (c->state == QUEUED && s->workers < s->service->workers_max &&
		    s->work_from_ns < next_ns)
			next_ns = s->work_from_ns;
	}
	if (next_ns == UINT64_MAX)
		return -1;
	return next_ns > now_ns ? (int)((next_ns - now_ns) / RLOG_NS_PER_MS) + 1 : 0;
}

static void poll_once(struct fsd_server *s)
{
	enum { WAKE, LISTENER, FIRST };
	const uint64_t now_ns = rlog_clock_ns();
	const bool accepts =
		now_ns >= s->accept_from_ns && s->workers < s->service->connections_max;
	struct connection *polled[FIRST + CONNECTIONS_MAX];
	struct pollfd fds[FIRST + CONNECTIONS_MAX] = {
		[WAKE] = {.fd = s->wake_fd, .events = POLLIN},
		[LISTENER] = {.fd = accepts ? s->listen_fd : -1, .events = POLLIN},
	};
	unsigned count = FIRST;
	eventfd_t wakes;

	EACH_CONNECTION(c, s) {
		if (c->state == FREE || c->state == WORKING)
			continue;
		polled[count] = c;
		fds[count] = (struct pollfd){.fd = c->caller.fd};
		if (c->state != QUEUED)
			fds[count].events = c->state == READING ? POLLIN : POLLOUT;
		count++;
	}
	if (poll(fds, count, idle_ms(s, now_ns)) <= 0)
		return;
	if (fds[WAKE].revents)
		eventfd_read(s->wake_fd, &wakes);
	for (unsigned i = FIRST; i < count; i++) {
		if (!fds[i].revents)
			continue;
		if (polled[i]->state == READING)
			receive(polled[i]);
		else if (polled[i]->state == WRITING)
			send_more(polled[i]);
		else
			hang_up(polled[i]); /* it left the queue */
	}
	if (fds[LISTENER].revents)
		accept_next(s);
}

static void *server_main(void *arg)
{
	struct fsd_server *s = arg;
	uint64_t rested_cpu_ns = 0;

	prctl(PR_SET_NAME, s->service->thread_name);
	while (!atomic_load(&s->must_stop)) {
		uint64_t rest_ns;

		poll_once(s);
		serve_queues(s);
		rest_ns =
			(rlog_clock_read_ns(CLOCK_THREAD_CPUTIME_ID) - rested_cpu_ns) * REST_FACTOR;
		if (!s->service->is_rationed || rest_ns < REST_MIN_NS)
			continue;
		rested_cpu_ns += rest_ns / REST_FACTOR;
		nanosleep(&(struct timespec){.tv_sec = (time_t)(rest_ns / RLOG_NS_PER_S),
					     .tv_nsec = (long)(rest_ns % RLOG_NS_PER_S)},
			  NULL);
	}
	EACH_CONNECTION(c, s) {
		if (c->is_kept)
			shutdown(c->caller.fd, SHUT_RDWR);
		if (c->state == WORKING)
			join_worker(c);
		if (c->state != FREE)
			hang_up(c);
	}
	assert(!s->workers);
	return NULL;
}

static void free_server(struct fsd_server *s)
{
	if (s->reserve_fd >= 0)
		close(s->reserve_fd);
	if (s->wake_fd >= 0)
		close(s->wake_fd);
	free(s);
}

struct fsd_server *fsd_server_start(struct fsd *fs, const struct fsd_service *service,
				    int listen_fd)
{
	struct fsd_server *s = calloc(1, sizeof(*s) + service->connections_max * sizeof(s->all[0]));
	int error;

	assert(service->workers_max <= service->connections_max &&
	       service->connections_max <= CONNECTIONS_MAX);
	if (!s)
		return NULL;
	*s = (struct fsd_server){.fs = fs,
				 .service = service,
				 .listen_fd = listen_fd,
				 .reserve_fd = -1};
	keep_reserve(s);
	s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	error = s->wake_fd < 0 ? errno : pthread_create(&s->thread, NULL, server_main, s);
	if (!error)
		return s;
	free_server(s);
	errno = error;
	return NULL;
}

void fsd_server_wake(struct fsd_server *s)
{
	eventfd_write(s->wake_fd, 1);
}

void fsd_server_stop(struct fsd_server *s)
{
	if (!s)
		return;
	atomic_store(&s->must_stop, true);
	eventfd_write(s->wake_fd, 1);
	pthread_join(s->thread, NULL);
	free_server(s);
}
