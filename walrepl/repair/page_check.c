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
 * The hash is that of the newest committed content. The file may rightly be older than that: where the
 * applier has not come so far, and for pages that are in the -wal. Those are not judged.
 */
#include "repair/page_check.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/salvage.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/table.h"
#include "pages/capture.h"
#include "pages/pagesum.h"
#include "repair/inside.h"
#include "scope.h"
#include "txn/side_files.h"

#define READS 3 /* of a page, before it counts as damaged */
#define WATCH_MS 5000 /* between two checks that the open files still have their names */

enum verdict { SOUND, DIFFERS, UNREADABLE };

/* Should the files of `db` hold the pages that its hashes describe? An open transaction does not change those pages. */
static bool has_committed_pages(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->life == WREP_LIVE && !db->local.damaged && !db->state.unverified &&
	       wrep_db_is_current(db) && db->files[WREP_DB] && db->state.sum.page_count;
}

/* Can nothing be said now of the pages that an application reads? db->lock held. */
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

/* Is the page, read from the file under this hold of db->lock, what it may be? */
static bool page_is_sound(struct wrep_db *db, uint32_t pgno, const uint8_t *page) REQUIRES(db->lock)
{
	return wrep_page_is_newest(db, pgno, page) || wrep_page_is_in_wal(db, pgno);
}

void wrep_page_damaged(struct wrep_db *db, uint32_t pgno)
{
	uint32_t page_size;

	pthread_mutex_lock(&db->lock);
	page_size = db->state.sum.page_size;
	pthread_mutex_unlock(&db->lock);
	wrep_damagef(db->w, true,
		     "a page of a database file is damaged database=%s page=%u offset=%llu",
		     db->name, pgno, (unsigned long long)(pgno - 1) * page_size);
	pthread_mutex_lock(&db->w->repair->lock);
	db->w->repair->spot_id = db->id;
	db->w->repair->spot_page = pgno;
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
			     db->name, pgno);
}

/* Reads the page into `page` until it `is_good`, from the second time on past the kernel's cache. db->lock held. */
static enum verdict read_page(struct wrep_db *db, uint32_t pgno, uint8_t *page,
			      bool (*is_good)(struct wrep_db *, uint32_t, const uint8_t *))
	REQUIRES(db->lock)
{
	const uint32_t size = db->state.sum.page_size;
	const off_t off = (off_t)(pgno - 1) * size;
	const int fd = db->files[WREP_DB]->fd;
	enum verdict verdict = DIFFERS;

	for (int i = 0; i < READS; i++) {
		const ssize_t n = pread(fd, page, size, off);

		if (n < 0) {
			verdict = UNREADABLE;
			continue;
		}
		memset(page + n, 0, size - (size_t)n);
		if (is_good(db, pgno, page))
			return SOUND;
		wrep_page_uncache(fd, (uint64_t)off, size);
	}
	return verdict;
}

void wrep_page_uncache(int fd, uint64_t off, uint32_t size)
{
	/* The kernel drops only what lies wholly in the range, and caches in units of up to this size. */
	const uint64_t unit = 2U << 20, first = off / unit * unit;

	posix_fadvise(fd, (off_t)first, (off_t)((off + size - first + unit - 1) / unit * unit),
		      POSIX_FADV_DONTNEED);
}

/* The bytes that were read from a file. */
struct piece {
	uint8_t *bytes;
	size_t len;
	uint64_t off;
};

/* Look again, under the lock, at a page that seemed to be damaged. If it is sound, it replaces what was read of it. */
static void look_again(struct wrep_file *f, uint32_t pgno, const struct piece *piece,
		       struct wrep_found *found)
{
	struct wrep_db *db = f->db;
	uint8_t *page;

	pthread_mutex_lock(&db->lock);
	page = in_motion(db) || db->files[WREP_DB] != f ? NULL : malloc(db->state.sum.page_size);
	if (page) {
		const enum verdict verdict = read_page(db, pgno, page, page_is_sound);
		const uint64_t size = db->state.sum.page_size, at = (pgno - 1) * size;
		const uint64_t end = piece->off + piece->len;
		const uint64_t from = at > piece->off ? at : piece->off;
		const uint64_t to = at + size < end ? at + size : end;

		if (verdict != SOUND) {
			found->damaged = pgno;
			found->unreadable = verdict == UNREADABLE;
		} else if (from < to) {
			memcpy(piece->bytes + (from - piece->off), page + (from - at), to - from);
		}
	} else {
		found->in_motion = true;
	}
	pthread_mutex_unlock(&db->lock);
	free(page);
}

struct wrep_found wrep_pages_look(struct wrep_file *f, uint8_t *buf, size_t got, size_t len,
				  uint64_t off)
{
	struct wrep_db *db = f->db;
	struct wrep_found found = {0};
	uint64_t at;
	uint32_t size;

	pthread_mutex_lock(&db->lock);
	size = in_motion(db) || db->files[WREP_DB] != f ? 0 : db->state.sum.page_size;
	/* What lies behind the last page is nobody's. */
	if (size && off + len > (uint64_t)db->state.sum.page_count * size)
		len = off < (uint64_t)db->state.sum.page_count * size
			      ? (size_t)((uint64_t)db->state.sum.page_count * size - off)
			      : 0;
	pthread_mutex_unlock(&db->lock);
	found.in_motion = !size;
	if (!size)
		return found;
	/* A page that was read only in part is read again, whole. */
	for (at = off / size * size; len && at < off + len && !found.damaged; at += size) {
		uint32_t pgno = (uint32_t)(at / size + 1);
		bool whole = at >= off && at + size <= off + got, differs;
		uint64_t hash = whole ? wrep_page_hash(pgno, buf + (at - off), size) : 0;

		pthread_mutex_lock(&db->lock);
		differs = db->state.sum.page_size == size && pgno <= db->state.sum.page_count &&
			  db->state.sum.hash[pgno - 1] && db->state.sum.hash[pgno - 1] != hash;
		pthread_mutex_unlock(&db->lock);
		if (differs)
			look_again(f, pgno, &(struct piece){buf, got, off}, &found);
	}
	return found;
}

/* Does the database file itself hold the newest committed pages? db->lock held. */
static bool file_is_newest(struct wrep_db *db) REQUIRES(db->lock)
{
	const bool is_copied = db->txn.kind == WREP_TXN_COPY || db->txn.kind == WREP_TXN_PLAIN;

	return db->life == WREP_LIVE && !db->state.unverified && !db->local.half_applied &&
	       wrep_db_is_current(db) && db->files[WREP_DB] && db->state.sum.page_count &&
	       (!db->state.wal_mode || (is_copied && !wrep_wal_has_frames(db)));
}

static bool has_its_hash(struct wrep_db *db, uint32_t pgno, const uint8_t *page) REQUIRES(db->lock)
{
	return db->state.sum.hash[pgno - 1] == wrep_page_hash(pgno, page, db->state.sum.page_size);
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

	if (!db->state.sum.hash[pgno - 1] || (whole && has_its_hash(db, pgno, bytes)))
		return true;
	own = malloc(db->state.sum.page_size);
	verdict = own ? read_page(db, pgno, own, has_its_hash) : UNREADABLE;
	is_sound = verdict == SOUND && memcmp(own + off, bytes, len) == 0;
	free(own);
	if (verdict == DIFFERS) {
		atomic_store(&db->w->repair->noted_page, pgno);
		atomic_store(&db->w->repair->noted_id, db->id);
		db->w->up->housekeeping_due(db->w);
	}
	return is_sound;
}

bool wrep_base_is_sound(void *ctx, const uint8_t *bytes, size_t len,
			uint64_t off) UNCHECKED /* the overlay calls it */
{
	struct wrep_db *db = ctx;
	const uint64_t size = db->state.sum.page_size, end = db->state.sum.page_count * size;

	if (!file_is_newest(db))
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

bool wrep_pages_are_sound(struct wrep_file *f, uint8_t *buf, size_t got, size_t len, uint64_t off)
{
	const struct wrep_found found = wrep_pages_look(f, buf, got, len, off);

	wrep_found_repair(f->db, &found);
	if (!found.in_motion || found.damaged)
		return !found.damaged;
	LOCK_SCOPE(f->db->lock);
	return !f->db->local.damaged; /* another thread has just found that, so nothing was checked */
}
