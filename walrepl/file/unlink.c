/* An application removes a file. */
#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/previous.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "local/local.h"
#include "local/lock_file.h"
#include "names/names.h"
#include "record/entry.h"
#include "snapshot/snapshotter.h"
#include "sqlite/names.h"
#include "txn/commit.h"
#include "txn/lost.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/super_journal.h"
#include "txn/unjournaled.h"

static int unlink_local(struct wrep *w, const char *name, enum wrep_kind kind, struct wrep_op *op)
{
	struct wrep_file *f;
	int rc = wrep_local_lookup(w, name, kind, &f);

	if (!rc)
		rc = wrep_local_is(f, WREP_LOCAL_SUPER_JOURNAL) ? wrep_super_unlink(f, op)
								: wrep_local_unlink(f, op);
	wrep_file_unref(f);
	return rc;
}

/* May this side file go now? 0, WREP_PENDING, -errno; `*put_off`: when the manifest needs the -wal no more.
 * db->lock held; wrep_txn_unlock() is to follow. */
static int admit_removal(struct wrep_db *db, enum wrep_kind kind, struct wrep_op *op, bool *put_off)
	REQUIRES(db->lock);

static int admit_removal(struct wrep_db *db, enum wrep_kind kind, struct wrep_op *op, bool *put_off)
{
	/* Under the fence the daemon's SQLite has -wal and -shm open. */
	if ((db->pending && !(kind == WREP_JOURNAL && wrep_unjournaled_is_ending(db))) ||
	    (wrep_db_is_fenced(db) && db->local.wal_mode && kind != WREP_JOURNAL))
		return -EBUSY;
	/* Who has them open would go on with those, and who opens the database next make new ones. */
	if (kind != WREP_JOURNAL && db->opens && wrep_users_is_stranger(db, op->tid))
		return -EBUSY;
	/* The owner of a journal closes it before it removes it, so a commit does not pay for this. */
	if ((kind == WREP_JOURNAL ? db->extra->journal.is_open : db->opens > 0) &&
	    wrep_previous_has_writer(db, op->tid, true)) {
		wrep_users_log_stranger(db, op->tid, "the removal of a side file");
		return -EBUSY;
	}
	if (kind == WREP_WAL && !wrep_wal_may_go(db))
		return -EBUSY;
	if (kind == WREP_JOURNAL && db->files[kind]->lost)
		return -EIO;
	*put_off = kind == WREP_WAL && db->sync.wal_hold == WREP_WAL_HELD;
	if (kind != WREP_JOURNAL)
		return 0;
	return wrep_journal_end(db, &(struct wrep_commit){.trigger = WREP_TRIGGER_UNLINK}, op);
}

static int unlink_side_file(struct wrep_db *db, enum wrep_kind kind, const char *name,
			    struct wrep_op *op)
{
	struct wrep *w = db->w;
	struct wrep_file *f = NULL;
	bool put_off = false;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, false);
	if (rc) {
		pthread_mutex_unlock(&db->lock);
		return wrep_file_cannot_open(db, rc);
	}
	f = wrep_db_file(db, kind);
	rc = f ? admit_removal(db, kind, op, &put_off) : unlink_local(w, name, kind, op);
	if (f && !rc && !put_off) {
		rc = unlinkat(wrep_dir_fd(w, kind), name, 0) < 0 ? -errno : 0;
		if (!rc)
			wrep_db_forget_file(db, kind);
	}
	wrep_txn_unlock(db);
	if (put_off)
		rc = wrep_snapshotter_free_wal(db, op);
	wrep_file_unpin_db(db);
	wrep_file_unref(f);
	return rc;
}

/* Submits the UNLINK `e`, unless the caller holds an outdated lock file of `name` (local/lock_file.h). */
static int propose_removal(struct wrep_db *db, const char *name, struct wrep_entry *e,
			   struct wrep_op *op)
{
	struct wrep_rename_condition seen = {0};
	char lock_file[WREP_PATH_MAX + 1];
	int rc;

	if (wrep_lock_file_is_held(db->w, name, op->tid, lock_file) &&
	    wrep_lock_file_admit(db->w, lock_file, name, &seen))
		return -ESTALE;
	if (seen.is_set && !e->precondition.version_below)
		e->precondition.version_below = seen.version + 1;
	rc = wrep_assume_source(db->w, name, e);
	return rc ? rc : wrep_propose(db->w, db, e, 0, op);
}

/* It may go although its file is lost: nothing is opened for it. */
static int unlink_database(struct wrep_db *db, const char *name, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_UNLINK, .db_id = db->id};
	struct wrep_file *f;
	int rc = wrep_name_confirm(db, name, op);

	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, WREP_DB);
	if (!f)
		rc = -ENOENT;
	else if (!wrep_writers_may_go_on(db->w))
		rc = -EROFS;
	else
		rc = wrep_copiers_admit_removal(db, op->tid, &e.precondition.version_below);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	return rc ? rc : propose_removal(db, name, &e, op);
}

int wrep_unlink(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);
	int rc;

	if (wrep_lost_bars_removal(w, name, op->tid))
		rc = -EIO;
	else if (!db || kind == WREP_SUPER)
		rc = unlink_local(w, name, kind, op);
	else if (kind == WREP_DB)
		rc = unlink_database(db, name, op);
	else
		rc = unlink_side_file(db, kind, name, op);
	if (rc == -ENOENT && wrep_name_has_changed(w, name, db))
		rc = WREP_OUTDATED;
	wrep_db_unref(db);
	return rc;
}
