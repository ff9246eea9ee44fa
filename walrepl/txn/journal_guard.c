/* See journal_guard.h.
 *
 * SQLite writes the header of a journal at once, and each record in three writes ("Database File Format", section 3):
 *
 *	| page number, 4 bytes | the page before the transaction | checksum, 4 bytes |
 *
 * Records begin at multiples of 8. The kernel may split the page, but not the numbers. An engine that cuts its writes in
 * another way needs SQLite's locks.
 */
#include "txn/journal_guard.h"

#include <errno.h>
#include "base/io.h"
#include "base/report.h"
#include "bytes.h"
#include "db/users.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/base_pages.h"
#include "txn/encrypted.h"
#include "txn/proxy.h"
#include "txn/side_files.h"
#include "txn/txn.h"
#include "txn/waits.h"

#define NUMBER_BYTES 4
#define LOOK_MS 2
#define LINES_A_MINUTE 6

static int refuse(struct wrep_db *db, const char *what, int error) REQUIRES(db->lock)
{
	if (rlog_allowance_take(&wrep_db_extra(db)->refusal_lines, wrep_now_ms(), LINES_A_MINUTE,
				RLOG_MINUTE_MS))
		wrep_logf(db->w, 'W',
			  "refused %s: a connection writes without its lock on this database, and "
			  "must be reopened database=%s",
			  what, db->name);
	return error;
}

/* ---- one author ---------------------------------------------------------------------------------- */

/* Is the handle that began the present -journal still there? */
static bool has_author(const struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_journal_author *a = &db->extra->author;

	return a->handle && a->file == db->files[WREP_JOURNAL] && !a->file->lost;
}

static bool is_author(const struct wrep_db *db, const struct wrep_handle *handle) REQUIRES(db->lock)
{
	return has_author(db) && db->extra->author.handle == handle;
}

static bool is_in_use(const struct wrep_db *db) REQUIRES(db->lock)
{
	return has_author(db) && db->extra->author.is_at_work;
}

bool wrep_journal_author_syncs(const struct wrep_db *db)
{
	return has_author(db) && db->extra->author.handle->was_synced;
}

void wrep_journal_note_close(struct wrep_db *db, const struct wrep_handle *handle,
			     const struct wrep_op *flush)
{
	if (!handle || db->extra->author.handle != handle)
		return;
	wrep_db_extra(db)->author.is_at_work = false;
	/* A child's close of an inherited descriptor may look like the author's own, until the author's next write. */
	if (!flush || (flush->tid && flush->tid == db->txn.tid))
		wrep_db_extra(db)->author.handle = NULL;
}

int wrep_journal_admit_open(struct wrep_db *db, int error, struct wrep_op *op)
{
	if (!is_in_use(db))
		return 0;
	/* A dying process loses its locks before it closes the journal, so the next writer waits for that close in its open.
	 * It cannot wait in a write, because the close needs the kernel's lock on the file. */
	return wrep_wait_is_late(op) ? refuse(db, "a second writer of the -journal", error)
				     : wrep_wait_change(op, NULL, 0, LOOK_MS);
}

int wrep_journal_admit_page(struct wrep_db *db, const struct wrep_op *op)
{
	if (db->txn.kind != WREP_TXN_JOURNALED || !op->handle || op->handle->writes)
		return 0;
	return is_in_use(db) ? refuse(db, "a second writer of the database", -EPERM) : 0;
}

/* ---- only the pages that the database has -------------------------------------------------------- */

static int refuse_outdated(struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_base_is_damaged(db, 0) ? -EPERM
					   : refuse(db, "a journal of outdated pages", -EPERM);
}

static int admit_header(struct wrep_db *db, const struct wrep_journal_header *h,
			struct wrep_handle *handle) REQUIRES(db->lock)
{
	struct wrep_base_header base;
	const int rc = wrep_base_header(db, true, &base);

	if (rc < 0)
		return rc;
	if (db->txn.kind == WREP_TXN_JOURNALED)
		return refuse(db, "a journal over an unfinished one", -EPERM);
	/* A rollback cuts the file to that size. A file that is too short already loses nothing by it. */
	if ((uint64_t)h->page_count * h->page_size < (uint64_t)base.page_count * base.page_size &&
	    base.page_count <= db->state.sum.page_count)
		return refuse_outdated(db);
	handle->began_journal = true;
	wrep_proxy_note_writer(db, handle);
	wrep_db_extra(db)->author = (struct wrep_journal_author){.handle = handle,
								 .file = db->files[WREP_JOURNAL],
								 .is_at_work = true,
								 .page_size = h->page_size,
								 .page_count = h->page_count,
								 .counter = base.counter};
	return 0;
}

/* Admits the magic, which makes the journal hot. -EPERM if another node has committed since the records were written. */
static int admit_magic(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_base_header base;
	const int rc = wrep_base_header(db, true, &base);

	if (rc < 0)
		return rc;
	return base.counter == db->extra->author.counter || db->txn.kind == WREP_TXN_JOURNALED
		       ? 0
		       : refuse_outdated(db);
}

/* Admits bytes of a journaled page only if the database has the same. 0, -EPERM or -errno. SQLite
 * journals a database in WAL mode only to leave that mode. Between removing the -wal and taking the
 * EXCLUSIVE lock, it does not notice another connection's commit through a new -wal. */
static int admit_page_bytes(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(db->lock)
{
	const struct wrep_journal_author *a = &db->extra->author;
	const bool leaves_wal = db->local.wal_mode && !db->txn.kind;
	const uint64_t at = (uint64_t)(a->pgno - 1) * a->page_size + (off - a->page_at);
	const int rc =
		leaves_wal && wrep_wal_has_frames(db) ? 0 : wrep_base_holds(db, buf, len, at);

	if (rc)
		return rc < 0 ? rc : 0;
	if (wrep_encrypted_is_stored(db)) { /* its journal never has the bytes of the database */
		wrep_encrypted_refuse(db, WREP_CIPHER_LACKS_WAL);
		return -EPERM;
	}
	if (wrep_base_is_damaged(db, at))
		return -EPERM;
	if (!leaves_wal)
		return refuse_outdated(db);
	wrep_logf(db->w, 'W',
		  "write refused: another connection has committed while this one was leaving WAL "
		  "mode database=%s",
		  db->name);
	return -EPERM;
}

/* Admits bytes that may belong to a page whose number is unknown, so that they cannot be compared. The writer's SHARED lock then
 * has to prove that it has read the present state. 0 or -EPERM. */
static int admit_unjudged(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	if (!wrep_users_lock_byte(db, op->tid, WREP_SHARED_FIRST)) {
		wrep_logf(
			db->w, 'W',
			"write refused: a program without SQLite's locks writes the -journal in "
			"other pieces than SQLite; use PRAGMA journal_mode=WAL, or copy both files "
			"with cp database=%s",
			db->name);
		return -EPERM;
	}
	return 0;
}

/* Is it one of SQLite's writes between the pages: a number, a further header or its magic, or the zero that hides an old one? */
static bool is_between_pages(const uint8_t *buf, size_t len)
{
	struct wrep_journal_header h;

	return len <= NUMBER_BYTES || wrep_journal_header_parse(buf, len, &h) ||
	       wrep_journal_begins(buf, len);
}

static int admit_record(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
			const struct wrep_op *op) REQUIRES(db->lock)
{
	struct wrep_journal_author *a = &wrep_db_extra(db)->author;

	a->is_at_work = true;
	if (!off)
		return admit_magic(db);
	if (a->page_at && off >= a->page_at && off + len <= a->page_at + a->page_size) {
		/* The name of a super-journal has the number of the lock page. SQLite plays none of these back. */
		if (!a->pgno || a->pgno > a->page_count || a->pgno == wrep_lock_page(a->page_size))
			return 0;
		return admit_page_bytes(db, buf, len, off);
	}
	a->page_at = len == NUMBER_BYTES && off % 8 == 0 ? off + len : 0;
	if (a->page_at)
		a->pgno = rlog_get_be32(buf);
	return is_between_pages(buf, len) || a->pgno == wrep_lock_page(a->page_size)
		       ? 0
		       : admit_unjudged(db, op);
}

int wrep_journal_admit_write(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
			     const struct wrep_op *op)
{
	const bool is_own = is_author(db, op->handle);
	struct wrep_journal_header h;

	if (!db->files[WREP_DB])
		return -EIO;
	if (!is_own && is_in_use(db))
		return refuse(db, "a second writer of the -journal", -EPERM);
	op->handle->wrote_record |= is_own && len == NUMBER_BYTES && off % 8 == 0;
	if (off + len > op->handle->journal_end)
		op->handle->journal_end = off + len;
	op->handle->was_synced = false;
	if (!off && wrep_journal_header_parse(buf, len, &h))
		return admit_header(db, &h, op->handle);
	if (is_own)
		return admit_record(db, buf, len, off, op);
	if (op->handle->began_journal)
		return refuse_outdated(db);
	/* The header has come in pieces, or is yet to come. */
	return off && db->state.sum.page_count && wrep_opens_as(op->handle->flags, WREP_ANY_UPDATER)
		       ? admit_unjudged(db, op)
		       : 0;
}

int wrep_journal_admit_cut(struct wrep_db *db, uint64_t size)
{
	struct wrep_journal_header h;

	/* Without its records the journal undoes nothing, so its writer may take this for a commit. */
	if (db->txn.kind != WREP_TXN_JOURNALED ||
	    (wrep_journal_read_header(db->files[WREP_JOURNAL]->fd, 0, &h) > 0 && size > h.sector))
		return 0;
	wrep_logf(db->w, 'W',
		  "refused to cut the -journal down to its header: only a truncation to zero "
		  "commits database=%s",
		  db->name);
	return -EPERM;
}

int wrep_journal_admit_close(struct wrep_file *f, const struct wrep_handle *handle)
{
	struct wrep_journal_header h;

	/* An engine that merges its records has written the database behind them. A copier has done that before, or will later. */
	if (!handle || handle->wrote_record || !handle->journal_end ||
	    (f->db->txn.kind == WREP_TXN_JOURNALED && wrep_txn_owner(f->db) &&
	     wrep_txn_owner(f->db)->was_synced) ||
	    wrep_journal_read_header(f->fd, 0, &h) <= 0 || !h.page_count ||
	    handle->journal_end < (uint64_t)h.sector + h.page_size)
		return 0;
	/* SQLite ignores the result of this close, so a mistake costs only the log line. */
	wrep_logf(
		f->db->w, 'W',
		"not committed: a program has copied the -journal while it had the database open; "
		"remove both files, and copy them with cp database=%s",
		f->db->name);
	return -EBUSY;
}

/* ---- the end ------------------------------------------------------------------------------------- */

/* Is it certain that the request is not from the process that has written the last page? */
static bool is_other_process(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;
	const pid_t writer = db->txn.tid;

	return op->tid != writer &&
	       wrep_users_process_of(db, op->tid) != wrep_users_process_of(db, writer) &&
	       !(writer && config->host.has_ended(config->host_ctx, writer));
}

/* Is it the author who ends the journal? A removal comes without a handle, after the author has closed the
 * journal. A commit has written page 1 by then, unless the connection is leaving locking_mode=EXCLUSIVE. */
static bool is_authors_end(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	if (db->txn.is_taken_over || !wrep_txn_owner(db))
		return false;
	if (op->handle)
		return is_author(db, op->handle);
	return (!has_author(db) || wrep_overlay_holds(db->overlay, 0)) && !is_other_process(db, op);
}

/* Does the author's proxy end a complete transaction? The journal may still be open, so the other signs must all be there:
 * page 1 as above, and a sync of the database if the author syncs at all. */
static bool is_proxys_commit(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_handle *owner = wrep_txn_owner(db);

	return owner && !db->txn.is_taken_over &&
	       (op->handle || !has_author(db) || wrep_overlay_holds(db->overlay, 0)) &&
	       (owner->was_synced || !wrep_journal_author_syncs(db)) && wrep_proxy_acts(db, op);
}

/* May any connection end the journal? Yes after a rollback, and where a super-journal decides (super_journal.c). 1, 0 or -errno. */
static int is_settled(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_file *journal = db->files[WREP_JOURNAL];
	char super[WREP_SUPER_PATH_MAX];

	return journal && wrep_journal_super(journal->fd, super) ? 1 : wrep_base_is_restored(db);
}

/* Aborts an overlay that is neither a transaction nor its rollback, and that the journal may never complete. WREP_PENDING. */
static int discard(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	return refuse(db, "half a transaction, and revoked the file handles",
		      wrep_txn_abort_journaled(db, op));
}

int wrep_journal_admit_sync(struct wrep_db *db, struct wrep_op *op)
{
	int rc;

	if (db->pending || !db->files[WREP_DB] || (has_author(db) && !db->txn.is_taken_over))
		return 0;
	/* A connection with journal_mode MEMORY or OFF can overlook the journal of a dead writer. It takes this sync for its
	 * commit. */
	rc = is_settled(db);
	if (rc)
		return rc < 0 ? rc : 0;
	return discard(db, op);
}

/* `interrupts`: the author is at work, and would still need the pages that it has spilled behind the database's end. */
static int admit_other_end(struct wrep_db *db, bool interrupts, struct wrep_op *op)
	REQUIRES(db->lock)
{
	const struct wrep_journal_author *a = &db->extra->author;
	const bool has_grown =
		wrep_overlay_size(db->overlay) > (uint64_t)a->page_count * a->page_size;
	const int rc = interrupts && has_grown ? 0 : is_settled(db);

	if (rc)
		return rc < 0 ? rc : 0;
	if (db->txn.is_taken_over || !wrep_txn_owner(db) || (op->handle && !has_author(db)))
		return discard(db, op);
	/* The kernel tells of the last close only after close(2) has returned. */
	if (!op->handle && has_author(db) && !wrep_wait_is_late(op))
		return wrep_wait_change(op, NULL, 0, LOOK_MS);
	return refuse(db, "the end of another connection's journal", -EBUSY);
}

/* Does this removal of the -journal come from a writer on a previous mount? A thread that stood
 * still while the daemon was restarted would take it for its commit. */
static bool is_of_previous_mount(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	if (op->handle || !op->tid || op->tid == db->txn.tid || op->tid == db->extra->journal.tid)
		return false; /* lost.h judges unseen threads */
	if (config->host.writes_on_dead_mount &&
	    config->host.writes_on_dead_mount(config->host_ctx, op->tid))
		return true;
	return config->host.bars_journal && db->files[WREP_DB] &&
	       wrep_hold_of(db->w, op->tid, db->files[WREP_DB]) == WREP_HOLD_UNKNOWN &&
	       config->host.bars_journal(config->host_ctx, db->files[WREP_JOURNAL]->name);
}

int wrep_journal_admit_end(struct wrep_db *db, struct wrep_op *op)
{
	const bool is_own = is_author(db, op->handle), interrupts = !is_own && is_in_use(db);
	int rc = 0;

	if (is_of_previous_mount(db, op))
		return refuse(db, "the commit of a transaction of a previous mount", -EIO);
	if (interrupts && !wrep_proxy_acts(db, op))
		return refuse(db, "the end of another connection's journal", -EBUSY);
	if (db->txn.kind == WREP_TXN_JOURNALED && !db->pending && db->files[WREP_DB] &&
	    (interrupts || !is_authors_end(db, op)) && !is_proxys_commit(db, op))
		rc = admit_other_end(db, interrupts, op);
	if (is_own || (interrupts && !rc))
		wrep_db_extra(db)->author.is_at_work = false;
	return rc;
}
