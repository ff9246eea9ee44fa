/* See unqueried.h. */
#include "db/unqueried.h"

#include "base/wrep.h"
#include "db/users.h"
#include "scope.h"
#include "sqlite/formats.h"

/* One commit plays the side file before its removal, and one makes the file a database afterwards. */
static enum wrep_join_use state_of(const struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_extra *e = db->extra;
	const bool is_database = db->state.sum.page_count && !db->state.plain;

	if (!e->joined.count || db->life != WREP_LIVE ||
	    db->state.version != e->joined.version + is_database)
		return WREP_JOIN_NONE;
	if (e->queried_version >= e->joined.version)
		return WREP_JOIN_QUERIED;
	if (e->joining_version && e->joining_version + 1 >= e->joined.version)
		return WREP_JOIN_OPENED;
	return WREP_JOIN_FOREIGN;
}

enum wrep_join_use wrep_unqueried_state(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return state_of(db);
}

bool wrep_unqueried_here(const struct wrep_db *db)
{
	return state_of(db) >= WREP_JOIN_FOREIGN;
}

void wrep_unqueried_note_join(struct wrep_db *db)
{
	wrep_db_extra(db)->joining_version = db->state.version;
}

void wrep_unqueried_note_side(struct wrep_db *db, pid_t tid)
{
	static const struct wrep_bytes shared = {WREP_SHARED_FIRST, WREP_SHARED_FIRST};
	const struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	struct wrep_file *f = db->files[WREP_DB];

	if (!wrep_unqueried_here(db) || !db->opens || !f)
		return;
	/* Before version 3.31, SQLite's open flags do not identify it. */
	if (db->users.connections
		    ? wrep_hold_of(db->w, tid, f) != WREP_HOLD_NONE
		    : host->has_lock(ctx, tid, host->number_of(ctx, f), &shared, true))
		wrep_db_extra(db)->queried_version = db->state.version;
}

void wrep_unqueried_note_overwriter(struct wrep_db *db, pid_t tid)
{
	LOCK_SCOPE(db->lock);

	if (wrep_unqueried_here(db))
		wrep_db_extra(db)->overwriter_tid = tid;
}

bool wrep_unqueried_take_overwriter(struct wrep_db *db, pid_t tid)
{
	LOCK_SCOPE(db->lock);

	if (!tid || tid != db->extra->overwriter_tid)
		return false;
	wrep_db_extra(db)->overwriter_tid = 0;
	return true;
}
