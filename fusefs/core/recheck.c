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
#include "guarded.h"
#include "mount/clone.h"
#include "scope.h"

struct recheck {
	LIST_ENTRY(recheck) link;
	fuse_ino_t parent;
	_Atomic pid_t tid; /* until it has had its ESTALE; else -1 */
	int top_fd;
	char path[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static LIST_HEAD(, recheck) running GUARDED_BY(lock);

static void finish(struct recheck *r)
{
	pthread_mutex_lock(&lock);
	LIST_REMOVE(r, link);
	pthread_mutex_unlock(&lock);
	if (r->top_fd >= 0)
		close(r->top_fd);
	free(r);
}

/* It may outlive the session. */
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

bool fsd_recheck_begin(struct fsd *fs, fuse_ino_t parent, const char *path)
{
	const size_t size = strlen(path) + 1;
	struct recheck *r = malloc(sizeof *r + size);
	pthread_t thread;

	if (!r)
		return false;
	*r = (struct recheck){.parent = parent, .tid = -1, .top_fd = fsd_clone_dir(fs->clone)};
	memcpy(r->path, path, size);
	pthread_mutex_lock(&lock);
	LIST_INSERT_HEAD(&running, r, link);
	pthread_mutex_unlock(&lock);
	if (r->top_fd < 0 || pthread_create(&thread, NULL, recheck_main, r)) {
		finish(r);
		return false;
	}
	pthread_detach(thread);
	return true;
}

bool fsd_recheck_is_running(fuse_ino_t parent)
{
	const struct recheck *r;
	LOCK_SCOPE(lock);

	LIST_FOREACH(r, &running, link)
		if (r->parent == parent)
			return true;
	return false;
}

bool fsd_recheck_refuses(fuse_req_t req)
{
	struct recheck *r;
	LOCK_SCOPE(lock);

	LIST_FOREACH(r, &running, link)
		if (r->tid == fuse_req_ctx(req)->pid) {
			r->tid = -1;
			return true;
		}
	return false;
}
