/* See fate.h. */
#include "txn/fate.h"

#include "sqlite/formats.h"
#include "txn/base_pages.h"
#include "txn/exclusive.h"
#include "txn/txn.h"

bool wrep_fate_is_unseen(const struct wrep_db *db)
{
	return wrep_txn_owner(db) && wrep_txn_owner(db)->closes_unseen &&
	       (db->txn.kind == WREP_TXN_UNJOURNALED || db->txn.kind == WREP_TXN_COPY);
}

void wrep_fate_forget(struct wrep_db *db, struct wrep_handle *handle)
{
	if (handle->watch.process)
		db->w->config.host.watch_process(db->w->config.host_ctx, &handle->watch, 0);
}

void wrep_fate_watch(struct wrep_db *db)
{
	struct wrep_handle *owner = wrep_txn_owner(db);

	if (wrep_fate_is_unseen(db) && owner->watch.process != db->txn.process)
		db->w->config.host.watch_process(db->w->config.host_ctx, &owner->watch,
						 db->txn.process);
}

void wrep_fate_note_write(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
{
	const struct wrep_txn *t = &db->txn;
	bool commits = db->writing->commit_end && off >= db->writing->commit_end;
	struct wrep_base_header before;

	/* Commits are tracked only for the locking styles whose unlock cannot be traced. */
	if (t->kind != WREP_TXN_UNJOURNALED || t->lock == WREP_HOLD_POSIX ||
	    t->lock == WREP_HOLD_OFD)
		return;
	if (!off && len >= WREP_DB_HEADER_BYTES && wrep_base_header(db, true, &before) >= 0)
		commits = wrep_db_counter(bytes) == before.counter + 1;
	db->writing->commit_end = commits ? off + len : 0;
}

void wrep_fate_note_stat(struct wrep_db *db, pid_t tid)
{
	if (db->writing->commit_end && tid == db->txn.tid)
		db->writing->commit_end = UINT64_MAX; /* no later write belongs to it */
}

enum wrep_fate wrep_fate_of_writer(struct wrep_db *db)
{
	const struct wrep_process_watch *watch = &wrep_txn_owner(db)->watch;

	return watch->process ? db->w->config.host.fate_of(db->w->config.host_ctx, watch)
			      : WREP_FATE_UNKNOWN;
}

/* May the last commit be complete? Without an fstat after it, only if no fsync is due and the VFS closes without one. */
static bool may_have_committed(const struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t end = db->writing->commit_end;

	return end == UINT64_MAX ||
	       (end && !wrep_txn_owner(db)->syncs && db->txn.lock != WREP_HOLD_KEPT);
}

bool wrep_fate_is_cut_short(struct wrep_db *db)
{
	const struct wrep_txn *t = &db->txn;
	enum wrep_fate fate;
	enum wrep_unlock unlock;

	if (!wrep_fate_is_unseen(db) || t->state != WREP_TXN_WRITING)
		return false;
	fate = wrep_fate_of_writer(db);
	if (t->kind == WREP_TXN_COPY)
		return fate == WREP_FATE_KILLED;
	unlock = wrep_exclusive_unlock(db);
	if (unlock == WREP_UNLOCK_SEEN || may_have_committed(db) || !t->process)
		return false;
	if (fate == WREP_FATE_KILLED)
		return true;
	/* With locking_mode=EXCLUSIVE only the first commit must write page 1, so a writer that is not suspect needs none. */
	if (t->lock != WREP_HOLD_POSIX && t->lock != WREP_HOLD_OFD)
		return fate == WREP_FATE_UNKNOWN && !wrep_overlay_holds(db->overlay, 0);
	/* Older kernels trace a call a moment after its effect, so the missing call alone does not convict a living writer. */
	if (fate == WREP_FATE_ALIVE)
		return unlock == WREP_UNLOCK_NONE && !wrep_overlay_holds(db->overlay, 0);
	return unlock == WREP_UNLOCK_NONE || !wrep_overlay_holds(db->overlay, 0);
}
