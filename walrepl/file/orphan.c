/* Applications open and rename orphaned side files (local/orphan.h). These operations also concern the file's database. */
#include <errno.h>
#include <fcntl.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "file/pair.h"
#include "local/local.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "scope.h"
#include "sqlite/names.h"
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
 * into a moved file. */
static bool sqlite_opens_orphan(struct wrep_file *f, const char *name, int flags, pid_t tid)
{
	const bool may_commit = wrep_opens_as(flags, WREP_ANY_UPDATER | WREP_APPENDER);
	struct wrep_db *db;
	bool is_user;

	if (may_commit == wrep_orphan_is_moved(f))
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

	if ((internal || !wrep_pair_replaces(f, flags)) &&
	    (!wrep_local_name(f, name) || !sqlite_opens_orphan(f, name, flags, op->tid)))
		return 0;
	wrep_local_unlink(f, NULL);
	return -ESTALE; /* the kernel creates it again, or SQLite finds no such file */
}

/* May an orphan get this name? 0; -EBUSY, with a log line: its database has such a file, or is open; WREP_AGAIN; -errno. */
static int admit_name(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);
	struct wrep_file *f = NULL;
	bool open = false;
	int rc = db ? wrep_links_admit_side_copy(db, name) : 0;

	if (db && !rc) {
		pthread_mutex_lock(&db->lock);
		f = wrep_db_file(db, kind);
		open = db->opens;
		if (open && !wrep_wait_is_late(op))
			rc = wrep_wait_closed(op, db, 0);
		pthread_mutex_unlock(&db->lock);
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
	if (wrep_local_is(f, WREP_LOCAL_ORPHAN) &&
	    (kind == WREP_DB || wrep_is_namesake(w, to) || wrep_orphan_has_transaction(f, kind)))
		return -EXDEV; /* the program then copies it to all nodes */
	if (kind == WREP_DB || kind == WREP_SUPER)
		return -EPERM;
	rc = admit_name(w, to, op);
	if (rc)
		return rc;
	return wrep_local_is(f, WREP_LOCAL_ORPHAN) ? wrep_local_rename(f, to, flags, NULL) : -EPERM;
}
