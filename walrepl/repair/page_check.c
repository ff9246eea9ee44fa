/* Noticing a page of a database file that is not what was committed: a bit that flipped on the disk, a
 * write that the disk lost, somebody's hand in the data directory.
 *
 * Every page has its hash in memory (pagesum.h), so every page that is read can be told from a damaged
 * one: those that applications read, before they get it, and all others by a thread that reads the
 * databases from the disk, slowly, once in a period (scrubber.c). The mender repairs what is found (mender.h).
 *
 * One read proves nothing: a page counts as damaged only if further reads from the disk fail or differ too. A read that fails
 * says nothing about the content, so it never takes the only copy of a database out of service.
 *
 * The file may rightly be older than the newest commit. db/held.h says which content a page may have.
 */
#include "repair/page_check.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "apply/salvage.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/held.h"
#include "db/table.h"
#include "pages/capture.h"
#include "pages/pagesum.h"
#include "repair/inside.h"
#include "scope.h"

#define WATCH_MS 5000 /* between two checks that the open files still have their names */

enum verdict { SOUND, DIFFERS, UNREADABLE };

/* Should the files of `db` hold the pages that its hashes describe? An open transaction does not change those pages. */
static bool has_committed_pages(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->life == WREP_LIVE && !db->local.damaged && !db->state.unverified &&
	       wrep_db_is_current(db) && db->files[WREP_DB] && db->state.sum.page_count;
}

/* Does the file lack the newest version, or is it being written? */
static bool in_motion(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !has_committed_pages(db) || db->overlay || db->pending;
}

bool wrep_page_is_newest(const struct wrep_db *db, uint32_t pgno, const uint8_t *page)
{
	uint64_t hash;

	if (!has_committed_pages(db) || pgno > db->state.sum.page_count)
		return true;
	hash = db->state.sum.hash[pgno - 1];
	return !hash || hash == wrep_page_hash(pgno, page, db->state.sum.page_size);
}

bool wrep_page_is_in_wal(struct wrep_db *db, uint32_t pgno)
{
	if (!db->capture)
		wrep_file_unref(wrep_db_file(db, WREP_WAL));
	if (!db->capture)
		return false;
	if (wrep_db_is_fenced(db))
		wrep_capture_forget(db->capture);
	return wrep_wal_content_holds(db->capture, pgno, db->state.sum.hash[pgno - 1]);
}

static bool has_frame(struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock)
{
	uint64_t offset;

	return wrep_page_is_in_wal(db, pgno) ||
	       (db->capture &&
		(wrep_wal_content_find(db->capture, db->state.sum.page_size, &pgno, 1, &offset) ||
		 offset));
}

bool wrep_page_is_sound(struct wrep_db *db, uint32_t pgno, const uint8_t *page)
{
	const uint32_t size = db->state.sum.page_size;
	const uint64_t hash = wrep_page_hash(pgno, page, size);

	if (wrep_held_has_cut_page(db, pgno))
		return wrep_held_was_committed(db, pgno, hash) ||
		       (!page[0] && !memcmp(page, page + 1, size - 1));
	if (wrep_held_allows(db, pgno, page, hash))
		return true;
	/* A full disk may have stopped the overlay halfway into the file. Readers get those bytes from the overlay. */
	if (db->overlay && !wrep_db_is_current(db) &&
	    wrep_overlay_next(db->overlay, size, pgno) == pgno)
		return true;
	return wrep_held_lacks_file_version(db) && !wrep_held_is_copied(db, pgno) &&
	       has_frame(db, pgno);
}

void wrep_page_damaged(struct wrep_db *db, uint32_t pgno)
{
	uint32_t page_size;

	pthread_mutex_lock(&db->lock);
	page_size = db->state.sum.page_size;
	pthread_mutex_unlock(&db->lock);
	if (pgno == WREP_IN_WAL)
		wrep_damagef(db->w, true, "the -wal of a database is damaged database=%s",
			     db->name);
	else
		wrep_damagef(db->w, true,
			     "a page of a database file is damaged database=%s page=%u offset=%llu",
			     db->name, pgno, (unsigned long long)(pgno - 1) * page_size);
	pthread_mutex_lock(&db->w->repair->lock);
	db->w->repair->spot_id = db->id;
	db->w->repair->spot_page = pgno == WREP_IN_WAL ? 0 : pgno;
	pthread_mutex_unlock(&db->w->repair->lock);
	db->w->up->damaged(db->w, NULL, db);
}

bool wrep_has_only_copy(struct wrep *w)
{
	struct rlog_status status;
	unsigned voters = 0;

	rlog_status(w->log, &status);
	for (unsigned i = 0; i < status.member_count; i++)
		voters += status.members[i].role == RLOG_VOTER;
	return status.view.leader_id == w->node_id && voters == 1;
}

static void page_unreadable(struct wrep_db *db, uint32_t pgno)
{
	if (!wrep_has_only_copy(db->w))
		wrep_page_damaged(db, pgno);
	else
		wrep_damagef(db->w, true,
			     "the disk cannot read a page: check the disk, and keep the file, "
			     "because the next read tries again database=%s page=%u",
			     db->name, pgno == WREP_IN_WAL ? 0 : pgno);
}

/* Reads the page into `page` until it is sound, from the second time on past the kernel's cache. db->lock held. */
static enum verdict read_page(struct wrep_db *db, uint32_t pgno, uint8_t *page) REQUIRES(db->lock)
{
	const uint32_t size = db->state.sum.page_size;
	const off_t off = (off_t)(pgno - 1) * size;
	const int fd = db->files[WREP_DB]->fd;
	enum verdict verdict = DIFFERS;

	for (int i = 0; i < WREP_READS; i++) {
		const ssize_t n = pread(fd, page, size, off);

		if (n < 0) {
			verdict = UNREADABLE;
			continue;
		}
		memset(page + n, 0, size - (size_t)n);
		if (wrep_page_is_sound(db, pgno, page))
			return SOUND;
		wrep_page_uncache(fd, (uint64_t)off, size);
	}
	return verdict;
}

/* The page size, if the pages of `f` can be judged now. Otherwise 0, and `found` says so. */
static uint32_t judged_size(const struct wrep_file *f, struct wrep_found *found)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	const bool is_judged = db->files[WREP_DB] == f && !db->local.damaged && wrep_held_is_known(db);

	found->in_motion |= !is_judged || in_motion(db);
	db->local.has_unchecked_reads |= !is_judged && db->opens && wrep_db_holds_database(db);
	return is_judged ? db->state.sum.page_size : 0;
}

/* Look again at a page that seemed to be damaged. If it is sound, it replaces what was read of it. */
static void look_again(struct wrep_db *db, uint32_t pgno, const struct wrep_piece *piece,
		       struct wrep_found *found) REQUIRES(db->lock)
{
	const size_t size = db->state.sum.page_size;
	uint8_t *page = malloc(size);
	const enum verdict verdict = page ? read_page(db, pgno, page) : UNREADABLE;

	if (!page) {
		found->lacks_memory = found->in_motion = true;
	} else if (verdict == SOUND) {
		wrep_piece_correct(piece, &(struct wrep_piece){page, size, (pgno - 1) * size});
	} else {
		found->damaged = pgno;
		found->unreadable = verdict == UNREADABLE;
	}
	free(page);
}

struct wrep_found wrep_pages_look(struct wrep_file *f, uint8_t *buf, size_t got, size_t len,
				  uint64_t off)
{
	struct wrep_db *db = f->db;
	struct wrep_found found = {0};
	uint64_t end;
	uint32_t size;

	pthread_mutex_lock(&db->lock);
	size = judged_size(f, &found);
	end = MIN(off + len, (uint64_t)db->state.sum.page_count * size);
	pthread_mutex_unlock(&db->lock);
	if (off >= end)
		return found;
	for (uint64_t at = off / size * size; at < end && !found.damaged; at += size) {
		const uint32_t pgno = (uint32_t)(at / size + 1);
		const bool is_whole = at >= off && at + size <= off + got;
		const uint8_t *page = is_whole ? buf + (at - off) : NULL;
		const uint64_t hash = page ? wrep_page_hash(pgno, page, size) : 0;
		LOCK_SCOPE(db->lock);

		if (judged_size(f, &found) != size)
			break;
		if (pgno > db->state.sum.page_count || !db->state.sum.hash[pgno - 1])
			continue;
		/* A page that was read only in part is read again, whole. */
		if (!page || !wrep_held_allows(db, pgno, page, hash))
			look_again(db, pgno, &(struct wrep_piece){buf, got, off}, &found);
	}
	return found;
}

bool wrep_page_is_damaged(struct wrep_db *db, uint32_t pgno)
{
	struct wrep_found found = {0};

	if (wrep_held_is_known(db))
		look_again(db, pgno, &(struct wrep_piece){0}, &found);
	return found.damaged && !found.unreadable;
}

void wrep_damage_note(struct wrep_db *db, uint32_t pgno)
{
	if (db->local.damaged)
		return;
	atomic_store(&db->w->repair->noted_page, pgno);
	atomic_store(&db->w->repair->noted_id, db->id);
	db->w->up->housekeeping_due(db->w);
}

/* `bytes` were read from `off` within the page. A bad read fails, and the damage is noted if further reads
 * confirm it. db->lock held. */
static bool base_page_is_sound(struct wrep_db *db, uint32_t pgno, const uint8_t *bytes, size_t len,
			       size_t off) REQUIRES(db->lock)
{
	const bool whole = len == db->state.sum.page_size;
	enum verdict verdict;
	uint8_t *own;
	bool is_sound;

	if (!db->state.sum.hash[pgno - 1] || (whole && wrep_page_is_sound(db, pgno, bytes)))
		return true;
	own = malloc(db->state.sum.page_size);
	verdict = own ? read_page(db, pgno, own) : UNREADABLE;
	is_sound = verdict == SOUND && memcmp(own + off, bytes, len) == 0;
	free(own);
	if (verdict == DIFFERS)
		wrep_damage_note(db, pgno);
	return is_sound;
}

bool wrep_base_is_sound(void *ctx, const uint8_t *bytes, size_t len,
			uint64_t off) UNCHECKED /* the overlay calls it */
{
	struct wrep_db *db = ctx;
	const uint64_t size = db->state.sum.page_size, end = db->state.sum.page_count * size;

	if (!wrep_held_is_known(db))
		return true;
	for (uint64_t at = off / size * size; at < off + len && at < end; at += size) {
		const uint32_t pgno = (uint32_t)(at / size + 1);
		const uint64_t from = at > off ? at : off;
		const uint64_t to = at + size < off + len ? at + size : off + len;

		if (!base_page_is_sound(db, pgno, bytes + (from - off), to - from, from - at))
			return false;
	}
	return true;
}

void wrep_noted_damage_repair(struct wrep *w)
{
	const uint64_t id = atomic_exchange(&w->repair->noted_id, 0);
	struct wrep_db *db = id ? wrep_db_by_id(w, id) : NULL;

	if (db)
		wrep_page_damaged(db, atomic_load(&w->repair->noted_page));
	wrep_db_unref(db);
	if (rlog_clock_ms() - w->repair->watched_ms < WATCH_MS || !wrep_is_ready(w))
		return;
	w->repair->watched_ms = rlog_clock_ms();
	WREP_EACH_USED_DB(db, w)
		wrep_salvage_watch(db);
}

void wrep_found_repair(struct wrep_db *db, const struct wrep_found *found)
{
	if (found->missing)
		wrep_db_missing(db);
	else if (found->unreadable)
		page_unreadable(db, found->damaged);
	else if (found->damaged)
		wrep_page_damaged(db, found->damaged);
}

/* Checks the pages that a newer commit has cut off, for a reader of an older version. They are about to go, so they need no repair. */
static bool cut_pages_are_sound(struct wrep_file *f, const struct wrep_piece *piece)
{
	struct wrep_db *db = f->db;
	struct wrep_found found = {0};
	LOCK_SCOPE(db->lock);
	const uint64_t size = judged_size(f, &found);

	if (!size)
		return true;
	for (uint64_t at = MAX(piece->off / size, db->state.sum.page_count) * size;
	     at < piece->off + piece->len && !found.damaged; at += size)
		if (wrep_held_has_cut_page(db, (uint32_t)(at / size + 1)))
			look_again(db, (uint32_t)(at / size + 1), piece, &found);
	if (found.damaged)
		wrep_damagef(db->w, true,
			     "a page of a former version is damaged database=%s page=%u", db->name,
			     found.damaged);
	return !found.damaged && !found.lacks_memory;
}

bool wrep_pages_are_sound(struct wrep_file *f, uint8_t *buf, size_t got, size_t len, uint64_t off)
{
	const struct wrep_found found = wrep_pages_look(f, buf, got, len, off);

	wrep_found_repair(f->db, &found);
	if (found.damaged || found.lacks_memory)
		return false;
	if (!cut_pages_are_sound(f, &(struct wrep_piece){buf, got, off}))
		return false;
	if (!found.in_motion)
		return true;
	LOCK_SCOPE(f->db->lock);
	return !f->db->local.damaged; /* another thread has just found that, so nothing was checked */
}
