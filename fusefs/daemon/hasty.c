/* In the good case nobody has a database open, or this node may write, and the task has nothing to do.
 *
 * SQLite's busy handler waits between two attempts, at first a millisecond or two, later up to a tenth of a second: in
 * LISTEN_MS it makes some ten, later two. A loop without one makes hundreds; or, when it hardly ever runs on a very busy
 * machine, more than a busy handler would. Then it is listened to for longer.
 */
#include "daemon/hasty.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "core/handle.h"
#include "guarded.h"
#include "mount/locktrace.h"
#include "mount/place.h"
#include "node/log.h"
#include "node/process.h"
#include "node/task.h"

#define PAUSE_MS 10000
#define LISTEN_MS 200
#define READ_EVERY_US 5000
#define MANY 150	      /* attempts in that time */
#define PATIENT 20	      /* no busy handler makes more in that time, */
#define LISTEN_LONGER_MS 2000 /* nor MANY in that */
#define QUIET 3 /* so many times it is not heard any more until it is not named any more */

struct attempts {
	pid_t pid;
	unsigned count;
};

/* A program that is known. */
struct writer {
	pid_t pid; /* 0: none */
	unsigned quiet;
};

struct fsd_hasty {
	struct fsd *fs;
	struct fsd_locktrace *trace;
	struct attempts heard[FSD_HASTY_MAX]; /* the task's own */
	struct fsd_task task;
	_Atomic bool stop;
	pthread_mutex_t lock;
	struct writer writers[FSD_HASTY_MAX] GUARDED_BY(lock);
};

struct fsd_hasty *fsd_hasty_new(struct fsd *fs)
{
	struct fsd_hasty *h = calloc(1, sizeof(*h));

	if (!h)
		return NULL;
	h->fs = fs;
	h->trace = fsd_locktrace_new();
	pthread_mutex_init(&h->lock, NULL);
	if (h->trace)
		return h;
	free(h);
	return NULL;
}

size_t fsd_hasty_writers(struct fsd_hasty *h, pid_t pids[FSD_HASTY_MAX])
{
	size_t count = 0;

	pthread_mutex_lock(&h->lock);
	for (size_t i = 0; i < FSD_HASTY_MAX; i++)
		if (h->writers[i].pid)
			pids[count++] = h->writers[i].pid;
	pthread_mutex_unlock(&h->lock);
	return count;
}

static void hear(void *ctx, const struct wrep_lock_call *call)
{
	struct fsd_hasty *h = ctx;

	/* (The daemon itself may: walrepl/apply/pause.c.) */
	if (!call || call->type != F_WRLCK || call->result != -EAGAIN || !call->pid ||
	    call->pid == getpid())
		return;
	for (size_t i = 0; i < FSD_HASTY_MAX; i++) {
		if (h->heard[i].pid && h->heard[i].pid != call->pid)
			continue;
		h->heard[i].pid = call->pid;
		h->heard[i].count++;
		return;
	}
}

/* Has somebody made so many attempts that it is no busy handler, and too few to be sure? */
static bool is_in_doubt(const struct fsd_hasty *h)
{
	for (size_t i = 0; i < FSD_HASTY_MAX; i++)
		if (h->heard[i].count > PATIENT && h->heard[i].count < MANY)
			return true;
	return false;
}

/* Attempts to lock that byte of whatever file. 0 or -errno. */
static int listen_to(struct fsd_hasty *h, uint64_t byte)
{
	const uint64_t since_ns = rlog_clock_ns();
	const uint64_t until_ns = since_ns + LISTEN_MS * RLOG_NS_PER_MS;
	const uint64_t last_ns = since_ns + LISTEN_LONGER_MS * RLOG_NS_PER_MS;
	int rv = fsd_locktrace_on(h->trace, fsd_place_device(h->fs->place), byte, hear, h);

	if (rv)
		return rv;
	while (rlog_clock_ns() < (is_in_doubt(h) ? last_ns : until_ns) && !h->stop) {
		usleep(READ_EVERY_US);
		fsd_locktrace_read(h->trace);
	}
	fsd_locktrace_off(h->trace);
	return 0;
}

/* Was it heard this time? */
static bool is_heard(const struct fsd_hasty *h, pid_t pid)
{
	for (size_t i = 0; i < FSD_HASTY_MAX; i++)
		if (h->heard[i].pid == pid && h->heard[i].count >= MANY)
			return true;
	return false;
}

/* Take it up, unless it is known or there is no room. */
static bool is_new(struct fsd_hasty *h, pid_t pid)
{
	struct writer *room = NULL;
	bool known = false;

	pthread_mutex_lock(&h->lock);
	for (size_t i = 0; i < FSD_HASTY_MAX; i++) {
		known |= h->writers[i].pid == pid;
		if (!h->writers[i].pid)
			room = &h->writers[i];
	}
	if (!known && room)
		*room = (struct writer){.pid = pid};
	pthread_mutex_unlock(&h->lock);
	return !known && room;
}

/* A line for each that is new. */
static void note(struct fsd_hasty *h)
{
	char name[32];

	pthread_mutex_lock(&h->lock);
	for (size_t i = 0; i < FSD_HASTY_MAX; i++) {
		struct writer *w = &h->writers[i];

		w->quiet = is_heard(h, w->pid) ? 0 : w->quiet + 1;
		if (w->quiet == QUIET || kill(w->pid, 0))
			*w = (struct writer){0};
	}
	pthread_mutex_unlock(&h->lock);
	for (size_t i = 0; i < FSD_HASTY_MAX; i++) {
		pid_t pid = h->heard[i].pid;

		if (h->heard[i].count < MANY || !is_new(h, pid))
			continue;
		fsd_process_name(pid, name, sizeof(name));
		fsd_log('W',
			"a program tries to write without a pause on this node, which may not "
			"write now: give it a busy timeout, and see 'dqlitefs status' process=\"%d "
			"(%s)\"",
			pid, name);
	}
}

static int sample(void *arg)
{
	struct fsd_hasty *h = arg;
	int rv = 0;

	memset(h->heard, 0, sizeof(h->heard));
	if (!wrep_may_write(h->fs->wrep) && fsd_app_opens(h->fs)) {
		rv = listen_to(h, WREP_WRITER_BYTE);
		if (!rv)
			rv = listen_to(h, WREP_WAL_WRITER_BYTE);
	}
	note(h);
	/* Whoever needs lock calls for a commit says what to do about it (walrepl/txn/exclusive.c). */
	if (rv)
		fsd_log('I',
			"the kernel does not report file locks error=\"%s\": programs that try to "
			"write here without a pause are not noticed",
			strerror(-rv));
	return rv ? FSD_TASK_IDLE : PAUSE_MS;
}

void fsd_hasty_start(struct fsd_hasty *h)
{
	if (!h->fs->cluster_locks) /* the kernel then keeps no locks to trace */
		fsd_task_start(&h->task, FSD_ON_WORKER, sample, h, PAUSE_MS);
}

void fsd_hasty_stop(struct fsd_hasty *h)
{
	h->stop = true;
	fsd_task_stop(&h->task);
}
