/* Fails the copies that a join has overtaken (file/pair.h).
 *
 * A join cannot wait for a node that does not answer, and a copier with SQLite's flags starts one by opening the old database.
 * The rest of such a copy would go into a removed side file, or overwrite the pages that were played. So the entry that removes a
 * played file says so, and every node then refuses these writers.
 */
#ifndef WALREPL_TXN_JOINED_H
#define WALREPL_TXN_JOINED_H

#include "txn/writer.h"

/* Bars the present writers of the played side file `side`, which a join's entry removes, and of its
 * database `base_id` (0: none). No lock held. [delivery] */
void wrep_joined_delivered(struct wrep_db *side, uint64_t base_id);
/* Was the file's copy, which this handle writes, interrupted because SQLite's open has merged the side files into the
 * database (file/pair.h)? `handle` may be NULL. */
bool wrep_joined_bars(const struct wrep_db *db, const struct wrep_handle *handle)
	REQUIRES(db->lock);
/* Logs that a write is refused because a join has overtaken its copy. Returns -EBUSY. */
int wrep_joined_refuse(const struct wrep_db *db) REQUIRES(db->lock);
/* Logs a refusal to replace an unqueried file (state/unqueried.h). Returns -EBUSY. Needs no lock. */
int wrep_joined_refuse_unqueried(const struct wrep_db *db);
/* Admits a write or truncation of a database: 0, or -EBUSY with a log line if a join bars it. */
int wrep_joined_admit(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);

#endif
