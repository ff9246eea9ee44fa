/* Dormant readers: no commit waits for a node whose connections to a WAL database are idle.
 *
 * With strict reads and cluster locks, the daemon sees the first lock of each transaction, unless the process has a read mark
 * already. So a node on which nobody has one can leave the holder's list of readers, and return at the next lock call:
 *
 *	        commits go unread            a lock call            the holder knows, and the files show
 *	AWAKE ────────────────────→ DORMANT ─────────────→ WAKING ──────────────────────────────────────→ AWAKE
 *
 * The node returns as for a first open (delegation/table.c), so each commit either precedes the leader's answer or waits for
 * the node. The call gets its lock only then. If the answer does not come, the node is stale, and the call is refused.
 *
 * The holder still knows that a dormant node has the database open. Times and counts only decide when a node dozes.
 */
#ifndef WALREPL_FRESH_DORMANT_H
#define WALREPL_FRESH_DORMANT_H

#include "db/db.h"

/* Makes this node a dormant reader if that is due. Call it when a writer first asks to confirm a commit. */
void wrep_dormant_consider(struct wrep_db *db) REQUIRES(db->lock);

/* Enclose each attempt of an application's lock call that may begin a read. False: the node is waking, and the call must
 * not have its lock yet. [no lock held] */
bool wrep_dormant_enter(struct wrep_db *db);
void wrep_dormant_leave(struct wrep_db *db);

/* A counter that rises when such a call is worth another attempt. */
const _Atomic uint64_t *wrep_dormant_steps(const struct wrep *w);
/* Note a change of the claim to file `id`, and an applied transaction. True: the counter has risen. */
bool wrep_dormant_answered(struct wrep *w, uint64_t id);
bool wrep_dormant_applied(struct wrep_db *db) REQUIRES(db->lock);

#endif
