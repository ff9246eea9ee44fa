/* See joined.h. */
#include "txn/joined.h"

#include <errno.h>
#include "base/report.h"
#include "db/links.h"
#include "db/table.h"
#include "kind/role.h"
#include "scope.h"
#include "txn/side_files.h"

static void overtake(struct wrep_db *db)
{
	struct wrep_handle *writer;
	LOCK_SCOPE(db->lock);

	if (db->state.sum.page_count && !db->state.plain) /* another node has finished the join */
		return;
	wrep_db_extra(db)->joined.count++;
	wrep_db_extra(db)->joined.version = db->state.version;
	LIST_FOREACH(writer, &db->txn.writers, writers)
		writer->lost = db->names.has_late_writes = true;
}

static bool is_empty(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return !db->state.sum.page_count;
}

void wrep_joined_delivered(struct wrep_db *side, uint64_t base_id)
{
	struct wrep_db *base = wrep_db_by_id(side->w, base_id);

	overtake(wrep_links_follow(side));
	if (base && !is_empty(wrep_links_follow(side)))
		overtake(wrep_links_follow(base));
	wrep_db_unref(base);
}

bool wrep_joined_bars(const struct wrep_db *db, const struct wrep_handle *handle)
{
	/* A handle that was opened after the join is barred too, if its open found the removed file. */
	return handle && db->extra->joined.count &&
	       (handle->joins != db->extra->joined.count ||
		(db->life == WREP_REMOVED && db->state.version == db->extra->joined.version));
}

int wrep_joined_refuse(const struct wrep_db *db)
{
	wrep_logf(
		db->w, 'W',
		"write refused: an open has applied the side file to its database during this copy; "
		"copy both files again with cp, or, for SQLite without locks and a journal, run VACUUM in sqlite3 once name=%s",
		db->name);
	return -EBUSY;
}

int wrep_joined_refuse_unqueried(const struct wrep_db *db)
{
	wrep_logf(
		db->w, 'W',
		"refused to replace or remove a database: an open has applied its copied side "
		"file, which a new copy would lack; run one query on it, such as PRAGMA "
		"schema_version, then repeat the command, with the side file if it copies one name=%s",
		db->name);
	return -EBUSY;
}

/* May `w` change a file that is marked as unqueried? Only SQLite may, which finds the mark only if
 * the report of its query has failed. The Raft log judges the writer of an empty file. */
static bool may_write_unqueried(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const struct wrep_handle *handle = w->op->handle;
	const struct wrep_file *wal = db->files[WREP_WAL];

	if (!handle || !wrep_opens_as(handle->flags, WREP_LOCKER) || db->state.plain)
		return false;
	if (wrep_has_role(handle, WREP_ROLE_SQLITE) || !db->state.sum.page_count)
		return true;
	return (wrep_journal_is_hot(db) || (wal && wal->is_used) ||
		db->extra->query_report.version >= db->state.version) &&
	       wrep_writer_is_sqlite(db, w, WREP_FOR_JOINED);
}

int wrep_joined_admit(struct wrep_db *db, const struct wrep_write *w)
{
	const struct wrep_handle *handle = w->op->handle;

	if (db->state.is_unqueried && !may_write_unqueried(db, w))
		return wrep_joined_refuse_unqueried(db);
	if (!db->extra->joined.count || !handle || wrep_has_role(handle, WREP_ROLE_SQLITE) ||
	    !wrep_db_holds_database(db))
		return 0;
	if (!wrep_opens_as(handle->flags, WREP_LOCKER) || wrep_has_role(handle, WREP_ROLE_UPLOADER))
		return wrep_joined_bars(db, handle) ? wrep_joined_refuse(db) : 0;
	/* A join bars no writer after SQLite's next commit: on a local disk too, SQLite would have consumed the side file by
	 * then. */
	if (db->state.version > db->extra->joined.version + 1 ||
	    !(wrep_opens_as(handle->flags, WREP_SQLITE) || wrep_joined_bars(db, handle)))
		return 0;
	return wrep_writer_is_sqlite(db, w, WREP_FOR_JOINED) ? 0 : wrep_joined_refuse(db);
}
