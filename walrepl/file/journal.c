/* An application writes its -journal, which may be its commit. */
#include "file/journal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "db/db.h"
#include "db/users.h"
#include "file/file.h"
#include "sqlite/journal_format.h"
#include "txn/commit.h"
#include "txn/intent.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/unjournaled.h"

bool wrep_journal_commits(struct wrep_db *db)
{
	return db->overlay && !wrep_unjournaled_is_ending(db);
}

int wrep_journal_admit_end(struct wrep_db *db, struct wrep_op *op)
{
	if (!wrep_users_is_stranger(db, op->tid))
		return 0;
	wrep_users_log_stranger(db, op->tid, "the end of a transaction");
	return -EBUSY;
}

int wrep_journal_write(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off,
		       struct wrep_op *op)
{
	static const uint8_t zero[8];
	struct wrep_db *db = f->db;
	struct wrep_commit *shape;
	int rc;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_is_unlinked(f) || f->lost) {
		pthread_mutex_unlock(&db->lock);
		return -EIO;
	}
	/* What a stranger begins here belongs to another file, and the next SQLite to open this one would play it back. */
	if (wrep_journal_begins(buf, len)) {
		if (wrep_users_is_stranger(db, op->tid)) {
			wrep_users_log_stranger(db, op->tid, "a journal");
			pthread_mutex_unlock(&db->lock);
			return -EIO;
		}
		wrep_intent_journal(db, op->tid);
	}
	if (!wrep_journal_commits(db) || off != 0 || len < sizeof zero ||
	    memcmp(buf, zero, sizeof zero) || !wrep_journal_is_hot(db)) {
		rc = wrep_write_all(f->fd, buf, len, off);
		pthread_mutex_unlock(&db->lock);
		return rc;
	}
	rc = wrep_journal_admit_end(db, op);
	if (rc) {
		pthread_mutex_unlock(&db->lock);
		return rc;
	}
	shape = calloc(1, sizeof *shape);
	if (shape)
		shape->journal_bytes = malloc(len);
	if (!shape || !shape->journal_bytes) {
		pthread_mutex_unlock(&db->lock);
		free(shape);
		return -ENOMEM;
	}
	memcpy(shape->journal_bytes, buf, len);
	shape->journal_len = len;
	shape->trigger = WREP_TRIGGER_WRITE;
	shape->op = op;
	rc = wrep_commit_overlay(db, shape);
	if (rc == 0)
		rc = wrep_write_all(f->fd, buf, len, off);
	wrep_txn_unlock(db);
	return rc;
}
