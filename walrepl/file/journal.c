/* An application writes its -journal, which may be its commit. */
#include <errno.h>
#include <string.h>
#include "db/db.h"
#include "db/users.h"
#include "file/file.h"
#include "sqlite/formats.h"
#include "txn/commit.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "whole.h"

int wrep_journal_end(struct wrep_db *db, const struct wrep_commit *how, struct wrep_op *op)
{
	int rc;

	/* Any other overlay is an earlier writer's, so this journal has covered no page yet. */
	if (db->txn.kind != WREP_TXN_JOURNALED)
		return 0;
	/* A program that does not have the database open would commit half of another one's transaction. We cannot
	 * tell that in another pid namespace, but SQLite closes its own journal before it removes it. */
	if (wrep_users_may_mistake(db, op->tid) ||
	    (!op->tid && how->trigger == WREP_TRIGGER_UNLINK && db->extra->journal.is_open)) {
		wrep_users_log_stranger(db, op->tid, "the end of a transaction");
		return -EBUSY;
	}
	rc = wrep_super_admit_end(db, op);
	return rc ? rc : wrep_commit_journaled(db, how, op);
}

/* SQLite journals a database in WAL mode only to leave that mode, and only its page 1. It lets other connections in between
 * removing the -wal and taking the EXCLUSIVE lock, and does not notice if one of them commits through a new -wal. Both its
 * commit and its rollback would then write an outdated page 1. The kernel may split the page; its first piece has the header. */
static bool records_outdated_header(struct wrep_db *db, const uint8_t *buf, size_t len)
	REQUIRES(db->lock)
{
	uint8_t header[WREP_DB_HEADER_BYTES];

	if (!db->local.wal_mode || db->txn.kind || len < sizeof header || !db->files[WREP_DB] ||
	    wrep_first_bytes(buf, len, 0) != WREP_CONTENT_DATABASE)
		return false;
	return wrep_wal_has_frames(db) ||
	       rlog_read_exact(db->files[WREP_DB]->fd, header, sizeof header, 0) ||
	       memcmp(header, buf, sizeof header) != 0;
}

/* As wrep_journal_end(), of any write. */
static int admit(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
		 struct wrep_op *op) REQUIRES(db->lock)
{
	static const uint8_t zero[WREP_JOURNAL_MAGIC_BYTES];
	const struct wrep_commit how = {.trigger = WREP_TRIGGER_WRITE,
					.journal.bytes = buf,
					.journal.len = len};
	int hot;

	if (wrep_journal_begins(buf, len)) {
		/* What a stranger begins belongs to another file, and the next SQLite to open this one would play it back. */
		if (wrep_users_may_mistake(db, op->tid)) {
			wrep_users_log_stranger(db, op->tid, "a journal");
			return -EIO;
		}
		wrep_txn_note_journal(db, op->tid, true);
	}
	if (records_outdated_header(db, buf, len))
		return wrep_file_refuse_write(
			db, "another connection has committed while this one was leaving WAL mode");
	if (!db->overlay || off != 0 || len < sizeof zero || memcmp(buf, zero, sizeof zero))
		return 0;
	hot = wrep_journal_check_hot(db);
	return hot > 0 ? wrep_journal_end(db, &how, op) : hot;
}

int wrep_journal_write(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off,
		       struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = wrep_file_is_unlinked(f) || f->lost ? -EIO : admit(db, buf, len, off, op);
	if (rc == 0)
		rc = wrep_super_admit_write(db, len, off, op);
	if (rc == 0)
		rc = rlog_write_all(f->fd, buf, len, off);
	wrep_txn_unlock(db);
	return rc;
}
