/* An application writes its -journal, which may be its commit. */
#include <errno.h>
#include <string.h>
#include "db/db.h"
#include "db/users.h"
#include "file/file.h"
#include "sqlite/formats.h"
#include "txn/commit.h"
#include "txn/journal_guard.h"
#include "txn/sender.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "whole.h"

int wrep_journal_end(struct wrep_db *db, const struct wrep_commit *how, struct wrep_op *op)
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

/* As wrep_journal_end(), of any write. */
static int admit(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
		 struct wrep_op *op) REQUIRES(db->lock)
{
	static const uint8_t zero[WREP_JOURNAL_MAGIC_BYTES];
	const struct wrep_commit how = {.trigger = WREP_TRIGGER_WRITE,
					.journal.bytes = buf,
					.journal.len = len};
	const bool has_magic = wrep_journal_begins(buf, len);
	struct wrep_journal_header header;
	int rc;

	if (!off && len >= sizeof zero && !memcmp(buf, zero, sizeof zero) &&
	    !wrep_journal_header_parse(buf, len, &header))
		return wrep_journal_end(db, &how, op);
	/* What a stranger begins belongs to another file, and the next SQLite to open this one would play it back. */
	if (has_magic && wrep_users_may_mistake(db, op->tid)) {
		wrep_users_log_stranger(db, op->tid, "a journal");
		return -EIO;
	}
	rc = wrep_journal_admit_write(db, buf, len, off, op);
	if (!rc && has_magic)
		wrep_txn_note_journal(db, op->tid, true);
	return rc;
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
	if (rc == 0)
		rc = wrep_super_check_written(db, buf, len, off);
	wrep_txn_unlock(db);
	return rc;
}
