/* See recheck.h. */
#include "core/recheck.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/name_cache.h"
#include "core/waiters.h"
#include "guarded.h"
#include "mount/clone.h"
#include "scope.h"

struct recheck {
	LIST_ENTRY(recheck) link;
	fuse_ino_t parent;
	uint64_t arrived_ms; /* of the request that it serves */
	_Atomic pid_t tid;   /* -1: not known yet */
	bool was_refused;
	int top_fd;
	char path[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* before the name cache's */
static LIST_HEAD(, recheck) running GUARDED_BY(lock);
static _Atomic unsigned running_count;
_Atomic uint64_t fsd_rechecks;

static bool has_worked(const struct recheck *r)
{
	const char *slash = strrchr(r->path, '/');

	return fsd_name_cache_rechecked(r->parent, slash ? slash + 1 : r->path, r->tid);
}

static void finish(struct recheck *r)
{
	pthread_mutex_lock(&lock);
	LIST_REMOVE(r, link);
	running_count--;
	pthread_mutex_unlock(&lock);
	if (r->top_fd >= 0)
		close(r->top_fd);
	free(r);
}

/* The thread of a recheck: calls statx(2) on the path, which makes the kernel look its names up. It may outlive the session. */
static void *recheck_main(void *arg)
{
	struct recheck *r = arg;
	struct statx unused;

	prctl(PR_SET_NAME, "fsd-kept");
	r->tid = gettid();
	statx(r->top_fd, r->path, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_FORCE_SYNC,
	      STATX_MODE, &unused);
	finish(r);
	return NULL;
}

static bool is_running(const struct fsd_pend *pend, const char *path)
{
	const struct recheck *r;
	LOCK_SCOPE(lock);

	LIST_FOREACH(r, &running, link)
		if (r->arrived_ms == pend->request.arrived_ms && !strcmp(r->path, path))
			return true;
	return false;
}

void fsd_recheck_begin(const struct fsd_pend *pend, fuse_ino_t parent, const char *path)
{
	const size_t size = strlen(path) + 1;
	struct recheck *r = is_running(pend, path) ? NULL : malloc(sizeof *r + size);
	pthread_t thread;

	if (!r)
		return;
	*r = (struct recheck){.parent = parent,
			      .arrived_ms = pend->request.arrived_ms,
			      .tid = -1,
			      .top_fd = fsd_clone_dir(pend->fs->clone)};
	memcpy(r->path, path, size);
	pthread_mutex_lock(&lock);
	LIST_INSERT_HEAD(&running, r, link);
	running_count++;
	pthread_mutex_unlock(&lock);
	if (r->top_fd < 0 || fsd_waiter_create(&thread, recheck_main, r))
		finish(r);
	else
		pthread_detach(thread);
}

static struct recheck *recheck_of(fuse_req_t req) REQUIRES(lock)
{
	struct recheck *r;

	LIST_FOREACH(r, &running, link)
		if (r->tid == fuse_req_ctx(req)->pid)
			break;
	return r;
}

bool fsd_recheck_is_own(fuse_req_t req)
{
	if (!running_count)
		return false;
	LOCK_SCOPE(lock);
	return recheck_of(req);
}

static int advance(fuse_req_t req)
{
	LOCK_SCOPE(lock);
	struct recheck *r = recheck_of(req);

	if (r && has_worked(r))
		return -ECANCELED;
	if (!r || r->was_refused)
		return 0;
	r->was_refused = true;
	return -ESTALE;
}

int fsd_recheck_getattr(struct fsd *fs, fuse_req_t req)
{
	const int rv = running_count ? advance(req) : 0;

	if (rv == -ECANCELED && fsd_enter_as(fs, req, false)) {
		fsd_rechecks++;
		wrep_waits_look(fs->wrep);
		fsd_leave(fs);
	}
	return rv;
}
