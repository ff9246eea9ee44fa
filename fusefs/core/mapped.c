/* The kernel tells the daemon neither of a mapping nor of a dirty page, and writes nothing back at an unlock. So the daemon
 * finds the mappings in /proc, opens each file through the mount and calls fsync. The pages stay in the cache.
 *
 * Each step may wait for a request, and fsync waits for the delegation. So each call has a thread of its own,
 * unless no regular file is open with O_RDWR. A mapping that can be written needs such a handle, and keeps it open.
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
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "guarded.h"
#include "mount/place.h"

#define HANDLES_MAX 1024 /* with more, a thread is faster than a look at each */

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

void fsd_mapped_commit(struct fsd_pend *pend, pid_t process,
		       void (*next)(struct fsd_pend *pend, int result))
{
	struct job *job;
	pthread_t thread;
	int rv = -ENOMEM;

	if (!may_have_dirty_pages(pend)) {
		next(pend, 0);
		return;
	}
	job = malloc(sizeof(*job));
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
