/* A database that nobody has open is complete in its file. */
#ifndef WALREPL_APPLY_LAST_CLOSE_H
#define WALREPL_APPLY_LAST_CLOSE_H

#include "db/db.h"
#include "guarded.h"

/* Has the last who had it open left something? db->lock held. */
bool wrep_last_close_is_due(struct wrep_db *db) REQUIRES(db->lock);
/* See to that; `db->apply.last_closing` ends. Applier only, no lock held, not the snapshotter's either. */
void wrep_last_close(struct wrep_db *db);
/* The same, in its turn; until then nobody gets in who does not come through the applier. wrep_txn_unlock() is to
 * follow. [any thread] */
void wrep_last_close_later(struct wrep_db *db) REQUIRES(db->lock);
/* The request waits once for the same, and until the daemon has closed its own connection. 0 or WREP_AGAIN. wrep_txn_unlock() is
 * to follow. [any thread] */
int wrep_last_close_await(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

#endif
