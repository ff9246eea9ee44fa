#include "ops/standin_task.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "mount/clone.h"
#include "ops/handle.h"
#include "ops/inode.h"
#include "ops/lookup.h"
#include "ops/pending.h"
#include "ops/standin_internal.h"

#define RESERVED_BYTE 0x40000001 /* SQLite's os.h */
#define LOOK_MS 20
#define CREATE_AGAIN_MS 500

/* Hold RESERVED. 0 or -errno. Another may have it: an application, of the database that this is by now. */
static int take_lock(struct fsd_standin *s)
{
	struct flock lock = {
		.l_type = F_WRLCK,
		.l_whence = SEEK_SET,
		.l_start = RESERVED_BYTE,
		.l_len = 1,
	};
	struct fsd_standins *all = s->fs->standins;
	int fd, rv = 0;

	atomic_store(&all->tid, gettid());
	fd = fsd_clone_open_file(s->fs->clone, s->inode->id, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	atomic_store(&all->tid, 0);
	if (fd < 0)
		return fd;
	if (fcntl(fd, F_OFD_SETLK, &lock) < 0)
		rv = -errno;
	pthread_mutex_lock(&all->lock);
	if (s->state == STANDIN_CREATED) {
		rv = 0;
	} else if (!rv) {
		s->lock_fd = fd;
		fd = -1;
	}
	pthread_mutex_unlock(&all->lock);
	if (fd >= 0)
		close(fd);
	return rv;
}

void fsd_standin_unlock(struct fsd_standin *s)
{
	struct fsd_standins *all = s->fs->standins;
	int fd;

	pthread_mutex_lock(&all->lock);
	fd = s->lock_fd;
	s->lock_fd = -1;
	pthread_mutex_unlock(&all->lock);
	if (fd >= 0)
		close(fd);
}

void fsd_standin_answer(struct fsd_pend *pend, int rv)
{
	struct fuse_file_info fi = {0};

	fsd_handle_describe(pend->handle, &fi);
	if (rv)
		fuse_reply_err(pend->req, -rv);
	if (rv || fsd_entry_reply(pend->fs, pend->req, pend->handle->inode, &fi))
		fsd_handle_close(pend->fs, pend->handle, NULL);
	fsd_pend_unref(pend);
}

/* Removed, or renamed: nobody will make a database of that name. */
static bool directory_is_gone(const struct fsd_standin *s)
{
	const char *slash = strrchr(s->path, '/');
	struct wrep_dir *dir;
	char *path;
	bool gone;

	if (!slash || !wrep_is_ready(s->fs->wrep))
		return false;
	path = strndup(s->path, (size_t)(slash - s->path));
	gone = path && wrep_dir_lookup(s->fs->wrep, path, &dir);
	if (path && !gone)
		wrep_dir_unref(dir);
	free(path);
	return gone;
}

/* Has something else the name, or the database itself, which appeared too early to be told of? */
static bool name_is_taken(struct fsd_standin *s)
{
	struct wrep *w = s->fs->wrep;
	struct wrep_file *file = NULL;
	struct wrep_dir *dir = NULL;
	bool taken;

	if (!wrep_lookup(w, s->path, &file)) {
		taken = atomic_load(&s->inode->file) != file;
		wrep_file_unref(file);
		return taken;
	}
	taken = !wrep_dir_lookup(w, s->path, &dir);
	wrep_dir_unref(dir);
	return taken || directory_is_gone(s);
}

static void submitted_done(struct wrep_op *op, int result)
{
	struct fsd_standin *s = (struct fsd_standin *)op;
	struct fsd_standins *all = s->fs->standins;

	if (!result) { /* an open, which nobody asked for */
		wrep_file_release(op->file, NULL, false);
		wrep_file_unref(op->file);
	}
	pthread_mutex_lock(&all->lock);
	s->submitted = false;
	fsd_task_schedule(&all->task, 0);
	pthread_mutex_unlock(&all->lock);
}

/* If this node may write, make the database. fsd_standins_appears() tells when it is there. */
static void submit(struct fsd_standin *s)
{
	const struct wrep_new_file as = {s->mode, s->uid, s->gid, O_RDWR | O_CREAT};
	struct fsd_standins *all = s->fs->standins;
	bool wanted;
	int rv;

	if (!wrep_may_write(s->fs->wrep) || rlog_clock_ms() < s->not_before_ms)
		return;
	pthread_mutex_lock(&all->lock);
	wanted = s->state == STANDIN_OPEN && !LIST_EMPTY(&s->opens) && !s->submitted;
	s->submitted |= wanted;
	pthread_mutex_unlock(&all->lock);
	if (!wanted)
		return;
	s->not_before_ms = rlog_clock_ms() + CREATE_AGAIN_MS;
	s->op = (struct wrep_op){.done = submitted_done};
	rv = wrep_create(s->fs->wrep, s->path, &as, false, &s->op);
	if (rv != WREP_PENDING)
		submitted_done(&s->op, rv);
}

static void look_at(struct fsd_standin *s)
{
	struct fsd_standins *all = s->fs->standins;
	const bool taken = s->state == STANDIN_OPEN && name_is_taken(s);
	struct held_pends held;
	struct fsd_pend *pend;
	bool locks;
	int rv;

	pthread_mutex_lock(&all->lock);
	if (taken && s->state == STANDIN_OPEN)
		s->state = STANDIN_TAKEN;
	held = s->held;
	SLIST_INIT(&s->held);
	locks = s->state == STANDIN_OPEN && !SLIST_EMPTY(&held) && s->lock_fd < 0;
	pthread_mutex_unlock(&all->lock);
	if (s->state == STANDIN_TAKEN)
		fsd_standin_unlock(s);
	rv = locks ? take_lock(s) : 0;
	while ((pend = SLIST_FIRST(&held))) {
		SLIST_REMOVE_HEAD(&held, held);
		fsd_standin_answer(pend, rv);
	}
	submit(s);
}

/* One that was created stays until the applier has taken its lock or let go of it. */
static bool has_ended(const struct fsd_standin *s)
{
	if (!SLIST_EMPTY(&s->held) || s->submitted)
		return false;
	return s->state == STANDIN_OPEN ? LIST_EMPTY(&s->opens) : s->lock_fd < 0;
}

/* Only this task takes one out of the list, and new ones come at its beginning. */
int fsd_standins_look(void *arg)
{
	struct fsd *fs = arg;
	struct fsd_standins *all = fs->standins;
	struct fsd_standin *s, *next;
	bool any_left;

	pthread_mutex_lock(&all->lock);
	for (s = SLIST_FIRST(&all->list); s; s = next) {
		pthread_mutex_unlock(&all->lock);
		look_at(s);
		pthread_mutex_lock(&all->lock);
		next = SLIST_NEXT(s, entry);
		if (!has_ended(s))
			continue;
		SLIST_REMOVE(&all->list, s, fsd_standin, entry);
		pthread_mutex_unlock(&all->lock);
		fsd_standin_unlock(s);
		fsd_inode_unref(fs, s->inode); /* it goes with its inode */
		pthread_mutex_lock(&all->lock);
	}
	any_left = !SLIST_EMPTY(&all->list);
	pthread_mutex_unlock(&all->lock);
	return any_left ? LOOK_MS : FSD_TASK_IDLE;
}
