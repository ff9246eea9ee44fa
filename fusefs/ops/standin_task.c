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

/* A CREATE that is on its way. */
struct submission {
	struct wrep_op op; /* first */
	struct fsd_standin *standin;
};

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
	struct submission *sub = (struct submission *)op;
	struct fsd_standin *s = sub->standin;
	struct fsd_standins *all = s->fs->standins;

	if (!result) { /* an open, which nobody asked for */
		wrep_file_release(op->file, NULL, false);
		wrep_file_unref(op->file);
	}
	free(sub);
	pthread_mutex_lock(&all->lock);
	s->submitted = false;
	fsd_task_schedule(&all->task, 0);
	pthread_mutex_unlock(&all->lock);
}

/* This node may write: make the database. fsd_standins_appears() tells when it is there. */
static void submit(struct fsd_standin *s)
{
	struct submission *sub = calloc(1, sizeof(*sub));
	int rv;

	s->not_before_ms = rlog_clock_ms() + CREATE_AGAIN_MS;
	if (!sub)
		return;
	sub->op.done = submitted_done;
	sub->standin = s;
	pthread_mutex_lock(&s->fs->standins->lock);
	s->submitted = true;
	pthread_mutex_unlock(&s->fs->standins->lock);
	rv = wrep_create(s->fs->wrep, s->path,
			 &(struct wrep_new_file){s->mode, s->uid, s->gid, O_RDWR | O_CREAT}, false,
			 &sub->op);
	if (rv != WREP_PENDING)
		submitted_done(&sub->op, rv);
}

/* True: it has ended. */
static bool look_at(struct fsd_standin *s)
{
	struct fsd_standins *all = s->fs->standins;
	struct held_pends held;
	struct fsd_pend *pend;
	bool open, ended, locked;
	int rv = 0;

	pthread_mutex_lock(&all->lock);
	held = s->held;
	SLIST_INIT(&s->held);
	open = s->state == STANDIN_OPEN;
	locked = s->lock_fd >= 0;
	pthread_mutex_unlock(&all->lock);

	if (open && name_is_taken(s)) {
		pthread_mutex_lock(&all->lock);
		if (s->state == STANDIN_OPEN)
			s->state = STANDIN_TAKEN;
		open = false;
		pthread_mutex_unlock(&all->lock);
		fsd_standin_unlock(s);
	}
	if (open && !SLIST_EMPTY(&held) && !locked)
		rv = take_lock(s);
	while ((pend = SLIST_FIRST(&held))) {
		SLIST_REMOVE_HEAD(&held, held);
		fsd_standin_answer(pend, rv);
	}
	if (open && wrep_may_write(s->fs->wrep) && rlog_clock_ms() >= s->not_before_ms) {
		bool wanted;

		pthread_mutex_lock(&all->lock);
		wanted = !LIST_EMPTY(&s->opens) && !s->submitted && s->state != STANDIN_CREATED;
		pthread_mutex_unlock(&all->lock);
		if (wanted)
			submit(s);
	}
	pthread_mutex_lock(&all->lock);
	/* (Until the applier has let go, it looks for it.) */
	ended = SLIST_EMPTY(&s->held) && !s->submitted &&
		(s->state == STANDIN_TAKEN ||
		 (s->state == STANDIN_CREATED ? s->lock_fd < 0 : LIST_EMPTY(&s->opens)));
	pthread_mutex_unlock(&all->lock);
	return ended;
}

/* Take it out of the list, unless somebody has opened it since it was looked at. False: he has. */
static bool remove_ended(struct fsd_standin *s)
{
	struct fsd_standins *all = s->fs->standins;
	bool ended;

	pthread_mutex_lock(&all->lock);
	ended = SLIST_EMPTY(&s->held) && (s->state != STANDIN_OPEN || LIST_EMPTY(&s->opens));
	if (ended)
		SLIST_REMOVE(&all->list, s, fsd_standin, entry);
	pthread_mutex_unlock(&all->lock);
	return ended;
}

/* Only this task takes one out of the list, and new ones come at its beginning. */
int fsd_standins_look(void *arg)
{
	struct fsd *fs = arg;
	struct fsd_standins *all = fs->standins;
	struct fsd_standin *s, *next;
	int delay_ms = FSD_TASK_IDLE;

	pthread_mutex_lock(&all->lock);
	s = SLIST_FIRST(&all->list);
	pthread_mutex_unlock(&all->lock);
	for (; s; s = next) {
		bool ended = look_at(s);

		pthread_mutex_lock(&all->lock);
		next = SLIST_NEXT(s, entry);
		pthread_mutex_unlock(&all->lock);
		if (ended && remove_ended(s)) {
			fsd_standin_unlock(s);
			fsd_inode_unref(fs, s->inode); /* it goes with its inode */
		} else {
			delay_ms = LOOK_MS;
		}
	}
	return delay_ms;
}
