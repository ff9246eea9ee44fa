/* The kernel tells the daemon neither of a mapping nor of a dirty page, and writes nothing back at an unlock. So the daemon
 * finds the mappings in /proc, opens each file through the mount and calls fsync. The pages stay in the cache.
 *
 * Each step may wait for a request, and fsync waits for the delegation. So each call has a thread of its own,
 * unless no regular file is open with O_RDWR. A mapping that can be written needs such a handle, and keeps it open.
 *
 * During a rename the kernel holds the lock that fsync needs. So the daemon invalidates the file's pages instead, which makes the
 * kernel write the dirty ones back. That needs no /proc, and finds the mappings of every process.
 */
#include "core/mapped.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "array.h"
#include "base/log.h"
#include "base/open_files.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/pages.h"
#include "core/settle.h"
#include "guarded.h"
#include "mount/place.h"

#define HANDLES_MAX 1024 /* with more, a thread is faster than a look at each */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
static unsigned running GUARDED_BY(lock);
static bool is_stopped GUARDED_BY(lock);

struct job {
	struct fsd_pend *pend;
	int (*run)(const struct job *job); /* 0 or -errno */
	void (*next)(struct fsd_pend *pend, int result);
	pid_t process;	   /* whose mappings an unlock commits */
	uint64_t *numbers; /* owned: the files that a rename writes back */
	size_t count, room;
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

static bool may_have_dirty_pages(const struct fsd_pend *pend)
{
	struct fsd_open_handle handle;
	uint64_t number = 0;

	while (fsd_handles_next(pend->fs, &number, &handle))
		if (number > HANDLES_MAX ||
		    (handle.is_writable && handle.is_readable && is_regular(pend, handle.inode)))
			return true;
	return false;
}

/* Opens a regular file through the mount, and syncs it. 0 or -errno. */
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

struct commits {
	const struct job *job;
	uint64_t previous; /* the number of the last file */
	int rv;		   /* the first error */
};

/* Commits a mapped file, if it is a shared mapping in this mount and no commit has just covered it. */
static void commit_mapping(const struct fsd_open_file *file, void *arg)
{
	struct commits *c = arg;
	struct fsd_pend *pend = c->job->pend;
	int rv;

	if (file->rights[3] != 's' || file->major ||
	    file->device != fsd_place_device(pend->fs->place) ||
	    file->inode == pend->handle->inode->id || file->inode == c->previous)
		return;
	rv = commit_file(pend, file->inode);
	c->rv = c->rv ? c->rv : rv;
	c->previous = file->inode;
}

/* Commits the locked file, and each file that the process has mapped shared. 0, or the first error. A process that has ended,
 * or is hidden from the daemon, has no mappings. */
static int commit_all(const struct job *job)
{
	struct commits c = {.job = job, .rv = commit_file(job->pend, job->pend->handle->inode->id)};
	const int rv = fsd_process_files(job->process, FSD_MAPPINGS, commit_mapping, &c);

	return c.rv ? c.rv : rv;
}

static void *job_main(void *arg)
{
	struct job *job = arg;

	prctl(PR_SET_NAME, "fsd-mapped");
	job->next(job->pend, job->run(job));
	free(job->numbers);
	free(job);
	pthread_mutex_lock(&lock);
	assert(running > 0);
	running--;
	pthread_cond_signal(&ended);
	pthread_mutex_unlock(&lock);
	return NULL;
}

/* Runs a copy of the job in a thread. Calls its `next` in any case. */
static void start(const struct job *like)
{
	struct job *job = malloc(sizeof(*job));
	pthread_t thread;
	int rv = -ENOMEM;

	if (job) {
		*job = *like;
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
	free(like->numbers);
	like->next(like->pend, rv);
}

void fsd_mapped_commit(struct fsd_pend *pend, pid_t process,
		       void (*next)(struct fsd_pend *pend, int result))
{
	if (may_have_dirty_pages(pend))
		start(&(struct job){.pend = pend,
				    .run = commit_all,
				    .next = next,
				    .process = process});
	else
		next(pend, 0);
}

/* ---- before a rename ----------------------------------------------------------------------------- */

/* Adds the file if it may have a writable mapping. 0 or -ENOMEM. */
static int add_file(struct job *job, struct fsd_inode *inode)
{
	if (!inode->opens[true] || !fsd_cache_has_pages(inode) ||
	    !wrep_file_is_ordinary(inode->file) || !fsd_handles_may_map(job->pend->fs, inode->id))
		return 0;
	if (rlog_array_reserve(&job->numbers, &job->room, job->count + 1, sizeof(*job->numbers)))
		return -ENOMEM;
	job->numbers[job->count++] = inode->id;
	return 0;
}

static int add_files_below(struct job *job, const char *directory)
{
	struct fsd *fs = job->pend->fs;
	const size_t len = strlen(directory);
	struct fsd_open_handle handle;
	uint64_t cursor = 0;
	int rv = 0;

	while (!rv && fsd_handles_next(fs, &cursor, &handle)) {
		struct fsd_inode *inode;
		const char *path;

		if (!handle.is_writable || !handle.is_readable ||
		    !(inode = fsd_inode_find(fs, handle.inode)))
			continue;
		path = wrep_file_name(inode->file);
		if (!strncmp(path, directory, len) && path[len] == '/')
			rv = add_file(job, inode);
		fsd_inode_unref(fs, inode);
	}
	return rv;
}

/* Adds the file or directory `name`. If that does not exist, the rename itself says so. Needs wrep_paths_hold(). */
static int add_name(struct job *job, uint64_t parent, const char *name)
{
	struct fsd *fs = job->pend->fs;
	char path[FSD_PATH_SIZE];
	struct fsd_inode *inode;
	struct wrep_file *file;
	struct wrep_dir *dir;
	int rv;

	if (fsd_path(fs, parent, name, path))
		return 0;
	if (!wrep_dir_lookup(fs->wrep, path, &dir)) {
		wrep_dir_unref(dir);
		return add_files_below(job, path);
	}
	if (wrep_lookup(fs->wrep, path, &file))
		return 0;
	inode = fsd_inode_find(fs, fsd_inode_number(fs, file));
	wrep_file_unref(file);
	if (!inode)
		return 0;
	rv = add_file(job, inode);
	fsd_inode_unref(fs, inode);
	return rv;
}

/* Notes that the rename has the file's lock. The applier, which the write-back may await, must not wait for it (settle.h). */
static void note_locked(struct fsd *fs, uint64_t parent, const char *name)
{
	char path[FSD_PATH_SIZE];

	if (!fsd_path(fs, parent, name, path))
		fsd_settle_heard_path(fs, path);
}

/* Logs lost stores. True once for each loss, so that a program which keeps the file open cannot block its rotation for good. */
static bool reports_lost_stores(struct fsd_inode *inode)
{
	const unsigned losses = inode->store_losses;

	if (atomic_exchange(&inode->reported_store_losses, losses) == losses)
		return false;
	fsd_log('W',
		"refused a rename: stores through a mapping were lost; write the file again name=%s",
		wrep_file_name(inode->file));
	return true;
}

/* Makes the kernel write back the job's files. 0, or the first error. */
static int write_back_all(const struct job *job)
{
	struct fsd *fs = job->pend->fs;
	int rv = 0;

	for (size_t i = 0; i < job->count && !rv; i++) {
		struct fsd_inode *inode;

		rv = fsd_pages_drop(fs, job->numbers[i], 0, 0);
		if (rv == -ENOENT) /* the kernel has no page of it */
			rv = 0;
		if (rv || !fsd_enter_as(fs, job->pend->req, false))
			return -EIO;
		inode = fsd_inode_find(fs, job->numbers[i]);
		if (inode && reports_lost_stores(inode))
			rv = -EIO;
		if (inode)
			fsd_inode_unref(fs, inode);
		fsd_leave(fs);
	}
	return rv;
}

void fsd_mapped_write_back(struct fsd_pend *rename, void (*next)(struct fsd_pend *pend, int result))
{
	struct job job = {.pend = rename, .run = write_back_all, .next = next};
	struct fsd *fs = rename->fs;
	int rv = 0;

	if (fsd_enter_as(fs, rename->req, false)) {
		wrep_paths_hold(fs->wrep);
		rv = add_name(&job, rename->parent, rename->name);
		if (!rv && (rename->flags & RENAME_EXCHANGE))
			rv = add_name(&job, rename->new_parent, rename->new_name);
		if (job.count) {
			note_locked(fs, rename->parent, rename->name);
			note_locked(fs, rename->new_parent, rename->new_name);
		}
		wrep_paths_let_go(fs->wrep);
		fsd_leave(fs);
	}
	if (job.count && !rv) {
		start(&job);
		return;
	}
	free(job.numbers);
	next(rename, rv);
}

void fsd_mapped_stop(void)
{
	pthread_mutex_lock(&lock);
	is_stopped = true;
	while (running)
		pthread_cond_wait(&ended, &lock);
	pthread_mutex_unlock(&lock);
}
