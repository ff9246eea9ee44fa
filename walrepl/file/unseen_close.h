/* What write and RELEASE do for a handle that gets no FLUSH (include/closes.h). wrep_txn_unlock() is to follow. */
#ifndef WALREPL_FILE_UNSEEN_CLOSE_H
#define WALREPL_FILE_UNSEEN_CLOSE_H

#include "txn/writer.h"

/* Makes the change by calling `change`, and returns its result. If the handle's close would have had to commit the change, the
 * request waits for that commit: WREP_AGAIN, and at the next attempt 0 or -EIO. */
int wrep_unseen_change(struct wrep_db *db, const struct wrep_write *w,
		       int (*change)(struct wrep_db *db, const struct wrep_write *w))
	REQUIRES(db->lock);
/* Ends the transaction that a handle without FLUSH leaves, before it is released. `handle` may be NULL. */
void wrep_unseen_release(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);

#endif
