/* Applications open, close and rename orphaned side files (local/orphan.h). These operations also concern the file's database. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/permission.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "file/pair.h"
#include "local/local.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "scope.h"
#include "sqlite/names.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"

/* Has `tid` the empty file open that the -journal or -wal `name` belongs to? That becomes a database only when SQLite creates
 * its side file. */
static bool holds_undecided_base(struct wrep *w, const char *name, pid_t tid)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f;
	enum wrep_kind kind;
	bool holds;

	if (!wrep_names_split(name, &kind, base) || (kind != WREP_JOURNAL && kind != WREP_WAL))
		return false;
	f = wrep_local_open_and_empty(w, base);
	holds = f && wrep_hold_of(w, tid, f) != WREP_HOLD_NONE;
	wrep_file_unref(f);
	return holds;
}

/* May SQLite be opening the orphaned side file `f`? One whose database was replaced is no user of the new one, but would commit
 * into a played file. */
static bool sqlite_opens_orphan(struct wrep_file *f, const char *name, int flags, pid_t tid)
{
	const bool may_commit = wrep_opens_as(flags, WREP_ANY_UPDATER | WREP_APPENDER);
	struct wrep_db *db;
	bool is_user;

	if (may_commit == wrep_orphan_is_played(f))
		return may_commit;
	wrep_name_resolve(f->w, name, &db);
	is_user = may_commit && !db && holds_undecided_base(f->w, name, tid);
	if (db) {
		LOCK_SCOPE(db->lock);
		is_user = wrep_users_include(db, tid, false);
	}
	wrep_db_unref(db);
	return is_user;
}

int wrep_orphan_admit_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	char name[WREP_PATH_MAX + 1];

	if (!internal && wrep_pair_replaces(f, flags)) {
		wrep_local_unlink(f, NULL);
		return -ESTALE; /* the kernel creates it again */
	}
	if (!internal && wrep_orphan_expire(f))
		return -ESTALE; /* in a copy of the directory, it would undo later commits */
	if (!wrep_local_name(f, name) || !sqlite_opens_orphan(f, name, flags, op->tid))
		return 0;
	if (flags & O_TRUNC)
		wrep_local_unlink(f, NULL);
	else
		wrep_orphan_withdraw(f, wrep_name_resolve(f->w, name, NULL));
	return -ESTALE; /* SQLite then finds no such file */
}

/* The database of the side file `name`, with a reference, if it is open, and a side file that was played into it still lies
 * beside it; else NULL. */
static struct wrep_db *watched_base(struct wrep *w, const char *name)
{
	struct wrep_db *db = NULL;

	if (wrep_orphans_may_exist(w) && wrep_names_is_side(name))
		wrep_name_resolve(w, name, &db);
	if (db) {
		LOCK_SCOPE(db->lock);
		if (db->opens && wrep_orphans_are_late(db))
			return db;
	}
	wrep_db_unref(db);
	return NULL;
}

bool wrep_orphan_watches(struct wrep *w, const char *name)
{
	struct wrep_db *db = watched_base(w, name);

	wrep_db_unref(db);
	return db;
}

void wrep_orphan_note_lookup(struct wrep *w, const char *name, pid_t tid)
{
	struct wrep_db *db = watched_base(w, name);

	if (!db)
		return;
	const enum wrep_kind kind = wrep_name_resolve(w, name, NULL);

	pthread_mutex_lock(&db->lock);
	const bool locks = wrep_users_include(db, tid, true);
	const bool holds = wrep_users_include(db, tid, false);

	/* A lookup of a side file may be SQLite's first query. Before version 3.31, its open flags do not identify SQLite. */
	if (locks || (holds && db->users.connections))
		wrep_orphans_consume(db, locks);
	else if (holds && !db->txn.kind && (kind == WREP_WAL || kind == WREP_JOURNAL))
		wrep_orphans_note_search(db, kind);
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
}

int wrep_orphan_admit_change(struct wrep_db *db, const struct wrep_handle *handle, bool empties)
{
	if (!handle || !wrep_opens_as(handle->flags, WREP_LOCKER) || !db->state.is_copy ||
	    !wrep_db_holds_database(db) || !wrep_orphans_are_late(db))
		return 0;
	if (!wrep_opens_as(handle->flags, WREP_SQLITE) &&
	    (empties || db->txn.kind == WREP_TXN_COPY))
		return 0; /* a whole copy, which meets the file at its close */
	return wrep_copy_refuse(
		db,
		"an update in place would undo the copied side file; remove both files, and copy them again with cp");
}

/* As wrep_name_resolve(), but also finds a regular file, whose commit may be about to make it a database. */
static enum wrep_kind resolve(struct wrep *w, const char *name, struct wrep_db **db)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind = WREP_DB;

	*db = wrep_names_split(name, &kind, base) ? wrep_db_by_name(w, base) : NULL;
	return kind;
}

static int refuse_open(struct wrep *w, const char *name)
{
	wrep_logf(w, 'W',
		  "not committed: a side file cannot join its database, which is still open; copy "
		  "the database again on this node name=%s",
		  name);
	return -EBUSY;
}

/* Is it open, other than for a copy whose close will play its side files? */
static bool is_kept_open(struct wrep_db *db, uint64_t played_index)
{
	LOCK_SCOPE(db->lock);

	if (!db->opens || db->txn.kind == WREP_TXN_COPY || !wrep_db_holds_database(db))
		return false;
	return (db->users.connections && db->state.sum.page_count) ||
	       wrep_copy_is_recent(db, played_index);
}

/* Admits the close of an unplayed side file, which waits for a copy of its database. None is likely to follow while
 * that is open: then the call fails with -EBUSY if `f` holds a transaction. Returns as wrep_file_flush(). */
static int admit_waiting(struct wrep *w, struct wrep_file *f, const char *name, struct wrep_op *op)
{
	struct wrep_db *db;
	const enum wrep_kind kind = resolve(w, name, &db);
	const bool waits = (kind == WREP_WAL || kind == WREP_JOURNAL) && wrep_orphan_waits(f, kind);
	int rc = 0;

	if (waits && db && is_kept_open(db, wrep_orphan_played_index(f)))
		rc = wrep_wait_is_late(op) ? refuse_open(w, name) : wrep_wait_closed(op, db, 0);
	else if (waits)
		wrep_logf(w, db ? 'W' : 'I',
			  "a side file stays on this node only, until its database is copied here; "
			  "other nodes lack its rows name=%s",
			  name);
	wrep_db_unref(db);
	return rc;
}

static int refuse_second(struct wrep *w, const char *name)
{
	wrep_logf(w, 'W',
		  "not committed: the database has taken the previous side file of this name; copy "
		  "the database again on this node name=%s",
		  name);
	return -EBUSY;
}

/* Plays the complete side file `f`, called `name`, into its database, if that is a closed and
 * complete copy too. Returns as wrep_file_flush(). */
static int pair(struct wrep *w, struct wrep_file *f, const char *name, struct wrep_op *op)
{
	struct wrep_db *db;
	const enum wrep_kind kind = resolve(w, name, &db);
	const uint64_t played_index = wrep_orphan_played_index(f);
	bool busy, belongs, conflicts = false;
	int rc = 0;

	if (!db || (kind != WREP_WAL && kind != WREP_JOURNAL)) {
		wrep_db_unref(db);
		return 0;
	}
	pthread_mutex_lock(&db->lock);
	if (db->pending && db->txn.kind == WREP_TXN_COPY && !op->never_waits) {
		wrep_wait_is_late(op); /* marks the close as repeated */
		rc = wrep_wait_decided(op, db);
		pthread_mutex_unlock(&db->lock);
		wrep_db_unref(db);
		return rc;
	}
	if (wrep_orphan_is_played(f) || wrep_orphan_rejoin(f, db)) {
		pthread_mutex_unlock(&db->lock);
		wrep_db_unref(db);
		return 0;
	}
	busy = db->opens;
	belongs = wrep_copy_is_recent(db, played_index) && wrep_orphan_follows(f, kind, db);
	if (!belongs && wrep_copy_is_recent(db, db->local.index)) {
		belongs = wrep_orphan_extends(f, db);
		conflicts = !belongs && db->extra->late_side.is_repeated &&
			    wrep_orphan_has_transaction(f, kind);
	}
	if (belongs && !busy) /* the copier must learn that this file stays uncommitted */
		rc = wrep_db_may_write(db) ? wrep_copy_take_strays(db, op)
					   : wrep_delegation_ask(db);
	wrep_txn_unlock(db);
	if (conflicts)
		rc = refuse_second(w, name);
	else if (belongs && busy && wrep_wait_is_late(op))
		rc = wrep_orphan_waits(f, kind) ? refuse_open(w, name) : 0;
	else if (belongs && busy)
		rc = wrep_wait_closed(op, db, 0);
	wrep_db_unref(db);
	return rc;
}

int wrep_orphan_flush(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep *w = f->w;
	char name[WREP_PATH_MAX + 1];
	int rc;

	/* Neither a reader's close nor that of a killed copier makes the copy whole. */
	if (!wrep_handle_may_write(op->handle) ||
	    w->config.host.is_killed(w->config.host_ctx, op->tid))
		return 0;
	if (fsync(f->fd) < 0) /* no other node has these bytes */
		return -errno;
	rc = wrep_orphan_close(
		f, op->notes.late_ms); /* it may have waited for the database's last close */
	if (rc < 0 || !wrep_local_name(f, name))
		return rc < 0 ? rc : 0;
	rc = rc ? pair(w, f, name, op) : 0;
	if (!rc) /* at each close: the first may be that of a child, which ignores the error */
		rc = admit_waiting(w, f, name, op);
	if (rc != -EROFS)
		return rc;
	/* The database's delegation has lapsed since its copy. The close waits for it, and is repeated. */
	if (op->request)
		op->request->waits_ms = WREP_WAITS_LONG;
	wrep_orphan_reopen(f);
	return rc;
}

/* May an orphan get this name? 0; -EBUSY, with a log line: its database has such a file, or is open; WREP_AGAIN; -errno. */
static int admit_name(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);
	struct wrep_file *f = NULL;
	bool open = false, is_recent;
	int rc = db ? wrep_links_admit_side_copy(db, name) : 0;

	if (db && !rc) {
		pthread_mutex_lock(&db->lock);
		f = wrep_db_file(db, kind);
		open = db->opens;
		is_recent = wrep_copy_is_recent(db, db->local.index);
		if (open && !wrep_wait_is_late(op))
			rc = wrep_wait_closed(op, db, 0);
		else if (!open && is_recent && !wrep_db_may_write(db))
			rc = wrep_delegation_ask(db); /* later the rename cannot be repeated */
		wrep_txn_unlock(db);
	}
	wrep_file_unref(f);
	wrep_db_unref(db);
	if (rc || (!f && !open))
		return rc;
	wrep_logf(
		w, 'W',
		"refused rename to=%s: the database has one, or an application has it open; close "
		"it first",
		name);
	return -EBUSY;
}

static int pair_renamed(struct wrep *w, struct wrep_file *f, const char *name, struct wrep_op *op)
{
	const int rc = pair(w, f, name, op);

	return rc ? rc : admit_waiting(w, f, name, op);
}

int wrep_orphan_rename(struct wrep *w, struct wrep_file *f, const char *to, unsigned flags,
		       struct wrep_op *op)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	int rc;

	if (wrep_name_is_local(w, to) && !wrep_names_is_side(to))
		return -EXDEV;
	if (!wrep_names_kind(w->config.match, to, &kind, NULL) &&
	    !wrep_names_split(to, &kind, base))
		return wrep_name_refusal(to);
	if (wrep_local_is(f, WREP_LOCAL_ORPHAN) && wrep_has_namesakes(w) &&
	    (kind == WREP_DB || wrep_is_namesake(w, to) || wrep_orphan_has_transaction(f, kind)))
		return -EXDEV; /* the program then copies it to all nodes */
	if (kind == WREP_DB || kind == WREP_SUPER)
		return -EPERM;
	rc = admit_name(w, to, op);
	if (!rc)
		rc = wrep_local_is(f, WREP_LOCAL_ORPHAN) ? 0 : -EPERM;
	if (!rc)
		rc = wrep_local_rename(f, to, flags, NULL);
	op->notes.has_renamed = !rc;
	return rc ? rc : pair_renamed(w, f, to, op);
}

int wrep_orphan_renamed(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct wrep_file *f;
	const bool is_orphan = !wrep_local_find(w, name, &f) && wrep_local_is(f, WREP_LOCAL_ORPHAN);
	const int rc = is_orphan ? pair_renamed(w, f, name, op) : 0;

	wrep_file_unref(f);
	return rc;
}
