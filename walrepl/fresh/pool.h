/* Strict reads for a *pool*: several connections of one process to a database with a rollback journal.
 *
 * They share one SHARED lock. While one of them reads, the next begins without a lock call. In the mode `all` that lock keeps all
 * writers out (lock/bars.h). But writers go on without a node that has lost its read lease. In the mode `single` they also pass
 * the readers of a healthy follower. Its pools are left alone, or each commit beside a long reader would fail their reads.
 *
 * SQLite still begins each transaction with an fstat of the database (pager.c, sqlite3PagerSharedLock()), and makes none while it
 * reads. So the kernel keeps no attributes of a database that is *in doubt*, and that fstat takes the place of the lock call.
 *
 * The caller keeps the lock while it waits, so it can wait for its node, but never for a commit. It fails instead, with
 * SQLITE_IOERR_FSTAT, and its connection stays usable. strict_reads.h has the host's part.
 */
#ifndef WALREPL_FRESH_POOL_H
#define WALREPL_FRESH_POOL_H

#include "db/db.h"

/* Makes the kernel forget the database's attributes if it is in doubt. Call it before a writer can go on without the database's
 * readers on this node. [no lock held] */
void wrep_pool_alert(struct wrep_db *db);

#endif
