/* An application's -journal and -wal. */
#ifndef WALREPL_TXN_SIDE_FILES_H
#define WALREPL_TXN_SIDE_FILES_H

#include "db/db.h"

/* Do to the journal what the application asked for. db->lock held. */
int wrep_commit_pull_trigger(struct wrep_db *db, const struct wrep_commit *c) REQUIRES(db->lock);
/* Is there anything in the -wal, old frames included? db->lock held. */
bool wrep_wal_has_frames(struct wrep_db *db) REQUIRES(db->lock);
/* Does the -journal hold what undoes the writes that come now? db->lock held. */
bool wrep_journal_is_hot(struct wrep_db *db) REQUIRES(db->lock);
/* The same as 1 or 0, and -EIO if the journal cannot be read. For callers whose answer decides when a transaction commits. */
int wrep_journal_check_hot(struct wrep_db *db) REQUIRES(db->lock);
/* Is there a -journal that belongs to no transaction, as TRUNCATE and PERSIST leave it? */
bool wrep_journal_is_at_rest(struct wrep_db *db) REQUIRES(db->lock);

#endif
