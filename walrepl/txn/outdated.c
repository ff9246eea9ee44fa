/* See outdated.h. */
#include "txn/outdated.h"

#include <errno.h>
#include "base/report.h"
#include "kind/role.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/base_pages.h"
#include "txn/txn.h"

static bool may_lose_its_lock(const struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_handle *owner = wrep_txn_owner(db);

	return db->txn.kind == WREP_TXN_UNJOURNALED && owner &&
	       (db->txn.lock == WREP_HOLD_POSIX || wrep_opens_as(owner->flags, WREP_SQLITE));
}

/* May the owner commit a page 1 with that counter? */
static bool is_current(struct wrep_db *db, uint32_t counter) REQUIRES(db->lock)
{
	struct wrep_base_header before;

	return wrep_base_header(db, false, &before) <= 0 ||
	       (int32_t)(counter - before.counter) > 0 ||
	       wrep_txn_owner(db)->counter == before.counter;
}

static bool may_have_missed_a_commit(const struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_txn_owner(db)->opened_version != db->local.version;
}

static bool refuse(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_base_is_damaged(db, 0))
		return true;
	wrep_logf(db->w, 'W',
		  "refused pages that are outdated, or only part of a transaction: a connection "
		  "without a journal has lost its lock or cannot roll back, and must be reopened "
		  "database=%s",
		  db->name);
	return true;
}

/* May the owner's page cache hold a transaction that was lost? Another connection's commit ends the
 * doubt, because SQLite discards its cache when it finds a new counter. */
static bool has_doubted_cache(struct wrep_db *db, const struct wrep_handle *owner)
	REQUIRES(db->lock)
{
	struct wrep_base_header before;

	return owner->doubted_counter && (wrep_base_header(db, false, &before) < 0 ||
					  before.counter == owner->doubted_counter);
}

bool wrep_outdated_refuses_write(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
{
	struct wrep_handle *owner = wrep_txn_owner(db);

	if (owner && has_doubted_cache(db, owner)) {
		if (db->txn.kind == WREP_TXN_UNJOURNALED)
			wrep_txn_abort(db, WREP_ABORT_REVOKING, NULL, -EIO);
		else if (db->txn.kind == WREP_TXN_JOURNALED)
			wrep_txn_abort_journaled(db, NULL);
		return refuse(db);
	}
	if (off || len < WREP_DB_HEADER_BYTES || !owner)
		return false;
	if (!may_lose_its_lock(db)) {
		owner->counter = wrep_db_counter(bytes);
		return false;
	}
	/* A commit writes page 1 first. A rollback follows other writes or a refusal, unless only freed pages were spilled. */
	return !wrep_overlay_dirty(db->overlay) && !owner->refused &&
	       may_have_missed_a_commit(db) && !is_current(db, wrep_db_counter(bytes)) &&
	       refuse(db);
}

void wrep_outdated_note_write(struct wrep_db *db, uint64_t end)
{
	if (!db->writing->first_end)
		db->writing->first_end = end;
	else if (db->writing->first_end == end)
		db->writing->rewrites_first = true;
}

void wrep_outdated_note_journal(struct wrep_db *db)
{
	struct wrep_base_header after;

	if (may_lose_its_lock(db) && wrep_base_header(db, true, &after) > 0 &&
	    is_current(db, after.counter))
		wrep_txn_owner(db)->counter = after.counter;
}

bool wrep_outdated_refuses_commit(struct wrep_db *db, bool is_synced)
{
	struct wrep_base_header after;

	if (!may_lose_its_lock(db) || wrep_base_header(db, true, &after) <= 0)
		return false;
	if (is_current(db, after.counter)) {
		wrep_txn_owner(db)->counter = after.counter;
		return false;
	}
	/* This also refuses the pages that a dead writer has spilled, or that a ROLLBACK with journal_mode=OFF leaves
	 * behind. */
	if (wrep_base_is_restored(db) <= 0)
		return refuse(db);
	if (!wrep_overlay_holds(db->overlay, 0) || db->txn.differs || !may_have_missed_a_commit(db))
		return false;
	/* Two writers that add one to the same number write the same bytes, and so does the rollback of a spill that changed
	 * nothing. A failed fsync suits both. Without one, a refusal revokes every handle. It is therefore put off for a likely
	 * rollback, which writes its spilled pages again. */
	if (is_synced || !db->writing->rewrites_first || !after.counter)
		return refuse(db);
	wrep_logf(db->w, 'W',
		  "a transaction changed nothing: it was rolled back, or had lost its lock and "
		  "repeated another's commit; reopen its connection database=%s",
		  db->name);
	wrep_txn_owner(db)->doubted_counter = after.counter;
	return false;
}
