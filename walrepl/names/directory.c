/* Directories are made, removed, and get other attributes: what an application asks for, the committed entry, and what
 * the applier does then. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "apply/applier.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/announce.h"
#include "db/directory.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "local/tree.h"
#include "names/names.h"
#include "names/namesake.h"
#include "record/entry.h"
#include "snapshot/restore.h"
#include "state/state.h"
#include "state/version.h"
#include "txn/proposal.h"
#include "txn/unchanged.h"

/* ---- what applications ask for ------------------------------------------------------------------ */

int wrep_mkdir(struct wrep *w, const char *path, const struct wrep_new_file *as, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_MKDIR,
			       .mode = as->mode & 07777,
			       .uid = as->uid,
			       .gid = as->gid};
	int rc = wrep_name_admits_directory(w, path);

	if (rc)
		return rc;
	if (!wrep_writers_may_go_on(w))
		return -EROFS;
	strcpy(e.name, path);
	rc = wrep_assume_target(w, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, O_EXCL, op);
}

int wrep_rmdir(struct wrep *w, const char *path, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_RMDIR};
	struct wrep_dir *d;
	int rc;

	if (wrep_dir_lookup(w, path, &d)) /* a file may have been exchanged for it */
		return wrep_name_has_changed(w, path, NULL) ? -ENOTDIR : -ENOENT;
	e.db_id = d->id;
	wrep_dir_unref(d);
	if (wrep_locals_are_in(w, path))
		return -ENOTEMPTY;
	if (!wrep_writers_may_go_on(w))
		return -EROFS;
	rc = wrep_assume_source(w, path, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, 0, op);
}

int wrep_dir_setattr(struct wrep_dir *d, const struct wrep_attr *attr, struct wrep_op *op)
{
	struct stat st;

	if (wrep_dir_is_gone(d))
		return -ESTALE;
	if (!wrep_writers_may_go_on(d->w))
		return wrep_dir_stat(d, &st) ? -EROFS : wrep_refuse_unless_unchanged(d->w, attr, &st);
	return wrep_set_unless_unchanged(NULL, d, attr, op);
}

/* ---- on the disk -------------------------------------------------------------------------------- */

struct dir_work {
	struct wrep_work work; /* first */
	struct wrep_dir *dir;  /* a reference */
	uint64_t logged;       /* that the disk is full */
};

static void retire(struct wrep_work *work)
{
	struct wrep_dir *d = ((struct dir_work *)work)->dir;

	pthread_mutex_lock(&d->w->lock);
	d->retired = true;
	pthread_mutex_unlock(&d->w->lock);
}

static void release(struct wrep_work *work)
{
	wrep_dir_unref(((struct dir_work *)work)->dir);
}

/* Makes and shows it. 0 or -errno. */
static int place(struct wrep_dir *d, const struct wrep_entry *e, uint64_t index)
{
	/* With an entry from before format level 8, a database beside it may be using the name. */
	const bool takes_name = e->precondition.has_long_names;
	int rc;

	if (takes_name)
		wrep_namesake_arrives(d->w, e->name, index);
	rc = wrep_dir_ensure(d->w, d->path, e);
	if (!rc) /* it was there before a fetch */
		rc = wrep_locals_return(d->w, d->id, d->path);
	if (!rc)
		wrep_dir_show(d, index);
	if (takes_name)
		wrep_namesakes_remove(d->w, e->name);
	return rc;
}

static void run_mkdir(struct wrep *w, struct wrep_work *work)
{
	struct dir_work *change = (struct dir_work *)work;
	struct wrep_dir *d = change->dir;
	struct wrep_entry e;
	int rc = wrep_entry_decode(change->work.buf, &e);

	e.setattr.valid = WREP_ATTR_MODE | WREP_ATTR_UID | WREP_ATTR_GID;
	if (wrep_dir_is_retired(d)) {
		wrep_work_end(&change->work, -EIO);
		return;
	}
	if (!rc)
		rc = !work->op && wrep_room_delays_name(w) ? -ENOSPC : place(d, &e, work->index);
	if (wrep_is_shortage(rc)) {
		wrep_put_off_for_space(w, work, d->path, rc, &change->logged);
		return;
	}
	wrep_work_end(&change->work, rc ? rc : wrep_proposal_confirm_exclusive(w, work, d->path));
	if (rc == -EINVAL) /* the first message counts */
		wrep_attr_report(w, d->path, rc);
	if (rc)
		wrep_fatalf(w,
			    "cannot make a directory name=%s error=%s; repair the disk and mount "
			    "again",
			    d->path, strerror(-rc));
}

/* If entry `index` removes it for the second time, the local files at its path can be those of a later directory. */
static bool owns_locals(const struct wrep_dir *d, uint64_t index)
{
	uint64_t id;

	return !wrep_locals_may_be_below(d->w, d->path) ||
	       !wrep_restore_may_have_remade(d->w, d->path, index) ||
	       (!wrep_label_read(d->w, d->path, &id) && id == d->id);
}

static void run_rmdir(struct wrep *w, struct wrep_work *work)
{
	struct dir_work *change = (struct dir_work *)work;
	struct wrep_dir *d = change->dir;

	if (wrep_dir_is_retired(d)) {
		wrep_work_end(&change->work, -EIO);
		return;
	}
	wrep_dir_leaves(d);
	wrep_dir_hide(d, change->work.index);
	if (owns_locals(d, change->work.index))
		wrep_locals_end_in(w, d->path);
	unlinkat(w->config.shm_fd, d->path, AT_REMOVEDIR);
	if (unlinkat(w->config.data_fd, d->path, AT_REMOVEDIR) < 0 && errno != ENOENT)
		wrep_logf(w, 'W',
			  "a directory stays in the data directory: it contains foreign files "
			  "name=%s error=\"%s\"",
			  d->path, strerror(errno));
	if (!change->work.op)
		wrep_announce_name(w, d->path);
	wrep_work_end(&change->work, 0);
}

static void run_dirattr(struct wrep *w, struct wrep_work *work)
{
	struct dir_work *change = (struct dir_work *)work;
	struct wrep_dir *d = change->dir;
	struct wrep_entry e;
	int fd = -1, rc = wrep_entry_decode(change->work.buf, &e);

	if (!rc && wrep_dir_is_gone(d))
		rc = -ENOENT;
	if (!rc) {
		wrep_dirs_remake(w, d->path);
		fd = wrep_dir_open(w->config.data_fd, d->path);
		rc = fd < 0 ? fd : wrep_dir_apply_attributes(fd, &e);
		wrep_dir_remember(d);
	}
	if (fd >= 0)
		close(fd);
	if (wrep_is_shortage(rc)) {
		wrep_put_off_for_space(w, work, d->path, rc, &change->logged);
		return;
	}
	wrep_attr_report(w, d->path, rc);
	pthread_mutex_lock(&w->lock);
	d->changed = true;
	pthread_mutex_unlock(&w->lock);
	if (!change->work.op && !rc)
		wrep_announce_name(w, d->path);
	wrep_work_end(&change->work, rc);
}

static const struct wrep_work_ops mkdir_ops = {
	.name = "mkdir",
	.run = run_mkdir,
	.retire = retire,
	.release = release,
	.follows_log = true,
};

static const struct wrep_work_ops rmdir_ops = {
	.name = "rmdir",
	.run = run_rmdir,
	.retire = retire,
	.release = release,
	.follows_log = true,
};

static const struct wrep_work_ops dirattr_ops = {
	.name = "dirattr",
	.run = run_dirattr,
	.retire = retire,
	.release = release,
	.follows_log = true,
};

static struct dir_work *new_work(const struct wrep_work_ops *ops, struct wrep_dir *d,
				 uint64_t index)
{
	struct dir_work *work = wrep_work_make(sizeof *work, ops);

	work->dir = wrep_dir_ref(d);
	work->work.index = index;
	wrep_work_is_about(&work->work, WREP_LANE_NAMES);
	if (ops != &dirattr_ops)
		wrep_namesake_order(d->w, &work->work);
	return work;
}

/* Takes `req`. */
static void push(struct wrep *w, struct dir_work *work, struct rlog_buf *buf,
		 struct rlog_request *req)
{
	work->work.buf = rlog_buf_ref(buf);
	wrep_proposal_take_op(req, &work->work, NULL);
	wrep_queue_push(w->queue, &work->work);
}

/* ---- committed entries -------------------------------------------------------------------------- */

void wrep_mkdir_delivered(struct wrep *w, uint64_t index, const struct wrep_entry *e,
			  struct rlog_buf *buf, struct rlog_request *req)
{
	struct wrep_name_effect effect;
	struct dir_work *work;
	struct wrep_dir *d;
	int rc = wrep_state_change_names(w->state, index, e, &effect);

	if (!rc && effect.verdict != WREP_TAKES_EFFECT) {
		wrep_proposal_finish(req, effect.error);
		return;
	}
	d = rc ? NULL : wrep_dir_new(w, e->name, index);
	if (!d) {
		wrep_proposal_finish(req, -ENOMEM);
		wrep_fatalf(w, "out of memory while making a directory name=%s", e->name);
		return;
	}
	wrep_state_attach(w->state, index, d); /* with the reference */
	work = new_work(&mkdir_ops, d, index);
	push(w, work, buf, req);
}

void wrep_dir_delivered(struct wrep *w, uint64_t index, const struct wrep_entry *e,
			struct rlog_buf *buf, struct rlog_request *req)
{
	bool removes = e->type == WREP_ENTRY_RMDIR;
	struct wrep_name_effect effect;
	struct dir_work *work;

	wrep_state_change_names(w->state, index, e, &effect);
	if (effect.verdict != WREP_TAKES_EFFECT) {
		wrep_proposal_finish(req, effect.error);
		return;
	}
	work = new_work(removes ? &rmdir_ops : &dirattr_ops, effect.data, index);
	if (removes)
		wrep_dir_unref(effect.data); /* that of the state */
	push(w, work, buf, req);
}
