/* The -journal of a database. Writes go to the backing file. Removing, truncating or zeroing it commits the overlay. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "base/report.h"
#include "db/journal.h"
#include "db/links.h"
#include "db/users.h"
#include "file/ops.h"
#include "sqlite/formats.h"
#include "txn/commit.h"
#include "txn/journal_guard.h"
#include "txn/proxy.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "whole.h"

/* Admits an open of the -journal. Any program may open one that belongs to no transaction. admit_emptying() judges O_TRUNC. */
static int admit_open(struct wrep_file *f, int flags, struct wrep_op *op) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	int rc = 0;

	if (!wrep_opens_as(flags, WREP_ANY_READER) && !(flags & O_TRUNC) &&
	    (db->overlay || wrep_journal_is_hot(db)) && wrep_users_may_mistake(db, op->tid))
		rc = wrep_side_refuse_stranger(f, flags, "the -journal", op);
	if (rc || (flags & O_ACCMODE) == O_RDONLY || wrep_proxy_reopens(f, flags, op->tid))
		return rc;
	return wrep_journal_admit_open(db, wrep_opens_as(flags, WREP_COPIER) ? -EBUSY : -EISDIR,
				       op);
}

static int admit_emptying(struct wrep_file *f) REQUIRES(f->db->lock)
{
	return f->db->overlay || f->db->pending ? wrep_side_refuse_emptying(f) : 0;
}

static int journal_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	static const struct wrep_side_checks checks = {admit_open, admit_emptying};

	return wrep_side_open(f, flags, internal, op, &checks);
}

/* Admits the end of the journal, and starts its commit. 0: no commit, the caller changes the file; WREP_PENDING; -errno. */
static int end_journal(struct wrep_db *db, const struct wrep_commit *how, struct wrep_op *op)
	REQUIRES(db->lock)
{
	/* Any other overlay is an earlier writer's, so this journal has covered no page yet. */
	const bool commits = db->txn.kind == WREP_TXN_JOURNALED;
	int rc;

	/* A program that does not have the database open would commit half of another one's transaction. */
	if (commits && wrep_users_may_mistake(db, op->tid)) {
		wrep_users_log_stranger(db, op->tid, "the end of a transaction");
		return -EBUSY;
	}
	rc = wrep_journal_admit_end(db, op);
	if (rc || !commits)
		return rc;
	rc = wrep_super_admit_end(db, op);
	return rc ? rc : wrep_commit_journaled(db, how, op);
}

/* Does the write end the journal? With journal_mode=PERSIST, SQLite zeroes the header. But any change that makes the header of a
 * transaction's journal invalid has the same effect: nobody can roll back any more. The author's further pieces of that change
 * count too, because they must not fail after the commit. 1, 0 or -errno. */
static int is_ending(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
		     const struct wrep_op *op) REQUIRES(db->lock)
{
	static const uint8_t zero[WREP_JOURNAL_MAGIC_BYTES];
	uint8_t head[WREP_JOURNAL_HEADER_BYTES] = {0};
	struct wrep_journal_header header;

	if (off >= sizeof head || (!off && wrep_journal_header_parse(buf, len, &header)))
		return 0;
	if (db->txn.kind != WREP_TXN_JOURNALED &&
	    (!op->handle->began_journal || wrep_journal_begins(buf, len)))
		return !off && len >= sizeof zero && !memcmp(buf, zero, sizeof zero);
	if (rlog_read_some(db->files[WREP_JOURNAL]->fd, head, sizeof head, 0) < 0)
		return -EIO;
	memcpy(head + off, buf, len < sizeof head - off ? len : sizeof head - off);
	return !wrep_journal_begins(head, sizeof head) ||
	       !wrep_journal_header_parse(head, sizeof head, &header);
}

/* Admits a write to the -journal, which may be the commit. Returns as end_journal(). */
static int admit_write(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
		       struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_commit how = {.trigger = WREP_TRIGGER_WRITE,
					.journal.bytes = buf,
					.journal.len = len,
					.journal.off = off};
	const bool has_magic = wrep_journal_begins(buf, len);
	struct wrep_journal_header header;
	int rc = is_ending(db, buf, len, off, op);

	if (rc)
		return rc < 0 ? rc : end_journal(db, &how, op);
	if (wrep_links_admit_sqlite(db))
		return -EMLINK;
	/* What a stranger begins belongs to another file, and the next SQLite to open this one would play it back. */
	if (has_magic && wrep_users_may_mistake(db, op->tid)) {
		wrep_users_log_stranger(db, op->tid, "a journal");
		return -EIO;
	}
	/* SQLite writes the header alone. A copier that has the database open has got this file, which no other node would play. */
	if (has_magic && !off && db->files[WREP_DB] &&
	    wrep_journal_header_parse(buf, len, &header) && len > header.sector &&
	    !wrep_users_lock_byte(db, op->tid, WREP_SHARED_FIRST)) {
		wrep_logf(db->w, 'W',
			  "write refused: a program copies the -journal while it has the database "
			  "open; copy both with cp database=%s",
			  db->name);
		return -EBUSY;
	}
	rc = wrep_journal_admit_write(db, buf, len, off, op);
	if (!rc && has_magic)
		wrep_txn_note_journal(db, op->tid, true);
	return rc;
}

static int journal_write(const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	struct wrep_db *db = f->db;
	struct wrep *replica = db->w; /* the file may go when `op` is done */
	int rc = wrep_file_ask_to_grow(f, w->len, w->off);

	if (rc)
		return wrep_space_asked(replica, rc);
	pthread_mutex_lock(&db->lock);
	rc = wrep_file_is_unlinked(f) || f->lost ? -EIO
						 : admit_write(db, w->bytes, w->len, w->off, w->op);
	if (rc == 0)
		rc = wrep_super_admit_write(db, w->len, w->off, w->op);
	if (rc == 0)
		rc = wrep_journal_write(f, w->bytes, w->len, w->off);
	if (rc == 0)
		rc = wrep_super_check_written(db, w->bytes, w->len, w->off);
	wrep_txn_unlock(db);
	return wrep_space_asked(replica, rc);
}

/* Has a write zeroed the header? Then the journal's transaction has ended, and a journal_size_limit may still cut the file. */
static bool is_zeroed(const struct wrep_file *f) REQUIRES(f->db->lock)
{
	static const uint8_t zero[WREP_JOURNAL_HEADER_BYTES];
	uint8_t head[sizeof zero];

	return rlog_read_some(f->fd, head, sizeof head, 0) == sizeof head &&
	       !memcmp(head, zero, sizeof head);
}

static int journal_truncate(const struct wrep_write *w)
{
	const struct wrep_commit how = {.trigger = WREP_TRIGGER_TRUNCATE, .journal.size = w->off};
	struct wrep_file *f = w->file;
	struct wrep_db *db = f->db;
	bool is_gone;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	is_gone = wrep_file_is_unlinked(f) || f->lost;
	if (is_gone)
		rc = w->off && is_zeroed(f) ? 0 : -EIO; /* it may be a commit */
	else if (w->off < WREP_JOURNAL_MAGIC_BYTES)
		rc = end_journal(db, &how, w->op);
	else
		rc = wrep_journal_admit_cut(db, w->off);
	if (!rc && !is_gone)
		rc = wrep_journal_cut(f, w->off);
	wrep_txn_unlock(db);
	return rc;
}

static int journal_admit_unlink(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	if (db->pending && !wrep_unjournaled_is_ending(db))
		return -EBUSY;
	/* The owner of a journal closes it before it removes it, so a commit does not pay for this. */
	if (db->extra->journal.is_open && wrep_side_is_mistaken(db, op))
		return -EBUSY;
	if (db->files[WREP_JOURNAL]->lost)
		return -EIO;
	return end_journal(db, &(struct wrep_commit){.trigger = WREP_TRIGGER_UNLINK}, op);
}

static int journal_flush(struct wrep_file *f, struct wrep_op *op)
{
	int rc;

	pthread_mutex_lock(&f->db->lock);
	rc = wrep_journal_admit_close(f, op->handle);
	wrep_txn_note_journal_closed(f, op->handle);
	wrep_journal_note_close(f->db, op->handle, op);
	wrep_txn_unlock(f->db);
	return rc;
}

static void note_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
	REQUIRES(f->db->lock)
{
	if (!internal && !handle) /* no flush has come before */
		wrep_txn_note_journal_closed(f, NULL);
	wrep_journal_note_close(f->db, handle, NULL);
}

static void journal_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	wrep_db_file_release(f, handle, internal, note_release);
}

const struct wrep_file_ops wrep_journal_ops = {
	.open = journal_open,
	.write = journal_write,
	.truncate = journal_truncate,
	.setattr = wrep_side_setattr,
	.release = journal_release,
	.flush = journal_flush,
	.admit_unlink = journal_admit_unlink,
};
