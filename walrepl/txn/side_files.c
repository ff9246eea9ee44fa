/* What an application's -journal and -wal say, and what it does to its -journal when it commits. */
#include "txn/side_files.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>
#include "db/db.h"
#include "db/files.h"
#include "db/journal.h"
#include "record/entry.h"
#include "sqlite/formats.h"
#include "txn/commit.h"

int wrep_commit_pull_trigger(struct wrep_db *db, const struct wrep_commit *c)
{
	struct wrep_file *journal = db->files[WREP_JOURNAL];
	char name[WREP_NAME_MAX + 16];

	if (!journal)
		return 0;
	switch (c->trigger) {
	case WREP_TRIGGER_UNLINK:
		wrep_db_backing_name(db, WREP_JOURNAL, name);
		if (unlinkat(wrep_dir_fd(db->w, WREP_JOURNAL), name, 0) < 0 && errno != ENOENT)
			return -errno;
		wrep_db_forget_file(db, WREP_JOURNAL);
		return 0;
	case WREP_TRIGGER_TRUNCATE:
		return wrep_journal_cut(journal, c->journal.size);
	case WREP_TRIGGER_WRITE:
		return wrep_journal_write(journal, c->journal.bytes, c->journal.len,
					  c->journal.off);
	case WREP_TRIGGER_NONE:
	case WREP_TRIGGER_SYNC:
	case WREP_TRIGGER_CLOSE:
		break;
	}
	return 0;
}

int wrep_journal_check_hot(struct wrep_db *db)
{
	struct wrep_file *journal = wrep_db_file(db, WREP_JOURNAL);
	const int hot = journal && journal->fd >= 0 ? wrep_journal_read_checked_hot(journal) : 0;

	wrep_file_unref(journal);
	return hot;
}

bool wrep_journal_is_hot(struct wrep_db *db)
{
	return wrep_journal_check_hot(db) > 0;
}

bool wrep_journal_is_at_rest(struct wrep_db *db)
{
	const struct wrep_file *journal = db->files[WREP_JOURNAL];
	bool is;

	if (!journal || journal->lost || db->txn.kind || db->pending ||
	    db->extra->journal.is_open || wrep_db_pin(db, true))
		return false;
	is = !wrep_journal_check_hot(db) && db->files[WREP_JOURNAL];
	wrep_db_unpin(db);
	return is;
}

bool wrep_wal_has_frames(struct wrep_db *db)
{
	struct wrep_file *wal = wrep_db_file(db, WREP_WAL);
	struct stat st;
	bool has = wal && fstat(wal->fd, &st) == 0 && st.st_size > 0;

	wrep_file_unref(wal);
	return has;
}
