/* See held.h. */
#include "db/held.h"

#include <string.h>
#include "whole.h"

static bool has_hashes(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->life == WREP_LIVE && !db->state.unverified && !wrep_db_is_kept(db) &&
	       !db->local.left_behind && db->state.sum.page_count;
}

static uint64_t file_version(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->extra->wal_frames ? db->extra->file_version : db->local.version;
}

/* A commit that was not noted has made the history worthless. */
static bool has_history(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->extra->superseded.last == db->state.version;
}

static uint64_t oldest_known(const struct wrep_db *db) REQUIRES(db->lock)
{
	return has_history(db) ? db->extra->superseded.first : db->state.version;
}

struct wrep_superseded *wrep_held_history(struct wrep_db *db)
{
	const bool is_needed = has_hashes(db) && (!db->state.plain || db->opens);

	return is_needed ? &wrep_db_extra(db)->superseded : NULL;
}

void wrep_held_retire(struct wrep_db *db)
{
	if (db->extra->superseded.last)
		wrep_superseded_retire(&wrep_db_extra(db)->superseded, file_version(db));
}

void wrep_held_note_frames(struct wrep_db *db, uint32_t frame_count)
{
	if (frame_count == db->extra->wal_frames)
		return;
	if (!frame_count || !db->extra->wal_frames) {
		wrep_db_extra(db)->file_version = db->local.version;
		wrep_numbers_clear(&wrep_db_extra(db)->copied_pages);
	}
	wrep_db_extra(db)->wal_frames = frame_count;
	wrep_held_retire(db);
}

void wrep_held_note_commit(struct wrep_db *db)
{
	struct wrep_wal_position at;

	if (!wrep_wal_content_position(db->capture, &at))
		wrep_held_note_frames(db, at.frame_count);
}

int wrep_held_checkpoint(struct wrep_db *db, int fd, const void *pages, size_t len, uint64_t off)
{
	const uint32_t size = db->state.sum.page_size;
	const int rc = rlog_write_all(fd, pages, len, off);
	struct wrep_numbers *copied = &wrep_db_extra(db)->copied_pages;
	bool is_noted = db->extra->wal_frames && wrep_held_is_known(db) && len % size == 0;

	for (size_t at = 0; is_noted && at < len; at += size) {
		const uint32_t pgno = (uint32_t)((off + at) / size + 1);
		const uint64_t hash =
			rc ? 0 : wrep_page_hash(pgno, (const uint8_t *)pages + at, size);

		is_noted = !wrep_numbers_set(copied, pgno, hash, 0);
	}
	if (!is_noted)
		wrep_numbers_clear(copied);
	return rc;
}

bool wrep_held_is_known(const struct wrep_db *db)
{
	return has_hashes(db) && !db->local.half_applied && db->files[WREP_DB] &&
	       db->local.version >= oldest_known(db);
}

bool wrep_held_lacks_file_version(const struct wrep_db *db)
{
	return file_version(db) < oldest_known(db);
}

static uint64_t newest_hash(const struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock)
{
	return pgno <= db->state.sum.page_count ? db->state.sum.hash[pgno - 1] : 0;
}

bool wrep_held_was_committed(const struct wrep_db *db, uint32_t pgno, uint64_t hash)
{
	return hash == newest_hash(db, pgno) ||
	       (has_history(db) && wrep_superseded_has(&db->extra->superseded, hash));
}

bool wrep_held_allows(const struct wrep_db *db, uint32_t pgno, const uint8_t *page, uint64_t hash)
{
	const uint64_t *copied;
	bool was_missing;

	if (!newest_hash(db, pgno) || hash == newest_hash(db, pgno))
		return true;
	copied = wrep_numbers_find(&db->extra->copied_pages, pgno);
	was_missing = has_history(db) && wrep_superseded_lacks(&db->extra->superseded, pgno);
	if (!copied)
		return was_missing || wrep_held_was_committed(db, pgno, hash);
	/* A later checkpoint may have cut the page off, before the database grew again. */
	return !*copied || *copied == hash ||
	       ((was_missing || wrep_held_lacks_file_version(db)) && !page[0] &&
		!memcmp(page, page + 1, db->state.sum.page_size - 1));
}

bool wrep_held_has_cut_page(const struct wrep_db *db, uint32_t pgno)
{
	const struct wrep_superseded *s = &db->extra->superseded;

	return pgno > db->state.sum.page_count && has_history(db) &&
	       !wrep_held_lacks_file_version(db) && wrep_superseded_has_cut(s, pgno) &&
	       !wrep_superseded_lacks(s, pgno);
}

bool wrep_held_is_copied(const struct wrep_db *db, uint32_t pgno)
{
	const uint64_t *copied = wrep_numbers_find(&db->extra->copied_pages, pgno);

	return copied && *copied == newest_hash(db, pgno);
}
