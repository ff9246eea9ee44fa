/* With kernel locks, a *seal* keeps a writer that is revoked at the end of its commit from reading its cache.
 *
 * A revocation invalidates the header of the wal-index. But such a writer stores a valid one afterwards, and unlocks, without any
 * request. A transaction also needs a read mark, which the writer's commit does not restore. So the daemon clears the marks, and
 * holds their locks so that nobody sets one. SQLite retries meanwhile. When the writer has unlocked, the daemon invalidates the
 * header again, and lets go.
 *
 * [applier, no lock held]
 */
#ifndef WALREPL_DB_SEAL_H
#define WALREPL_DB_SEAL_H

#include "db/db.h"

/* Opens the -shm before a revocation, which takes its name. A descriptor, or a negative number if there is nothing to seal. */
int wrep_seal_prepare(struct wrep_db *db);
/* Takes that descriptor once the revoked files have left the kernel's cache. Any sooner, a checkpoint would overlook readers. */
void wrep_seal(struct wrep *w, int fd);
/* Ends the seals whose writers have unlocked, or all if the node stops. Returns whether any remain. */
bool wrep_seals_settle(struct wrep *w);

#endif
