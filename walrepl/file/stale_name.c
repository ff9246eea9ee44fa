/* A program on a stale node changes something that it has found by a name.
 *
 * Another node may have renamed that before the call began, which needs no delegation. So the request notes the path, and waits
 * for a read index. If the path is another by then, it ends with ESTALE, and the kernel looks the name up again.
 *
 * An open must work without a leader, because the program may only read. Its handle is then checked at its first change.
 *
 * A fresh node does the same for a database that may be moving (fresh/moves.h), because the kernel keeps that name.
 */
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include "apply/applier.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/permission.h"
#include "db/table.h"
#include "file/file.h"
#include "fresh/arrival.h"
#include "fresh/moves.h"
#include "fresh/stale.h"
#include "scope.h"
#include "txn/waits.h"

/* ---- catching up ------------------------------------------------------------------------------- */

struct catch_up {
	struct wrep_work work; /* first */
	struct rlog_sync sync;
	struct wrep *w;
	struct wrep_op *op; /* NULL: it has given up */
};

static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_op *op = ((struct catch_up *)work)->op;

	if (!op)
		return;
	op->request->knows_names = true;
	wrep_wait_wake(w, op->request, 0);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	struct wrep_op *op = ((struct catch_up *)work)->op;

	if (!op)
		return;
	((struct catch_up *)work)->op = NULL;
	op->notes.lacks_read_index = true;
	wrep_wait_wake(w, op->request, 0);
}

static void release(struct wrep_work *work)
{
	wrep_arrivals_count_request(((struct catch_up *)work)->w, -1);
}

/* Must a call that has found the file as `path` wait for the applier, because a rename or removal is under way? Only a
 * second lookup needs that. On a full disk the applier may await this very truncation. */
static bool needs_applier(struct wrep_db *db, const char *path)
{
	LOCK_SCOPE(db->lock);

	return path && (db->names.renames_pending ||
			((db->life != WREP_LIVE || db->name != path) && !wrep_has_no_space(db->w)));
}

static void synced(struct rlog_sync *sync, int result)
{
	struct catch_up *c = (struct catch_up *)((char *)sync - offsetof(struct catch_up, sync));
	struct wrep_db *db = c->work.db;

	if (!result && (!db || needs_applier(db, c->op->request->found_as[WREP_SUBJECT_FILE]))) {
		wrep_queue_push(c->w->queue, &c->work);
		return;
	}
	if (result)
		cancel(c->w, &c->work);
	else
		run(c->w, &c->work);
	wrep_work_drop(&c->work);
}

/* Waits until this node knows the renames before the call. `db` is NULL for a directory. 0, WREP_AGAIN, -EROFS or -ENOSPC. */
static int catch_up(struct wrep *w, struct wrep_db *db, struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "check a name",
						 .run = run,
						 .cancel = cancel,
						 .give_up = cancel,
						 .release = release,
						 .follows_log = true,
						 .is_no_progress = true};
	struct catch_up *c;

	if (op->request->knows_names)
		return 0;
	if (op->notes.lacks_read_index || wrep_stopping(w))
		return wrep_disk_is_full(w) ? -ENOSPC : -EROFS;
	c = db ? wrep_db_work_make(sizeof *c, &ops, db) : wrep_work_make(sizeof *c, &ops);
	c->w = w;
	c->op = op;
	c->sync.done = synced;
	c->work.is_awaited = true;
	wrep_work_is_about(&c->work, db ? db->id : WREP_LANE_NAMES);
	wrep_wait_for_step(op);
	wrep_arrivals_count_request(w, 1);
	if (rlog_sync(w->log, &c->sync))
		synced(&c->sync, 0);
	return WREP_AGAIN;
}

/* ---- requests ---------------------------------------------------------------------------------- */

static bool may_miss_renames(struct wrep *w, const struct wrep_op *op)
{
	return op->request && wrep_delegating(w) && wrep_stale_now(w);
}

/* Notes the path that a request first finds on a stale node, and returns it, or NULL. A new path has a new address. */
static const char *note(struct wrep *w, enum wrep_subject what, const char *path,
			struct wrep_op *op)
{
	if (!op->request)
		return NULL;
	if (!op->request->found_as[what] && may_miss_renames(w, op))
		op->request->found_as[what] = path;
	return op->request->found_as[what];
}

static const char *path_unless_removed(struct wrep_db *db)
{
	return wrep_db_is_removed(db) ? NULL : db->name;
}

static int check_file(struct wrep_db *db, bool waits, struct wrep_op *op)
{
	const char *found = note(db->w, WREP_SUBJECT_FILE, path_unless_removed(db), op);
	const int rc = found && waits ? catch_up(db->w, db, op) : 0;

	return rc != WREP_AGAIN && found && found != path_unless_removed(db) ? -ESTALE : rc;
}

/* As check_file(), for a request that came by the database's own name. Also checks one that may be moving on a fresh node. */
static int check_own_name(struct wrep_file *f, bool waits, struct wrep_op *op)
{
	const char **found = op->request ? &op->request->found_as[WREP_SUBJECT_FILE] : NULL;

	if (found && !*found && wrep_moves_concern(f))
		*found = f->db->name;
	return check_file(f->db, waits, op);
}

/* May a rename or removal that has failed for lack of space still take the file's name? A program that began its temporary
 * file again would then empty the rename's target. */
static bool is_name_in_doubt(struct wrep_db *db)
{
	if (!wrep_applier_owes_failed_call(db->w))
		return false;
	LOCK_SCOPE(db->lock);
	return db->names.renames_pending || (db->life != WREP_LIVE && !db->names.removal_applied);
}

int wrep_file_check_name(struct wrep_file *f, bool waits, struct wrep_op *op)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return 0;
	return waits && is_name_in_doubt(f->db) ? -ENOSPC : check_own_name(f, waits, op);
}

int wrep_dir_check_name(struct wrep_dir *d, enum wrep_subject what, bool waits, struct wrep_op *op)
{
	const char *found = note(d->w, what, d->path, op);

	if (found && found != d->path)
		return -ESTALE;
	return found && waits ? catch_up(d->w, NULL, op) : 0;
}

/* ---- handles ----------------------------------------------------------------------------------- */

int wrep_stale_admit_open(struct wrep_db *db, struct wrep_file *f, int flags, struct wrep_op *op)
{
	const bool is_side_file = f && f->kind != WREP_DB, cuts = flags & O_TRUNC;
	int rc;

	if ((flags & (O_ACCMODE | O_TRUNC)) == O_RDONLY || (is_side_file && f->kind != WREP_WAL))
		return 0;
	if (is_name_in_doubt(db))
		return -ENOSPC;
	if (f && wrep_moves_concern(f)) {
		rc = check_own_name(f, true, op);
		if (op->notes.lacks_read_index) /* only a stale node checks the first change */
			wrep_stale_declare(db->w, WREP_STALE_GAVE_UP);
	} else {
		rc = check_file(db, !is_side_file && (cuts || (f && wrep_file_is_ordinary(f))), op);
	}
	if (rc == WREP_AGAIN || rc == -ESTALE || (rc && cuts))
		return rc;
	if (op->handle && op->request && !op->request->knows_names)
		op->handle->unchecked_path = op->request->found_as[WREP_SUBJECT_FILE];
	return 0;
}

/* Can a write to `f` lead to a commit? Neither a checkpoint nor a write that the database refuses anyway can. */
static bool may_commit(struct wrep_file *f)
{
	struct wrep_db *db = f->db;
	LOCK_SCOPE(db->lock);

	return wrep_db_may_go_on(db) && (f->kind == WREP_WAL || !db->local.wal_mode);
}

static bool has_lost_path(struct wrep_db *db, const char *path)
{
	LOCK_SCOPE(db->lock);

	return db->name != path || db->names.renames_pending;
}

int wrep_stale_admit_change(struct wrep_file *f, struct wrep_op *op)
{
	const char *path = op->handle ? op->handle->unchecked_path : NULL;
	bool is_ordinary;
	int rc;

	if (!path)
		return 0;
	is_ordinary = wrep_file_is_ordinary(f);
	if (!is_ordinary && !may_commit(f))
		return 0;
	rc = may_miss_renames(f->db->w, op) ? catch_up(f->db->w, f->db, op) : 0;
	if (rc == -EROFS && !is_ordinary) /* it waits as long as its commit would */
		return wrep_wait_right(f->db->w, op, WREP_WAITS_LONG) ? WREP_AGAIN : -EIO;
	if (rc)
		return rc;
	if (is_ordinary && has_lost_path(f->db, path)) /* a database's commit checks that itself */
		return -ESTALE;
	op->handle->unchecked_path = NULL;
	return 0;
}
