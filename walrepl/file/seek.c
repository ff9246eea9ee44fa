/* Finds the holes of a replicated file, for SEEK_DATA and SEEK_HOLE.
 *
 * A hole is a page that nobody has written: it has no hash, and is not in the overlay. The backing file is not asked. It may have
 * lost a page by damage, which only a read would notice. */
#include "seek.h"

#include <sys/param.h>
#include "db/db.h"
#include "file/file.h"
#include "pages/overlay.h"
#include "record/entry.h"
#include "scope.h"

/* Do the hashes and the overlay describe what a read of `f` returns? */
static bool knows_holes(const struct wrep_db *db, const struct wrep_file *f) REQUIRES(db->lock)
{
	const bool is_regular =
		db->state.plain || (!db->state.sum.page_count && db->txn.kind == WREP_TXN_PLAIN);

	return is_regular && db->life == WREP_LIVE && db->files[WREP_DB] == f &&
	       !db->state.unverified && !db->local.half_applied && wrep_db_is_current(db);
}

static bool is_data(const struct wrep_db *db, uint64_t page) REQUIRES(db->lock)
{
	return (page < db->state.sum.page_count && db->state.sum.hash[page]) ||
	       (db->overlay && wrep_overlay_holds_page(db->overlay, page * WREP_PLAIN_PAGE_BYTES));
}

uint64_t wrep_file_seek(struct wrep_file *f, uint64_t off, uint64_t size, bool finds_data)
{
	uint64_t page = off / WREP_PLAIN_PAGE_BYTES;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return finds_data ? off : size;
	LOCK_SCOPE(f->db->lock);
	if (!knows_holes(f->db, f))
		return finds_data ? off : size;
	while (page * WREP_PLAIN_PAGE_BYTES < size && is_data(f->db, page) != finds_data)
		page++;
	return MIN(MAX(page * WREP_PLAIN_PAGE_BYTES, off), size);
}
