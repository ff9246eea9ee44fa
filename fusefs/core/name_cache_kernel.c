/* The name cache's calls to the kernel. name_cache.c decides which are due, and explains them.
 *
 * Workers make the calls that may wait for a directory's lock: they expire names, and look them up. The task drops attributes,
 * starts the workers, and lets the paths go on that have waited at a bar.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/inode.h"
#include "core/leased.h"
#include "core/name_cache_state.h"
#include "core/request.h"
#include "core/waiters.h"
#include "mount/clone.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "scope.h"

#define TASK_PERIOD_MS 50 /* while paths wait, or a directory lacks a worker */

/* These are open while there are workers, which may outlive the session. */
static int worker_device_fd GUARDED_BY(fsd_names.lock), worker_top_fd GUARDED_BY(fsd_names.lock);

void fsd_names_drop_attributes(fuse_ino_t number)
{
	struct fsd *fs = fsd_names.fs;

	if (fsd_clone_is_there(fs->clone))
		fsd_leased_drop(fs, number, FSD_ATTRIBUTES_ONLY);
}

/* ---- the workers -------------------------------------------------------------------------------- */

/* Expires the directory's first due name. An error means that the kernel does not know it, or that the mount has gone. */
static void expire_first(struct dir *dir) REQUIRES(fsd_names.lock)
{
	struct fsd_kept_name *name = dir->current = TAILQ_FIRST(&dir->due);
	const int device_fd = worker_device_fd;

	pthread_mutex_unlock(&fsd_names.lock);
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it does not follow TAILQ_REMOVE
	fsd_expire_name(device_fd, dir->number, name->text);
	pthread_mutex_lock(&fsd_names.lock);
	fsd_names_free(name);
}

static void look_up_first(struct dir *dir) REQUIRES(fsd_names.lock)
{
	struct fsd_kept_name *name = dir->current = TAILQ_FIRST(&dir->wanted);
	const int top_fd = worker_top_fd;
	char *path = name->path;
	struct statx unused;

	name->path = NULL;
	fsd_names_move(name, KEPT, false);
	pthread_mutex_unlock(&fsd_names.lock);
	statx(top_fd, path, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0, &unused);
	free(path);
	pthread_mutex_lock(&fsd_names.lock);
	dir->has_granted = false;
}

static void close_descriptors(void) REQUIRES(fsd_names.lock)
{
	if (worker_device_fd >= 0)
		close(worker_device_fd);
	if (worker_top_fd >= 0)
		close(worker_top_fd);
}

static void *worker_main(void *arg)
{
	_Atomic pid_t *place = arg;
	struct dir *dir;

	prctl(PR_SET_NAME, "fsd-kept");
	pthread_mutex_lock(&fsd_names.lock);
	*place = gettid();
	while ((dir = TAILQ_FIRST(&fsd_names.ready))) {
		TAILQ_REMOVE(&fsd_names.ready, dir, ready);
		dir->is_ready = false;
		dir->worker = *place;
		while (!TAILQ_EMPTY(&dir->due) || !TAILQ_EMPTY(&dir->wanted)) {
			if (TAILQ_EMPTY(&dir->due))
				look_up_first(dir);
			else
				expire_first(dir);
			dir->current = NULL;
		}
		dir->worker = 0;
		fsd_names_free_if_unused(dir);
	}
	*place = 0;
	if (--fsd_names.worker_count == 0)
		close_descriptors();
	pthread_mutex_unlock(&fsd_names.lock);
	return NULL;
}

/* Starts a worker. False: there is no place, descriptor or thread for it. */
static bool worker_start(struct fsd *fs) REQUIRES(fsd_names.lock)
{
	_Atomic pid_t *place = fsd_names.workers;
	pthread_t thread;

	if (fsd_names.worker_count == WORKERS_MAX)
		return false;
	while (*place)
		place++;
	if (!fsd_names.worker_count) {
		worker_top_fd = fsd_clone_dir(fs->clone);
		worker_device_fd = fcntl(fsd_session_device(fs->session), F_DUPFD_CLOEXEC, 0);
	}
	if (worker_top_fd < 0 || worker_device_fd < 0 ||
	    fsd_waiter_create(&thread, worker_main, place)) {
		if (!fsd_names.worker_count)
			close_descriptors();
		return false;
	}
	pthread_detach(thread);
	*place = -1;
	fsd_names.worker_count++;
	return true;
}

bool fsd_name_cache_is_own(fuse_req_t req)
{
	const pid_t tid = fsd_names.worker_count ? fuse_req_ctx(req)->pid : 0;

	for (unsigned i = 0; tid && i < WORKERS_MAX; i++)
		if (fsd_names.workers[i] == tid)
			return true;
	return false;
}

/* ---- paths that wait at a bar -------------------------------------------------------------------- */

bool fsd_name_cache_is_barred(fuse_ino_t directory)
{
	const struct dir *dir;

	if (!fsd_names.bars)
		return false;
	LOCK_SCOPE(fsd_names.lock);
	dir = fsd_names_find_dir(directory);
	return dir && (dir->bars > 0 || dir->paused_for);
}

struct fsd_bar fsd_name_cache_bar(fuse_ino_t directory)
{
	LOCK_SCOPE(fsd_names.lock);
	const struct dir *dir = fsd_names_find_dir(directory);

	return dir && dir->bars ? (struct fsd_bar){dir->bar_number, dir->has_given_up}
				: (struct fsd_bar){0};
}

unsigned fsd_name_cache_hold_ms(const struct fsd *fs)
{
	return fs->names_timeout_ms / 8;
}

bool fsd_name_cache_holds(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	bool holds, breaks;
	struct dir *dir;

	pthread_mutex_lock(&fsd_names.lock);
	dir = fsd_names_find_dir(pend->ino);
	holds = dir && dir->bars > 0 && !dir->has_given_up && !fsd_names.is_stopped;
	breaks = dir && dir->bars > 0 && !holds;
	if (holds && STAILQ_EMPTY(&dir->held)) {
		dir->held_since_ms = rlog_clock_ms();
		TAILQ_INSERT_TAIL(&fsd_names.holding, dir, holding);
		fsd_task_schedule(&fsd_names.task, TASK_PERIOD_MS);
	}
	if (holds)
		STAILQ_INSERT_TAIL(&dir->held, pend, queued);
	pthread_mutex_unlock(&fsd_names.lock);
	if (breaks && fsd_enter_as(fs, pend->req, false)) {
		wrep_watch_break(fs->wrep);
		fsd_leave(fs);
	}
	if (!holds)
		fsd_pend_unref(pend);
	return holds;
}

/* A request that no longer has to wait, or NULL. */
static struct fsd_pend *take_released(void) REQUIRES(fsd_names.lock)
{
	const unsigned limit_ms = fsd_name_cache_hold_ms(fsd_names.fs);
	struct fsd_pend *pend;
	struct dir *dir;

	TAILQ_FOREACH(dir, &fsd_names.holding, holding) {
		dir->has_given_up |=
			dir->bars > 0 && rlog_clock_ms() - dir->held_since_ms >= limit_ms;
		if (!dir->bars || dir->has_given_up || fsd_names.is_stopped)
			break;
	}
	if (!dir)
		return NULL;
	pend = STAILQ_FIRST(&dir->held);
	STAILQ_REMOVE_HEAD(&dir->held, queued);
	if (STAILQ_EMPTY(&dir->held))
		TAILQ_REMOVE(&fsd_names.holding, dir, holding);
	fsd_names_free_if_unused(dir);
	return pend;
}

static void resume_released(struct fsd *fs) REQUIRES(fsd_names.lock)
{
	struct fsd_pend *pend;

	while ((pend = take_released())) {
		pthread_mutex_unlock(&fsd_names.lock);
		if (!fsd_errands_push(fs->caught_up, pend))
			fsd_request_run(fsd_pend_ref(pend), pend->kind);
		fsd_pend_unref(pend);
		pthread_mutex_lock(&fsd_names.lock);
	}
}

/* ---- the task ----------------------------------------------------------------------------------- */

/* Starts a worker for each directory that has names to expire or look up, because any other worker may be waiting for a
 * lock. */
static void start_workers(struct fsd *fs) REQUIRES(fsd_names.lock)
{
	struct dir *dir = TAILQ_FIRST(&fsd_names.ready);

	for (unsigned i = 0; i < WORKERS_MAX && dir; i++)
		if (fsd_names.workers[i] < 0) /* it has yet to take one */
			dir = TAILQ_NEXT(dir, ready);
	while (dir && worker_start(fs))
		dir = TAILQ_NEXT(dir, ready);
}

static void drop_unlocked(struct fsd *fs, struct slot *slot, fuse_ino_t number, uint64_t from)
	REQUIRES(fsd_names.lock)
{
	slot->outdated++;
	pthread_mutex_unlock(&fsd_names.lock);
	fsd_leased_drop(fs, number, from);
	pthread_mutex_lock(&fsd_names.lock);
	slot->outdated--;
}

static void drop_outdated(struct fsd *fs) REQUIRES(fsd_names.lock)
{
	struct fsd_kept_name *name;
	struct dir *dir;

	while ((name = TAILQ_FIRST(&fsd_names.outdated_names))) {
		fsd_names_move(name, DUE, name->is_awaited);
		if (name->inode && name->inode->file)
			drop_unlocked(fs, slot_of(name->dir->id), name->inode->id,
				      FSD_ATTRIBUTES_ONLY);
	}
	while ((dir = TAILQ_FIRST(&fsd_names.outdated))) {
		const fuse_ino_t number = dir->number;
		struct slot *slot = slot_of(dir->id);

		TAILQ_REMOVE(&fsd_names.outdated, dir, outdated);
		dir->is_outdated = false;
		slot->outdated--;
		fsd_names_free_if_unused(dir);
		drop_unlocked(fs, slot, number, 0);
	}
}

static int run_task(void *arg)
{
	struct fsd *fs = arg;
	const bool is_inside = fsd_enter_as(fs, NULL, true);
	bool is_idle;

	pthread_mutex_lock(&fsd_names.lock);
	if (is_inside) {
		drop_outdated(fs);
		start_workers(fs);
	}
	resume_released(fs);
	is_idle = TAILQ_EMPTY(&fsd_names.holding) && (TAILQ_EMPTY(&fsd_names.ready) || !is_inside);
	pthread_mutex_unlock(&fsd_names.lock);
	if (is_inside) {
		wrep_watches_review(fs->wrep);
		fsd_leave(fs);
	}
	return is_idle ? FSD_TASK_IDLE : TASK_PERIOD_MS;
}

void fsd_name_cache_init(struct fsd *fs, const struct fuse_conn_info *conn)
{
	if (!fs->keeps_names || !(conn->capable & FSD_CAP_EXPIRE_ONLY))
		return;
	fsd_task_start(&fsd_names.task, FSD_ON_WORKER, run_task, fs, FSD_TASK_IDLE);
	fsd_inodes_report(fs, fsd_names_forget_inode);
	fsd_names.fs = fs;
}

void fsd_name_cache_stop(struct fsd *fs)
{
	if (!fsd_names.fs)
		return;
	fsd_task_stop(&fsd_names.task);
	pthread_mutex_lock(&fsd_names.lock);
	fsd_names.is_stopped = true;
	resume_released(fs);
	pthread_mutex_unlock(&fsd_names.lock);
}
