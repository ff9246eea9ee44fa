/* Frees the side files of a closed database. See leftover.h. */
#include "file/leftover.h"

#include <fcntl.h>
#include <unistd.h>
#include "apply/last_close.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/sides.h"
#include "db/table.h"
#include "local/orphan.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/waits.h"

enum fate { STAYS, IS_ORPHANED, IS_REMOVED };

static bool is_free(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock)
{
	if (db->opens || db->pending || db->overlay || db->life != WREP_LIVE)
		return false;
	if (kind == WREP_JOURNAL)
		return wrep_journal_is_at_rest(db);
	return !db->conn && db->sync.wal_hold == WREP_WAL_FREE && wrep_sides_wal_is_empty(db);
}

static int free_file(struct wrep_file *f, enum fate fate, struct wrep_op *op) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;

	/* A program that has just copied the database still counts as its user. */
	if (db->opens && f->was_shown && (!f->is_used || fate == IS_ORPHANED) &&
	    !wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, 0);
	if (db->opens)
		return 0;
	if (!is_free(db, f->kind)) {
		f->was_shown = true;
		return wrep_last_close_await(db, op);
	}
	if (fate == STAYS)
		return 0;
	if (fate == IS_ORPHANED)
		wrep_orphan_leave(db, f->kind, db->local.index, 0);
	unlinkat(wrep_dir_fd(db->w, f->kind), f->name, 0); /* if it stays, it is found again */
	wrep_db_forget_file(db, f->kind);
	return 0;
}

static int free_name(struct wrep *w, const char *name, enum fate fate, struct wrep_op *op)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);
	struct wrep_file *f = NULL;
	int rc = 0;

	if (db && kind >= WREP_WAL && kind <= WREP_JOURNAL) {
		pthread_mutex_lock(&db->lock);
		f = wrep_db_file(db, kind);
		if (f)
			rc = free_file(f, fate, op);
		wrep_txn_unlock(db);
	}
	wrep_file_unref(f);
	wrep_db_unref(db);
	return rc;
}

int wrep_leftover_release(struct wrep *w, const char *name, struct wrep_op *op)
{
	return free_name(w, name, STAYS, op);
}

int wrep_leftover_orphan(struct wrep *w, const char *name, struct wrep_op *op)
{
	return free_name(w, name, IS_ORPHANED, op);
}

int wrep_leftover_remove(struct wrep *w, const char *name, struct wrep_op *op)
{
	return free_name(w, name, IS_REMOVED, op);
}
