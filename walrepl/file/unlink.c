/* An application removes a file. */
#include <errno.h>
#include <unistd.h>
#include "base/phase.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/sides.h"
#include "db/table.h"
#include "db/users.h"
#include "file/leftover.h"
#include "file/ops.h"
#include "file/pair.h"
#include "local/links.h"
#include "local/local.h"
#include "local/orphan.h"
#include "names/names.h"
#include "record/entry.h"
#include "snapshot/snapshotter.h"
#include "txn/lost.h"
#include "txn/proposal.h"
#include "txn/sender.h"

static int unlink_local(struct wrep *w, const char *name, enum wrep_kind kind, struct wrep_op *op)
{
	struct wrep_file *f;
	int rc = wrep_local_lookup(w, name, kind, &f);

	if (!rc)
		rc = wrep_locals_choose_name(w, name);
	if (!rc)
		rc = wrep_file_ops_of(f)->unlink(f, op);
	wrep_file_unref(f);
	return rc;
}

static int unlink_side_file(struct wrep_db *db, enum wrep_kind kind, const char *name,
			    struct wrep_op *op)
{
	struct wrep *w = db->w;
	struct wrep_file *f = NULL;
	bool put_off; /* until the manifest needs the -wal no more */
	bool empties_wal = false;
	int rc = kind == WREP_JOURNAL ? 0 : wrep_leftover_release(w, name, op);

	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, false);
	if (rc) {
		pthread_mutex_unlock(&db->lock);
		return wrep_file_cannot_open(db, rc);
	}
	f = wrep_db_file(db, kind);
	rc = f ? wrep_file_ops_of(f)->admit_unlink(db, op) : unlink_local(w, name, kind, op);
	put_off = f && !rc && kind == WREP_WAL && db->sync.wal_hold == WREP_WAL_HELD;
	if (f && !rc && !put_off) {
		empties_wal = kind == WREP_WAL && !wrep_sides_wal_is_empty(db);
		rc = unlinkat(wrep_dir_fd(w, kind), f->name, 0) < 0 ? -errno : 0;
		if (!rc)
			wrep_db_forget_file(db, kind);
		if (!rc && wrep_orphan_exists(db, kind)) /* an orphaned file lay behind it */
			rc = unlink_local(w, name, kind, op);
	}
	wrep_txn_unlock(db);
	if (empties_wal)
		wrep_db_wal_emptied(db);
	if (put_off)
		rc = wrep_snapshotter_free_wal(db, op);
	wrep_file_unpin_db(db);
	wrep_file_unref(f);
	return rc;
}

/* It may go although its file is lost: nothing is opened for it. */
static int unlink_database(struct wrep_db *db, const char *name, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_UNLINK, .db_id = db->id};
	int rc = wrep_pair_before_unlink(db, name, op);

	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	/* A database has no file while it is renamed. The Raft log then decides what has the name. */
	if (!db->files[WREP_DB] && !db->names.renames_pending)
		rc = -ENOENT;
	else if (!wrep_writers_may_go_on(db->w))
		rc = -EROFS;
	else
		rc = wrep_copiers_admit_removal(db, op->tid, &e.precondition.version_below);
	pthread_mutex_unlock(&db->lock);
	if (!rc)
		rc = wrep_assume_source(db->w, name, &e);
	return rc ? rc : wrep_name_remove(db, name, &e, op);
}

/* The kernel has found a file, but a directory may have been exchanged for that. */
static int explain_absence(struct wrep *w, const char *name)
{
	struct wrep_dir *dir;

	if (wrep_dir_lookup(w, name, &dir))
		return -ENOENT;
	wrep_dir_unref(dir);
	return -EISDIR;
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
	return rc == -ENOENT ? explain_absence(w, name) : rc;
}
