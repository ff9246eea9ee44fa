/* An application opens a database.
 *
 * Where this node may not write, and where something is left to be seen to, the applier serves it: the fence is closed
 * before the open returns. The first open of a database goes to the applier when the leader has answered. The last step, on
 * whatever thread, is wrep_file_opened(), which counts it.
 */
#include "apply/opening.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "apply/fence.h"
#include "apply/handover.h"
#include "apply/idle.h"
#include "apply/inside.h"
#include "apply/last_close.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/links.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/sides.h"
#include "db/spool.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "fresh/veil.h"
#include "guarded.h"
#include "local/orphan.h"
#include "scope.h"
#include "txn/lost.h"
#include "txn/plain.h"
#include "txn/proxy.h"
#include "txn/sender.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"
#include "txn/writer.h"

void wrep_op_meets_file(struct wrep_op *op, uid_t uid)
{
	op->meets_file = true;
	op->creator = uid;
}

static bool owner_may_open(const struct wrep_file *f, uid_t uid, int flags)
{
	const mode_t needed = ((flags & O_ACCMODE) != O_WRONLY ? S_IRUSR : 0) |
			      (flags & (O_ACCMODE | O_TRUNC) ? S_IWUSR : 0);
	struct stat st;

	return fstat(f->fd, &st) == 0 && st.st_uid == uid && (st.st_mode & needed) == needed;
}

static bool may_write(int flags)
{
	return (flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY;
}

/* SQLite would take a removed empty file for its database, and the side files of the name for those of that. */
static bool may_be_sqlite(const struct wrep_db *db, int flags) REQUIRES(db->lock)
{
	return !wrep_db_is_plain(db) && (flags & O_NOFOLLOW) && !wrep_opens_as(flags, WREP_COPIER);
}

/* The file has lost its name since the lookup. */
static int admit_removed(struct wrep_file *f, int flags) REQUIRES(f->db->lock)
{
	if (!wrep_file_lingers(f, may_write(flags)) || may_be_sqlite(f->db, flags))
		return -ESTALE;
	return (flags & O_TRUNC) && ftruncate(f->fd, 0) < 0 ? -errno : 0;
}

/* Does an application copy over a database that it has open itself? Any other program has to wait until that is closed. The
 * connection that has created the file is known only by its first query. */
static bool overwrites_own(struct wrep_file *f, int flags, const struct wrep_op *op)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;

	return (flags & O_TRUNC) && op->request && !op->notes.found_idle &&
	       (db->users.connections || db->users.by_sqlite) && !db->txn.kind &&
	       wrep_db_holds_database(db) && wrep_db_may_write(db) &&
	       wrep_hold_of(db->w, op->tid, f) == WREP_HOLD_OPEN;
}

/* An application opens the database, or the ordinary file. db->lock held. */
static int admit(struct wrep_file *f, int flags, struct wrep_op *op) UNCHECKED;

static int admit(struct wrep_file *f, int flags, struct wrep_op *op)
{
	bool may_lag = !wrep_db_may_write(f->db) || wrep_db_lags(f->db);
	int rc;

	if (op->meets_file && !owner_may_open(f, op->creator, flags))
		return -ESTALE;
	if (op->meets_file && wrep_db_has_links(f->db) && wrep_db_holds_database(f->db))
		return -ESTALE; /* only a lookup notes the name: see names/hard_link.h */
	if (op->handle)
		op->handle->joins = f->db->extra->joined.count;
	if (f->db->files[WREP_DB] != f)
		return admit_removed(f, flags);
	rc = wrep_sides_admit(f->db, flags);
	if (!rc)
		rc = wrep_copiers_open(f->db, op->tid, flags, may_lag);
	if (rc)
		return rc;
	if (wrep_plain_takes_open(f->db, flags))
		return wrep_plain_admit_open(f->db, flags, op);
	if (overwrites_own(f, flags, op))
		return wrep_idle_revoke(f->db, op);
	rc = wrep_writer_admit_open(f->db, flags, op);
	if ((flags & O_TRUNC) || rc != WREP_AGAIN)
		rc = wrep_idle_open_result(f->db, rc, op);
	if (!rc)
		wrep_orphans_note_open(f->db, flags);
	return rc;
}

int wrep_file_opened(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	int rc = f->revoked ? -ESTALE : wrep_db_pin(f->db, internal);

	if (rc)
		return rc;
	if (!internal && op->handle)
		op->handle->opener = op->tid;
	if (f->kind == WREP_JOURNAL && !internal && (flags & O_ACCMODE) != O_RDONLY &&
	    !(f->db->overlay && wrep_proxy_flags(flags))) {
		if (op->tid) /* an unseen thread is refused when it creates or removes the file */
			wrep_lost_bars_open(f->db->w, f->name, op->tid);
		wrep_txn_note_journal(f->db, op->tid, false);
		if (op->handle && (flags & O_ACCMODE) == O_RDWR)
			wrep_proxy_note_writer(f->db, op->handle);
	}
	if (f->fd < 0) /* it has lost its name, and the last who had it open is gone */
		rc = -ESTALE;
	else if (f->kind == WREP_DB && !internal && f->db->local.half_applied &&
		 wrep_stopping(f->db->w))
		rc = -ENOTCONN; /* it will not be completed */
	else if (f->kind == WREP_DB && !internal)
		rc = admit(f, flags, op);
	if (rc)
		wrep_db_unpin(f->db);
	if (rc || f->kind != WREP_DB || internal)
		return rc;
	if (op->handle)
		op->handle->opened_version = f->db->local.version;
	wrep_users_add(f->db, op->handle ? op->handle->flags : O_RDWR);
	if (op->handle && f->db->files[WREP_DB] == f && !wrep_db_is_plain(f->db) &&
	    (wrep_db_holds_database(f->db) || wrep_opens_as(op->handle->flags, WREP_SQLITE)))
		wrep_users_note_opener(f->db, op->handle);
	if (!may_write(flags) && wrep_db_holds_database(f->db))
		wrep_users_note_reader(f->db, op->handle, op->tid);
	wrep_users_set_role(f->db, op->handle, WREP_ROLE_CONNECTION,
			    wrep_opens_as(flags, WREP_SQLITE));
	wrep_users_set_role(f->db, op->handle, WREP_ROLE_BYTE_WRITER,
			    (flags & O_ACCMODE) == O_WRONLY);
	if (f->db->life == WREP_REMOVED)
		wrep_previous_add(f->db, f);
	return 0;
}

void wrep_op_drop_file(struct wrep_op *op)
{
	wrep_file_unref(op->file);
	op->file = NULL;
}

static void finish_open(struct wrep_op *op, int result)
{
	if (result < 0 && op->state == WREP_OP_CREATE && op->file)
		wrep_op_drop_file(op);
	op->done(op, result);
}

/* ---- who waits ------------------------------------------------------------------------------------- */

/* An open, from its attempt until it is ended. */
struct wrep_waiter {
	struct wrep_work work;	       /* first */
	TAILQ_ENTRY(wrep_waiter) link; /* w->lock */
	struct wrep_op *op;	       /* w->lock, so not in `work`; NULL: it has been ended */
	bool listed;		       /* w->lock */
	bool awaits_leader;	       /* w->lock: in no queue, until the leader has answered */
	bool is_in_time;	       /* it has come before a removal of the file was delivered */
	bool is_announced;	       /* to the delegations */
	struct wrep *w;
	struct wrep_file *file; /* the one meant, a reference; NULL: whatever has the name */
	int flags;
};

static void release(struct wrep_work *work)
{
	struct wrep_waiter *waiter = (struct wrep_waiter *)work;

	pthread_mutex_lock(&waiter->w->lock);
	if (waiter->listed)
		TAILQ_REMOVE(&waiter->w->applier->opens, waiter, link);
	pthread_mutex_unlock(&waiter->w->lock);
	if (waiter->is_announced)
		wrep_delegation_unuse(waiter->w, waiter->work.db->id);
	wrep_file_unref(waiter->file);
}

/* NULL: it was interrupted meanwhile. */
static struct wrep_op *take_op(struct wrep_waiter *waiter)
{
	struct wrep_op *op;

	pthread_mutex_lock(&waiter->w->lock);
	op = waiter->op;
	waiter->op = NULL;
	pthread_mutex_unlock(&waiter->w->lock);
	return op;
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	struct wrep_op *op = take_op((struct wrep_waiter *)work);

	(void)w;
	if (op)
		finish_open(op, -ENOTCONN);
}

static void withdraw(struct wrep *w, struct wrep_op *op)
{
	struct wrep_waiter *waiter;

	pthread_mutex_lock(&w->lock);
	TAILQ_FOREACH(waiter, &w->applier->opens, link) {
		if (waiter->op == op)
			break;
	}
	if (waiter)
		waiter->op = NULL;
	pthread_mutex_unlock(&w->lock);
	if (waiter)
		finish_open(op, -EINTR);
}

void wrep_open_announce(struct wrep_work *work)
{
	struct wrep_waiter *waiter = (struct wrep_waiter *)work;
	struct wrep_db *db = waiter->work.db;

	if (waiter->is_announced)
		return;
	waiter->is_announced = true;
	pthread_mutex_lock(&db->lock);
	wrep_delegation_use(db->w, db->id, wrep_db_use(db, waiter->flags));
	pthread_mutex_unlock(&db->lock);
}

/* w->lock held. */
static bool awaits_leader(const struct wrep_waiter *waiter)
{
	return !wrep_closing(waiter->w) &&
	       wrep_delegation_open_waits(waiter->w, waiter->work.db->id);
}

void wrep_open_push(struct wrep_work *work)
{
	struct wrep_waiter *waiter = (struct wrep_waiter *)work;
	struct wrep *w = waiter->w;
	bool awaits;

	wrep_open_announce(work);
	wrep_wait_watch(w, waiter->op, withdraw);
	pthread_mutex_lock(&w->lock);
	TAILQ_INSERT_TAIL(&w->applier->opens, waiter, link);
	waiter->listed = true;
	awaits = waiter->awaits_leader = awaits_leader(waiter);
	pthread_mutex_unlock(&w->lock);
	if (!awaits)
		wrep_queue_push(w->queue, work);
}

/* The first open of file `id` (0: of any) that need not wait for the leader any longer; NULL: there is none. */
static struct wrep_waiter *take_answered(struct wrep *w, uint64_t id)
{
	struct wrep_waiter *waiter;

	pthread_mutex_lock(&w->lock);
	TAILQ_FOREACH(waiter, &w->applier->opens, link) {
		if (waiter->awaits_leader && (!id || waiter->work.db->id == id) &&
		    !awaits_leader(waiter))
			break;
	}
	if (waiter)
		waiter->awaits_leader = false;
	pthread_mutex_unlock(&w->lock);
	return waiter;
}

void wrep_opens_answered(struct wrep *w, uint64_t id)
{
	struct wrep_waiter *waiter;

	while ((waiter = take_answered(w, id)))
		wrep_queue_push(w->queue, &waiter->work);
}

void wrep_opens_end(struct wrep *w)
{
	struct wrep_waiter *waiter;

	while ((waiter = take_answered(w, 0))) {
		cancel(w, &waiter->work);
		wrep_work_drop(&waiter->work);
	}
}

/* ---- an open ---------------------------------------------------------------------------------------- */

static int open_database(struct wrep *w, struct wrep_waiter *o, struct wrep_op *op)
{
	const bool may_checkpoint = !o->work.amid;
	struct wrep_db *db = o->work.db;
	struct wrep_file *f;
	bool damaged, may_be_aside;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	f = db->life != WREP_LIVE ? NULL : wrep_db_file(db, WREP_DB);
	damaged = db->local.damaged;
	may_be_aside = o->work.amid && db->names.renames_pending;
	pthread_mutex_unlock(&db->lock);
	if (!f)
		rc = -ESTALE; /* the kernel looks the name up again */
	else if (o->file && o->file != f)
		rc = -ESTALE; /* renamed meanwhile */
	else if (damaged)
		rc = -EBADMSG;
	if (!rc)
		wrep_handover_accept(db);
	if (!rc && may_checkpoint)
		wrep_last_close(db);
	if (!rc) {
		rc = wrep_fence_prepare(db);
		/* A writer of before is still at it: it cannot commit, and readers are welcome. So they are while a rename
		 * waits for space with the file aside, where the fence cannot find it. */
		if (rc == -EBUSY || (rc == -ENOENT && may_be_aside))
			rc = 0;
		wrep_reader_bar(db, 0); /* if this open has overtaken a transaction */
	}
	if (!rc && !may_checkpoint)
		wrep_reader_overtakes(db);
	if (!rc) {
		pthread_mutex_lock(&db->lock);
		rc = wrep_file_opened(f, o->flags, false, op);
		if (!rc)
			wrep_users_know(db, op->tid);
		wrep_txn_unlock(db);
	}
	if (!rc) {
		wrep_veil_if_due(db);
		if (op->state == WREP_OP_CREATE && !op->file)
			op->file = wrep_file_ref(f);
	} else if (rc == -ENOENT) {
		wrep_db_missing(db);
		rc = -ESTALE;
	} else if (rc == -EUCLEAN && w->up->suspected(db)) {
		rc = -EIO; /* until it is repaired */
	} else if (!wrep_out_of_descriptors(w, rc, db->name) && rc != -ESTALE && !damaged &&
		   rc != WREP_AGAIN && rc != -EROFS &&
		   rc != -EBUSY) { /* (reported where they arise) */
		wrep_logf(w, 'E', "cannot attach to a database name=%s error=%s", db->name,
			  strerror(-rc));
	}
	wrep_file_unref(f);
	return rc;
}

/* The removal is delivered, and may not be applied yet. An open that it has overtaken counts as one just before it, also
 * for SQLite: db/previous.h protects the next database. */
static int open_removed(struct wrep *w, const struct wrep_waiter *o, struct wrep_op *op)
{
	const bool is_late = may_write(o->flags) && wrep_stale_now(w);
	const int flags = o->is_in_time ? o->flags & ~O_NOFOLLOW : o->flags;
	struct wrep_db *db = o->work.db;
	LOCK_SCOPE(db->lock);

	if (!o->file && wrep_db_may_linger(db) && !(o->flags & O_EXCL))
		return WREP_OUTDATED; /* O_CREAT has met the file, and can create it now */
	if (!o->file || !wrep_db_may_linger(db) || may_be_sqlite(db, flags) ||
	    (is_late && db->files[WREP_DB]))
		return o->flags & O_TRUNC ? wrep_idle_open_result(db, -ESTALE, op) : -ESTALE;
	return wrep_file_opened(o->file, flags, false, op);
}

static void run_open(struct wrep *w, struct wrep_work *work)
{
	struct wrep_waiter *o = (struct wrep_waiter *)work;
	struct wrep_op *op = take_op(o);
	int rc;

	if (!op)
		return;
	/* During a snapshot transfer the open waits for its end: what the file shows may not go on, and the applier may have
	 * been stopped in the middle of a transaction. */
	rc = wrep_fetching(w) ? wrep_wait_ready(w, op) : 0;
	if (!rc)
		rc = open_database(w, o, op);
	finish_open(op, rc == -ESTALE ? open_removed(w, o, op) : rc);
}

/* What it finds is as old as what those see who are in already. */
static bool open_overtakes(const struct wrep_work *work)
{
	struct wrep_db *db = work->db;
	bool can;

	pthread_mutex_lock(&db->lock);
	/* Else its CREATE comes first, it is being renamed, or what is being applied is half in its file. */
	can = db->life != WREP_LIVE || (db->files[WREP_DB] && !db->local.half_applied &&
					!(db->local.unapplied && db->local.unapplied->is_moving));
	pthread_mutex_unlock(&db->lock);
	return can;
}

static const struct wrep_work_ops open_ops = {
	.name = "open",
	.run = run_open,
	.cancel = cancel,
	.overtakes = open_overtakes,
	.release = release,
};

struct wrep_work *wrep_open_new(struct wrep_db *db, struct wrep_file *f, int flags,
				struct wrep_op *op)
{
	struct wrep_waiter *o = wrep_db_work_make(sizeof *o, &open_ops, db);

	o->w = db->w;
	o->op = op;
	o->file = f ? wrep_file_ref(f) : NULL;
	o->flags = flags;
	o->is_in_time = !wrep_db_is_removed(db);
	wrep_work_is_about(&o->work, db->id);
	return &o->work;
}
