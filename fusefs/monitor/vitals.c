/* Stuck requests: a watchdog task ages the requests in flight (core/admission.h) once a second, and vitals.c judges.
 * The task takes no lock of walrepl, so it survives a deadlock there. It counts its own ticks rather than the
 * clock's: time in which the whole process was stopped, or got no CPU, does not make a request older.
 *
 * Failed opens: an application's error is only a suspicion, since the application may have caused it. The daemon
 * confirms it by opening the same file through the mount, and retries until that works. So the node becomes ready
 * again even if a load balancer has taken all applications away.
 */
#include "monitor/vitals.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/log.h"
#include "base/task.h"
#include "core/admission.h"
#include "core/catch_up.h"
#include "guarded.h"
#include "monitor/internal.h"
#include "mount/clone.h"

/* ---- stuck requests ----------------------------------------------------------------------------- */

/* A handler never waits, so its age alone decides. A pending request may wait for a majority, or for a large
 * transaction. It is stuck when nothing happens that could end its wait, or when it has outlived every timeout.
 */

unsigned fsd_stall_seconds(const struct fsd_stall *s)
{
	const bool forgotten = s->pending_s >= FSD_STUCK_SECONDS && s->idle_s >= FSD_STUCK_SECONDS;
	const bool overdue =
		s->serves && s->pending_s >= s->commit_timeout_s + FSD_STUCK_BUSY_SECONDS;

	if (s->handler_s >= FSD_STUCK_SECONDS)
		return s->handler_s;
	return forgotten || overdue ? s->pending_s : 0;
}

/* ---- the watchdog ------------------------------------------------------------------------------- */

#define RETRY_LOOKS 3 /* between two attempts to open a file that could not be opened */
#define DATABASE_FDS 8
#define TICK_MS 1000

struct fsd_vitals {
	const struct fsd_monitor *m;
	struct fsd_disk *disk;
	struct fsd_task task;
	pthread_mutex_t lock; /* a leaf */
	struct fsd_trouble trouble GUARDED_BY(lock);

	/* Written by fsd_vitals_look(), read by the watchdog: see struct fsd_stall. */
	_Atomic unsigned idle_s;
	_Atomic bool serves;

	/* Private to fsd_vitals_look(). */
	uint64_t progress;
	unsigned looks;
};

struct fsd_vitals *fsd_vitals_new(const struct fsd_monitor *m)
{
	struct fsd_vitals *v = calloc(1, sizeof(*v));

	if (!v)
		return NULL;
	v->disk = fsd_disk_new();
	if (!v->disk) {
		free(v);
		return NULL;
	}
	v->m = m;
	pthread_mutex_init(&v->lock, NULL);
	return v;
}

bool fsd_monitor_trouble(const struct fsd_monitor *m, struct fsd_trouble *out)
{
	struct fsd_vitals *v = m->vitals;

	pthread_mutex_lock(&v->lock);
	*out = v->trouble;
	pthread_mutex_unlock(&v->lock);
	out->disk_hung_seconds = fsd_disk_hung_seconds(v->disk);
	return out->stuck_seconds || out->disk_hung_seconds || out->open_error;
}

struct fsd_space fsd_monitor_space(const struct fsd_monitor *m)
{
	return fsd_disk_space(m->vitals->disk);
}

/* ---- databases that cannot be opened ------------------------------------------------------------- */

/* Opens the file as an application would, while holding as many descriptors as its side files would need. Returns 0 or a positive errno. */
static int try_open(struct fsd *fs, const char *name)
{
	int held[DATABASE_FDS], count = 0, error = EMFILE;

	/* The mount exists, so only the lack of a descriptor makes this fail. */
	while (count < DATABASE_FDS && (held[count] = fsd_clone_dir(fs->clone)) >= 0)
		count++;
	if (count == DATABASE_FDS && !wrep_descriptor_is_spare(fs->wrep, held[count - 1])) {
		const int fd =
			openat(held[0], name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

		error = fd < 0 ? errno : 0;
		if (fd >= 0)
			close(fd);
	}
	while (count > 0)
		close(held[--count]);
	return error;
}

static void tell_of_opens(struct fsd_events *events, const char *name, int error)
{
	const struct fsd_event event = {.kind = error ? "opens-fail" : "opens-work",
					.database = name};

	if (error) {
		fsd_log('E',
			"this node is not ready: a database cannot be opened name=%s error=\"%s\"",
			name, strerror(error));
		fsd_events_add(events, &event, "%s cannot be opened on this node: %s", name,
			       strerror(error));
	} else {
		fsd_log('I', "databases can be opened again");
		fsd_events_add(events, &event, "databases can be opened again");
	}
}

static void look_at_opens(struct fsd_vitals *v)
{
	struct fsd_trouble known;
	char suspect[sizeof(known.name)];
	const bool suspected = fsd_opens_take_failure(v->m->fs, suspect);
	const char *name;
	int error;

	fsd_monitor_trouble(v->m, &known);
	if (known.open_error ? ++v->looks % RETRY_LOOKS != 0 : !suspected)
		return;
	name = known.open_error ? known.name : suspect;
	error = try_open(v->m->fs, name);
	if (!fsd_opens_is_node_fault(error))
		error = 0;
	pthread_mutex_lock(&v->lock);
	v->trouble.open_error = error;
	strcpy(v->trouble.name, name);
	pthread_mutex_unlock(&v->lock);
	if (!error != !known.open_error)
		tell_of_opens(v->m->events, name, error);
}

void fsd_vitals_look(struct fsd_vitals *v, const struct rlog_status *status,
		     const struct wrep_health *health)
{
	const uint64_t progress = wrep_progress(v->m->fs->wrep);
	const bool serves = health->state == WREP_SERVING && !status->removed;
	const bool waits = !serves || !status->view.leader_id || health->disk_full ||
			   status->last_index > status->commit_index;

	/* A request for a large file waits for as long as the disk needs to store it. */
	atomic_store(&v->serves,
		     serves && !wrep_stores_large_file(v->m->fs->wrep, FSD_STUCK_SECONDS * 1000));
	atomic_store(&v->idle_s,
		     waits || progress != v->progress ? 0 : atomic_load(&v->idle_s) + 1);
	v->progress = progress;
	if (serves && !*v->m->unmounted)
		look_at_opens(v);
}

/* ---- stuck requests ------------------------------------------------------------------------------ */

static void tell_of_requests(struct fsd_events *events, unsigned seconds)
{
	const struct fsd_event event = {.kind = seconds ? "requests-stuck" : "requests-answered"};

	/* The event comes first: the log may be on the disk that hangs. */
	if (seconds) {
		fsd_events_add(events, &event, "a request has had no answer for %u s", seconds);
		fsd_log('E',
			"this node is not ready: a request is stuck; check the disk of the data "
			"directory, and if it works, kill the daemon and mount again seconds=%u",
			seconds);
	} else {
		fsd_events_add(events, &event, "requests are answered again");
		fsd_log('I', "requests are answered again");
	}
}

static int tick(void *arg)
{
	struct fsd_vitals *v = arg;
	const struct fsd_stall stall = {
		.handler_s = fsd_inflight_tick(FSD_STAGE_HANDLER),
		.pending_s = fsd_inflight_tick(FSD_STAGE_PENDING),
		.idle_s = atomic_load(&v->idle_s),
		.commit_timeout_s = v->m->fs->commit_timeout_ms / 1000,
		.serves = atomic_load(&v->serves),
	};
	const unsigned seconds = fsd_stall_seconds(&stall);
	unsigned before;

	pthread_mutex_lock(&v->lock);
	before = v->trouble.stuck_seconds;
	v->trouble.stuck_seconds = seconds;
	pthread_mutex_unlock(&v->lock);
	if (!seconds != !before)
		tell_of_requests(v->m->events, seconds);
	return TICK_MS;
}

void fsd_vitals_start(struct fsd_vitals *v)
{
	/* On a worker, because a log line may wait for the disk that hangs. */
	fsd_task_start(&v->task, FSD_ON_WORKER, tick, v, TICK_MS);
	fsd_disk_start(v->disk, v->m->fs->wrep, v->m->state_fd);
}

void fsd_vitals_stop(struct fsd_vitals *v)
{
	fsd_disk_stop(v->disk);
	fsd_task_stop(&v->task);
}
