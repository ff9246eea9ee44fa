/* Lets a database be renamed or overwritten beside idle connections on this node, but not beside a transaction.
 *
 * The applier tests SQLite's locks through the mount, which finds those of any process. Safety does not rest on the answer: a
 * transaction that begins afterwards has its handles revoked, as after the same change on another node.
 */
#ifndef WALREPL_APPLY_IDLE_H
#define WALREPL_APPLY_IDLE_H

#include "base/path.h"
#include "db/db.h"

/* May the file or directory be moved? 0; WREP_AGAIN, after which the request fails with -EBUSY and a log line if a transaction on
 * a database that moves does not end. No lock held. */
int wrep_idle_check(struct wrep *w, const struct wrep_move *m, struct wrep_op *op);
/* Revokes the handles of a database that is about to be overwritten, unless a transaction does not end. Returns
 * WREP_AGAIN, after which the request may fail as after wrep_idle_check(). wrep_txn_unlock() is to follow. */
int wrep_idle_revoke(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* Returns `rc`, the result of an open, or -EBUSY with a log line in one case. wrep_idle_revoke() costs the open the kernel's
 * only retry after ESTALE. If the retry waits for another handle and is revoked too, it ends as that wait would have. */
int wrep_idle_open_result(struct wrep_db *db, int rc, const struct wrep_op *op) REQUIRES(db->lock);

#endif
