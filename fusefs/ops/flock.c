/* flock(2), and the requests that a lock affects. walrepl decides every lock (flocks.h); the kernel keeps only those on
 * directories. A signal to the caller ends a request that waits. What a program has stored into shared mappings is
 * committed before its lock ends.
 */
#include "ops/ops.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/handle.h"
#include "core/hints.h"
#include "core/inode.h"
#include "core/request.h"
#include "flocks.h"
#include "guarded.h"
#include "mount/place.h"
#include "node/log.h"
#include "node/process.h"

/* ---- shared mappings ---------------------------------------------------------------------------- */

/* The kernel tells the daemon neither of a mapping nor of a dirty page, and writes nothing back at an unlock. So the daemon
 * finds the mappings in /proc, opens each file through the mount and calls fsync. The pages stay in the cache.
 *
 * Each step may wait for a request, and fsync waits for the delegation. So each call has a thread of its own.
 */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
static unsigned running GUARDED_BY(lock);
static bool is_stopped GUARDED_BY(lock);

struct job {
	struct fsd_pend *pend;
	pid_t process;
	void (*next)(struct fsd_pend *pend, int result);
};

static bool is_regular(const struct fsd_pend *pend, uint64_t number)
{
	struct fsd_inode *inode;
	bool is = false;

	if (!fsd_enter_as(pend->fs, pend->req, false))
		return true; /* the open will fail */
	inode = fsd_inode_find(pend->fs, number);
	if (inode) {
		is = inode->file && wrep_file_is_regular(inode->file);
		fsd_inode_unref(pend->fs, inode);
	}
	fsd_leave(pend->fs);
	return is;
}

/* 0 or -errno. */
static int commit_file(const struct fsd_pend *pend, uint64_t number)
{
	int fd, rv;

	if (!is_regular(pend, number))
		return 0;
	fd = fsd_open_internal(pend->fs, number);
	if (fd < 0)
		return fd == -ESTALE ? 0 : fd; /* nobody can read a file that is gone */
	rv = fsync(fd) ? -errno : 0;
	close(fd);
	return rv;
}

/* The number of the file of this mount that a line of /proc/PID/maps shows as mapped shared; else 0. The line begins:
 * addresses, "rw-s", offset, major:minor in hexadecimal, inode number. */
static uint64_t mapped_file(const struct fsd *fs, const char *line)
{
	const char *rights = strchr(line, ' ');
	const char *device = rights && strlen(rights) > 6 ? strchr(rights + 6, ' ') : NULL;
	char *end;

	if (!device || rights[4] != 's' || strtoul(device, &end, 16) || *end != ':' ||
	    strtoul(end + 1, &end, 16) != fsd_place_device(fs->place))
		return 0;
	return strtoull(end, NULL, 10);
}

/* 0, or the first error. */
static int commit_all(const struct job *job)
{
	const uint64_t locked = job->pend->handle->inode->id;
	int rv = commit_file(job->pend, locked);
	char path[64], *line = NULL;
	uint64_t previous = 0;
	size_t room = 0;
	FILE *maps;

	snprintf(path, sizeof(path), "/proc/%d/maps", job->process);
	maps = fopen(path, "re");
	if (!maps) /* the process has ended, or is hidden from the daemon */
		return rv || (errno != EMFILE && errno != ENFILE && errno != ENOMEM) ? rv : -errno;
	while (getline(&line, &room, maps) > 0) {
		const uint64_t number = mapped_file(job->pend->fs, line);

		if (number && number != locked && number != previous) {
			const int result = commit_file(job->pend, number);

			rv = rv ? rv : result;
			previous = number;
		}
	}
	free(line);
	fclose(maps);
	return rv;
}

static void *job_main(void *arg)
{
	struct job *job = arg;

	prctl(PR_SET_NAME, "fsd-mapped");
	job->next(job->pend, commit_all(job));
	free(job);
	pthread_mutex_lock(&lock);
	assert(running > 0);
	running--;
	pthread_cond_signal(&ended);
	pthread_mutex_unlock(&lock);
	return NULL;
}

/* Commits the dirty pages of the regular file of pend->handle, and of every regular file that `process` has mapped shared
 * (0: the process is not known). Then calls `next`, with 0 or -errno, on any thread. `pend` must stay alive until then.
 * [request threads; waits for nothing] */
static void mapped_commit(struct fsd_pend *pend, pid_t process,
			  void (*next)(struct fsd_pend *pend, int result))
{
	struct job *job = malloc(sizeof(*job));
	pthread_t thread;
	int rv = -ENOMEM;

	if (job) {
		*job = (struct job){pend, process, next};
		pthread_mutex_lock(&lock);
		rv = is_stopped ? -ENOTCONN : -pthread_create(&thread, NULL, job_main, job);
		running += !rv;
		pthread_mutex_unlock(&lock);
	}
	if (!rv) {
		pthread_detach(thread);
		return;
	}
	free(job);
	next(pend, rv);
}

void fsd_mapped_stop(void)
{
	pthread_mutex_lock(&lock);
	is_stopped = true;
	while (running)
		pthread_cond_wait(&ended, &lock);
	pthread_mutex_unlock(&lock);
}

/* ---- locking and unlocking ---------------------------------------------------------------------- */

#define SIGNAL_STAYS_MS 60
#define EARLY_INTERRUPTS 256

/* The requests of threads in another pid namespace, whose signals /proc does not show. The kernel's interrupts serve for
 * these alone: they do not tell whether a signal is fatal, and only the patched libfuse reports them. */
static struct {
	pthread_mutex_t lock; /* a leaf */
	LIST_HEAD(, fsd_pend) list GUARDED_BY(lock);
	/* A ring of the interrupts that found no request: one may overtake its request. */
	uint64_t early[EARLY_INTERRUPTS] GUARDED_BY(lock);
	unsigned early_count GUARDED_BY(lock);
} unseen = {.lock = PTHREAD_MUTEX_INITIALIZER};

void fsd_op_interrupt(void *fs, uint64_t unique)
{
	struct fsd_pend *pend;

	pthread_mutex_lock(&unseen.lock);
	LIST_FOREACH(pend, &unseen.list, flock.unseen)
		if (pend->flock.unique == unique)
			break;
	if (pend)
		pend->flock.is_interrupted = true;
	else
		unseen.early[unseen.early_count++ % EARLY_INTERRUPTS] = unique;
	pthread_mutex_unlock(&unseen.lock);
}

/* It listens for interrupts until attempt_done(). */
static void listen_for_interrupts(struct fsd_pend *pend)
{
	pthread_mutex_lock(&unseen.lock);
	LIST_INSERT_HEAD(&unseen.list, pend, flock.unseen);
	for (unsigned i = 0; i < EARLY_INTERRUPTS; i++)
		if (unseen.early[i] == pend->flock.unique)
			pend->flock.is_interrupted = true;
	pthread_mutex_unlock(&unseen.lock);
}

/* The kernel restarts a flock that gets EINTR, and the application sees errno 512 if its thread has no signal to handle
 * after all. A signal to a process goes to the main thread if that can take it. So it counts for another thread only when
 * it stays pending. The kernel's interrupt leaves no such doubt. */
static bool flock_has_signal(struct fsd_pend *pend)
{
	const uint64_t now_ms = rlog_clock_ms();

	if (pend->flock.is_interrupted)
		return true;
	if (!fsd_process_has_signal(pend->tid)) {
		pend->flock.signal_ms = 0;
		return false;
	}
	if (!pend->flock.signal_ms)
		pend->flock.signal_ms = now_ms;
	return fsd_process_of(pend->tid) == pend->tid ||
	       now_ms >= pend->flock.signal_ms + SIGNAL_STAYS_MS;
}

static void attempt_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	if (pend->flock.unique) {
		pthread_mutex_lock(&unseen.lock);
		LIST_REMOVE(pend, flock.unseen);
		pthread_mutex_unlock(&unseen.lock);
	}
	fsd_request_done(op, result);
}

static int start_flock(struct fsd_pend *pend)
{
	const struct fsd_inode *inode = pend->handle->inode;
	int rv;

	pend->request.waits_ms = WREP_WAITS_LONG; /* for the creation of a new file */
	if (pend->flock.unique)
		listen_for_interrupts(pend);
	fsd_pend_count(pend, false);
	pend->op.done = attempt_done;
	rv = wrep_flock(pend->fs->wrep, inode->id, inode->file, pend->flags, &pend->op);
	if (rv != WREP_PENDING)
		attempt_done(&pend->op, rv);
	return WREP_PENDING;
}

/* Programs must not take a lock that holds within one node for one that excludes the others. */
static void report_scope(const struct fsd_pend *pend, struct wrep_file *file, int result)
{
	static struct fsd_log_limit limit;
	static atomic_flag told = ATOMIC_FLAG_INIT;
	struct rlog_status status;

	if (result == -EROFS) {
		fsd_log_limited(
			&limit, 'W',
			"flock refused: the file is new, and this node cannot create it on the "
			"other nodes now; create it on a node that may write name=%s",
			wrep_file_name(file));
	} else if (!result && pend->handle->has_flock && wrep_file_kind(file) == WREP_DB &&
		   !wrep_flocks_span_nodes(pend->fs->wrep)) {
		rlog_status(wrep_log(pend->fs->wrep), &status);
		if (status.member_count > 1 && !atomic_flag_test_and_set(&told))
			fsd_log('W',
				"flock holds within this node only, because the cluster is below "
				"format level 6; see dqlitefs upgrade (logged once) name=%s",
				wrep_file_name(file));
	} else if (!result && !(pend->flags & LOCK_UN)) {
		if (fsd_hint_is_open(pend->fs, FSD_HINT_FLOCK) && wrep_file_is_database(file))
			fsd_hint_give(pend->fs, FSD_HINT_FLOCK, pend->tid, wrep_file_name(file));
		fsd_hint_if_lock_file(pend->fs, file, pend->tid);
	}
}

static void reply_flock(struct fsd_pend *pend, int result)
{
	struct fsd_handle *handle = pend->handle;
	struct wrep_file *file = handle->inode->file;

	if (pend->flags & LOCK_UN) {
		handle->has_flock = false;
	} else if (!result && file && wrep_file_is_ordinary(file)) {
		handle->flock_process = pend->tid ? fsd_process_of(pend->tid) : 0;
		handle->has_flock = true;
	}
	report_scope(pend, file, result);
	fuse_reply_err(pend->req, result == -EROFS ? ENOLCK : -result);
}

static void reply_uncommitted(struct fsd_pend *pend, int result)
{
	reply_flock(pend, -EIO);
}

static const struct fsd_request_kind flocks = {.start = start_flock,
					       .reply = reply_flock,
					       .has_signal = flock_has_signal};

/* If the mappings could not be committed, the lock ends with an error, as it does for other writes. */
static void resume_flock(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind fails = {.start = start_flock,
						      .reply = reply_uncommitted};

	if (result)
		pend->flags = LOCK_UN;
	fsd_request_run(pend, result ? &fails : &flocks);
}

/* May the handle have a lock whose end must commit what was stored under it? */
static bool guards_mappings(fuse_req_t req, const struct fsd_handle *handle)
{
	struct fsd *fs = fsd_of(req);
	bool guards;

	if (!handle->has_flock || !fsd_enter_as(fs, req, false))
		return false;
	guards = wrep_file_kind(handle->inode->file) == WREP_DB &&
		 wrep_flocks_span_nodes(fs->wrep) && !wrep_flock_is_lost(fs->wrep, &handle->wrep);
	fsd_leave(fs);
	return guards;
}

void fsd_op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int operation)
{
	/* /proc does not show the signals of a thread in another pid namespace. */
	const uint64_t unique = fuse_req_ctx(req)->pid ? 0 : fuse_req_unique(req);
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	const struct fsd_pend args = {.handle = handle, .flags = operation, .flock.unique = unique};
	struct fsd_pend *pend = fsd_pend_new(req, &args);

	if (!pend)
		fuse_reply_err(req, ENOMEM);
	else if (guards_mappings(req, handle))
		mapped_commit(pend, pend->tid, resume_flock);
	else
		fsd_request_run(pend, &flocks);
}

/* ---- other requests ------------------------------------------------------------------------------ */

/* True: the handle has lost its lock, and the request is answered. walrepl refuses writes by itself. */
static bool refuse_lost(fuse_req_t req, const struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	const struct fsd_handle *handle = fsd_handle_of(fs, fi);
	bool is_lost, is_database;

	if (handle->opener != FSD_BY_APPLICATION || !fsd_enter_as(fs, req, false))
		return false;
	is_lost = wrep_flock_is_lost(fs->wrep, &handle->wrep);
	is_database = is_lost && wrep_file_is_database(handle->inode->file);
	fsd_leave(fs);
	if (is_database)
		fsd_reply_read_err(req, -EIO);
	else if (is_lost)
		fuse_reply_err(req, EIO);
	return is_lost;
}

static void tell_walrepl(fuse_req_t req, const struct fuse_file_info *fi,
			 void (*tell)(struct wrep *w, const struct wrep_handle *handle))
{
	struct fsd *fs = fsd_of(req);
	const struct fsd_handle *handle = fsd_handle_of(fs, fi);

	if (handle->opener != FSD_BY_APPLICATION || !fsd_enter_to_write_as(fs, req, false))
		return;
	tell(fs->wrep, &handle->wrep);
	fsd_leave(fs);
}

void fsd_op_locked_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
			struct fuse_file_info *fi)
{
	if (!refuse_lost(req, fi))
		fsd_op_read(req, ino, size, off, fi);
}

void fsd_op_locked_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	if (!refuse_lost(req, fi))
		fsd_op_fsync(req, ino, datasync, fi);
}

void fsd_op_locked_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	tell_walrepl(req, fi, wrep_flock_closing);
	fsd_op_flush(req, ino, fi);
}

static void release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	tell_walrepl(req, fi, wrep_flock_release);
	fsd_op_release(req, ino, fi);
}

/* Nobody waits for a RELEASE. The next msync, fsync or close of a mapped file reports a failure. */
static void resume_release(struct fsd_pend *pend, int result)
{
	release(pend->req, pend->ino, &(struct fuse_file_info){.fh = pend->handle->number});
	fsd_pend_unref(pend);
}

void fsd_op_locked_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	struct fsd_pend *pend = NULL;

	if (guards_mappings(req, handle))
		pend = fsd_pend_new(req, &(struct fsd_pend){.ino = ino, .handle = handle});
	if (pend)
		mapped_commit(pend, handle->flock_process, resume_release);
	else
		release(req, ino, fi);
}
