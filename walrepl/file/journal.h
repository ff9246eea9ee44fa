/* An application writes its -journal, which may be its commit. */
#ifndef WALREPL_FILE_JOURNAL_H
#define WALREPL_FILE_JOURNAL_H

#include "db/db.h"
#include "txn/commit.h"

/* The -journal is being removed, truncated or zeroed, as `how` says, which commits the overlay. 0: there is nothing to
 * commit, and the caller does what was asked; WREP_PENDING; -errno. wrep_txn_unlock() is to follow. */
int wrep_journal_end(struct wrep_db *db, const struct wrep_commit *how, struct wrep_op *op)
	REQUIRES(db->lock);
/* A journal that is zeroed at its start while the overlay holds pages: journal_mode=PERSIST
 * commits. 0, WREP_PENDING, -errno. No lock held. */
int wrep_journal_write(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off,
		       struct wrep_op *op);

#endif
