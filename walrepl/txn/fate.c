/* See fate.h. */
#include "txn/fate.h"

#include "base/io.h"
#include "base/work.h"
#include "db/attach.h"
#include "db/table.h"
#include "pages/overlay.h"
#include "sqlite/formats.h"
#include "txn/base_pages.h"
#include "txn/exclusive.h"
#include "txn/sender.h"
#include "txn/txn.h"
#include "txn/waits.h"

#define MIN_PAGE_BYTES 512u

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

static void forget_replaced(struct wrep_progress *p)
{
	wrep_overlay_close(p->replaced);
	p->replaced = NULL;
}

/* Copies `len` bytes at `off` from one overlay of the database to another. */
static bool copy(struct wrep_db *db, struct wrep_overlay *to, struct wrep_overlay *from, size_t len,
		 uint64_t off) REQUIRES(db->lock)
{
	const int fd = db->files[WREP_DB]->fd;
	uint8_t bytes[4096];

	for (size_t done = 0; done < len; done += sizeof bytes) {
		const size_t part = len - done < sizeof bytes ? len - done : sizeof bytes;
		const ssize_t got = wrep_overlay_read(from, fd, bytes, part, off + done);

		if (got < 0 || (got && wrep_overlay_write(to, fd, bytes, (size_t)got, off + done)))
			return false;
	}
	return true;
}

/* Saves what the coming write replaces, if it is part of a commit that follows others and extends the file. */
static void save_replaced(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
	REQUIRES(db->lock)
{
	struct wrep_progress *p = &db->writing->progress;
	const uint64_t size = wrep_overlay_size(db->overlay);
	uint32_t page_size, page_count;

	if (!off || !p->commit_end)
		forget_replaced(p);
	if (!off && p->commit_end && (p->has_commit || p->kept_lock) &&
	    wrep_db_header_parse(bytes, &page_size, &page_count) &&
	    (uint64_t)page_count * page_size > size &&
	    wrep_overlay_open(&p->replaced, db->w->config.data_fd, size))
		p->replaced = NULL;
	if (p->replaced && off < wrep_overlay_size(p->replaced) &&
	    !copy(db, p->replaced, db->overlay, len, off))
		forget_replaced(p);
}

/* The size that the header names, as written. 0: it names none, or the file is shorter. */
static uint64_t counted_bytes(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_base_header h;

	if (wrep_base_header(db, true, &h) <= 0)
		return 0;
	const uint64_t size = wrep_overlay_size(db->overlay);
	const uint64_t bytes = h.page_count ? (uint64_t)h.page_count * h.page_size : size;

	return bytes <= size ? bytes : 0;
}

/* Has a writer that kept its lock extended the database, from page 1 to the new end? That commit is whole, although it has not raised
 * the change counter. */
static bool has_extended(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_progress *p = &db->writing->progress;
	const uint64_t end = p->kept_lock ? counted_bytes(db) : 0;

	return end > wrep_version_bytes(&db->state) && p->top_end >= end;
}

void wrep_fate_note_write(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
{
	const struct wrep_handle *owner = wrep_txn_owner(db);
	struct wrep_progress *p = &db->writing->progress;
	const bool may_keep_lock = db->sender.may_keep_lock;
	bool commits = p->commit_end && off >= p->commit_end;
	struct wrep_base_header before;

	db->sender.may_keep_lock = true;
	if (db->txn.kind != WREP_TXN_UNJOURNALED)
		return;
	p->has_commit |= p->commit_end && !commits;
	if (!off && len >= WREP_DB_HEADER_BYTES && wrep_base_header(db, true, &before) >= 0) {
		commits = wrep_db_counter(bytes) == before.counter + 1;
		p->has_commit |= has_extended(db);
		p->top_end = 0;
	} else if (!p->wrote_ms && may_keep_lock && owner && owner->counter) {
		p->kept_lock = wrep_base_header(db, false, &before) > 0 &&
			       owner->counter == before.counter;
	}
	if (len > 1 && off + len > p->top_end) /* a single byte only extends the file */
		p->top_end = off + len;
	p->commit_end = commits ? off + len : 0;
	p->wrote_ms = wrep_now_ms();
	p->has_paused = p->is_refused = false;
	save_replaced(db, bytes, len, off);
}

void wrep_fate_note_stat(struct wrep_db *db, pid_t tid)
{
	struct wrep_progress *p = &db->writing->progress;

	p->has_commit |= p->commit_end && !p->is_refused && tid == db->txn.tid;
}

void wrep_fate_note_refusal(struct wrep_db *db)
{
	db->writing->progress.is_refused = true;
}

void wrep_fate_note_pause(struct wrep_db *db)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_progress *p = &db->writing->progress;
	const pid_t process = db->txn.process;

	if (!p->has_paused && wrep_now_ms() - p->wrote_ms >= WREP_PAUSE_MS)
		p->has_paused = !process || !(config->host.is_killed(config->host_ctx, process) ||
					      config->host.has_ended(config->host_ctx, process));
}

enum wrep_fate wrep_fate_of_writer(struct wrep_db *db)
{
	const struct wrep_process_watch *watch = &wrep_txn_owner(db)->watch;

	return watch->process ? db->w->config.host.fate_of(db->w->config.host_ctx, watch)
			      : WREP_FATE_UNKNOWN;
}

/* Opens and stats wait for this as for an abort. */
static void drop_cache(struct wrep *w, struct wrep_work *work)
{
	wrep_db_invalidate(work->db, WREP_DB, 0, 0);
	pthread_mutex_lock(&work->db->lock);
	work->db->sender.aborts--;
	pthread_mutex_unlock(&work->db->lock);
	wrep_work_end(work, 0);
	wrep_waits_look(w);
}

static bool overtakes(const struct wrep_work *work)
{
	return true;
}

void wrep_fate_undo_unfinished(struct wrep_db *db)
{
	static const struct wrep_work_ops ops = {.name = "unfinished commit",
						 .run = drop_cache,
						 .cancel = drop_cache,
						 .overtakes = overtakes};
	struct wrep_progress *p = &db->writing->progress;

	if (!p->replaced || db->txn.state != WREP_TXN_WRITING || counted_bytes(db))
		return;
	bool is_undone = !wrep_overlay_truncate(db->overlay, wrep_overlay_size(p->replaced));

	for (uint32_t unit = 0;
	     is_undone && (unit = wrep_overlay_next(p->replaced, MIN_PAGE_BYTES, unit + 1));)
		is_undone = copy(db, db->overlay, p->replaced, MIN_PAGE_BYTES,
				 (uint64_t)(unit - 1) * MIN_PAGE_BYTES);
	db->txn.failed |= !is_undone;
	forget_replaced(p);

	struct wrep_work *work = wrep_db_work_make(sizeof *work, &ops, db);

	db->sender.aborts++;
	wrep_work_is_about(work, db->id);
	wrep_txn_push_later(db, work);
}

bool wrep_fate_holds_commit(struct wrep_db *db, bool has_exited)
{
	const struct wrep_progress *p = &db->writing->progress;
	const struct wrep_handle *owner = wrep_txn_owner(db);
	const enum wrep_hold lock = db->txn.lock;

	if (db->txn.state != WREP_TXN_WRITING || db->txn.failed || !owner)
		return false;
	if (p->has_commit || (p->kept_lock && !owner->syncs) || has_extended(db))
		return true;
	const uint64_t end = counted_bytes(db);

	if (!p->commit_end || p->is_refused || !end)
		return false;
	if (p->top_end >= end)
		return true;
	/* The bytes do not tell. The commit counts as cut short if the writer may be one whose fsync, unlock or stat was due. */
	const bool has_shown_an_end = owner->counter && db->sender.lacked_journal;

	if (p->has_paused && !(has_shown_an_end && owner->syncs))
		return true;
	if (lock >= WREP_HOLD_KEPT)
		return has_exited && !has_shown_an_end;
	return !owner->syncs;
}

bool wrep_fate_is_idle(struct wrep_db *db)
{
	const struct wrep_progress *p = &db->writing->progress;

	return p->has_paused && wrep_fate_holds_commit(db, false) &&
	       p->top_end <= counted_bytes(db);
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
	if (unlock == WREP_UNLOCK_SEEN || !t->process ||
	    wrep_fate_holds_commit(db, fate == WREP_FATE_EXITS))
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
