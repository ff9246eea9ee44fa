/* See unchanged.h. */
#include "txn/unchanged.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <sys/stat.h>
#include "base/work.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/table.h"
#include "fresh/arrival.h"
#include "fresh/gate.h"
#include "fresh/stale.h"
#include "reads.h"
#include "record/entry.h"
#include "txn/proposal.h"

struct comparison {
	struct wrep_work work; /* first */
	struct rlog_sync sync;
	struct wrep *w;
	struct wrep_dir *dir; /* a reference; NULL: it is about work.db */
	struct wrep_attr attr;
};

/* Fills `st`. False while the attributes may differ from those of the last applied entry. */
static bool stat_settled(struct wrep_db *db, struct stat *st)
{
	const struct wrep_file *f;
	bool is_settled;

	pthread_mutex_lock(&db->lock);
	f = db->files[WREP_DB];
	is_settled =
		f && db->life == WREP_LIVE && !db->txn.kind && !db->pending && !wrep_db_lags(db) &&
		!db->local.lost && !(db->writing && db->writing->kept.is_due) &&
		!(f->fd >= 0 ? fstat(f->fd, st)
			     : fstatat(db->w->config.data_fd, f->name, st, AT_SYMLINK_NOFOLLOW));
	pthread_mutex_unlock(&db->lock);
	return is_settled;
}

static bool matches(const struct wrep_attr *attr, const struct stat *st)
{
	if (attr->valid & WREP_ATTR_TIMES)
		return false;
	/* Every chown clears these bits of a file. */
	if ((attr->valid & (WREP_ATTR_UID | WREP_ATTR_GID)) && !S_ISDIR(st->st_mode) &&
	    (st->st_mode & (S_ISUID | S_ISGID)))
		return false;
	return (!(attr->valid & WREP_ATTR_MODE) || attr->mode == (st->st_mode & 07777)) &&
	       (!(attr->valid & WREP_ATTR_UID) || attr->uid == st->st_uid) &&
	       (!(attr->valid & WREP_ATTR_GID) || attr->gid == st->st_gid);
}

int wrep_refuse_unless_unchanged(struct wrep *w, const struct wrep_attr *attr,
				 const struct stat *st)
{
	return !w->config.follow_writer && wrep_is_ready(w) && wrep_stale_has_lease(w) &&
			       matches(attr, st)
		       ? 0
		       : -EROFS;
}

static bool shows(struct wrep *w, struct wrep_db *db, struct wrep_dir *dir,
		  const struct wrep_attr *attr)
{
	struct stat st;

	return wrep_catches_up(w) && wrep_stale_has_lease(w) &&
	       (db ? stat_settled(db, &st) : !wrep_dir_stat(dir, &st) && !wrep_dir_is_gone(dir)) &&
	       matches(attr, &st);
}

static int propose(struct wrep *w, struct wrep_db *db, const struct wrep_dir *dir,
		   const struct wrep_attr *attr, struct wrep_op *op)
{
	struct wrep_entry e;

	wrep_setattr_entry(db ? db->id : dir->id, attr, &e);
	return wrep_propose(w, db, &e, 0, op);
}

static void propose_after_all(struct comparison *c)
{
	const int rc = propose(c->w, c->work.db, c->dir, &c->attr, c->work.op);

	if (rc == WREP_PENDING)
		c->work.op = NULL;
	else
		wrep_work_end(&c->work, rc);
}

static void run_comparison(struct wrep *w, struct wrep_work *work)
{
	struct comparison *c = (struct comparison *)work;
	uint64_t delivered, delivering;
	struct wrep_entry e;

	if (!work->op) /* the call has failed behind a full disk */
		return;
	if (!shows(w, work->db, c->dir, &c->attr)) {
		propose_after_all(c);
		return;
	}
	wrep_setattr_entry(work->db ? work->db->id : c->dir->id, &c->attr, &e);
	delivered = atomic_load(&w->delivery.last);
	delivering = atomic_load(&w->delivery.current);
	wrep_gate_names(w, &e, delivering > delivered ? delivering : delivered, work->db,
			&work->op);
	wrep_work_end(work, 0);
}

static void release_comparison(struct wrep_work *work)
{
	struct comparison *c = (struct comparison *)work;

	wrep_arrivals_count_request(c->w, -1);
	if (c->dir)
		wrep_dir_unref(c->dir);
}

static const struct wrep_work_ops comparison_ops = {
	.name = "compare attributes",
	.run = run_comparison,
	.release = release_comparison,
	.follows_log = true,
	.is_no_progress = true,
};

static void synced(struct rlog_sync *sync, int result)
{
	struct comparison *c =
		(struct comparison *)((char *)sync - offsetof(struct comparison, sync));

	if (!result) {
		wrep_queue_push(c->w->queue, &c->work);
		return;
	}
	propose_after_all(c);
	wrep_work_drop(&c->work);
}

int wrep_set_unless_unchanged(struct wrep_db *db, struct wrep_dir *dir,
			      const struct wrep_attr *attr, struct wrep_op *op)
{
	struct wrep *w = db ? db->w : dir->w;
	struct comparison *c;

	if (op->in_vain || !shows(w, db, dir, attr))
		return propose(w, db, dir, attr, op);
	c = db ? wrep_db_work_make(sizeof *c, &comparison_ops, db)
	       : wrep_work_make(sizeof *c, &comparison_ops);
	c->work.op = op;
	c->work.is_awaited = true;
	wrep_work_is_about(&c->work, db ? db->id : WREP_LANE_NAMES);
	c->sync.done = synced;
	c->w = w;
	c->dir = db ? NULL : wrep_dir_ref(dir);
	c->attr = *attr;
	wrep_arrivals_count_request(w, 1);
	if (rlog_sync(w->log, &c->sync))
		synced(&c->sync, 0);
	return WREP_PENDING;
}
