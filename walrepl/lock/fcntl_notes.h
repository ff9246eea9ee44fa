/* Questions that a waiting lock call asks other nodes about their locks on a database.
 *
 * They travel as notes, which may be lost. An answer describes a moment during the call, so a refusal is one that a local disk
 * could have given. No commit depends on these notes.
 *
 *	0     1        2            10       14
 *	kind  answer   database ID  ticket
 */
#ifndef WALREPL_LOCK_FCNTL_NOTES_H
#define WALREPL_LOCK_FCNTL_NOTES_H

#include "db/db.h"
#include "locks.h"

enum wrep_lock_question {
	WREP_ASK_WRITES =
		0xa0,  /* has an application been in a write transaction for WREP_SHORT_MS? */
	WREP_ASK_USES, /* has an application SQLite's SHARED lock? */
};

/* While the request is listed as waiting, a "yes" sets its `is_refused`, and a "no" to USES counts in `noes`. [any thread] */
void wrep_locks_ask(const struct wrep_db *db, uint64_t node, enum wrep_lock_question kind,
		    const struct wrep_lock_request *r);
/* False: the note is not about these locks. [raftlog's thread, with no lock held] */
bool wrep_locks_told(struct wrep *w, uint64_t from, const struct rlog_note *note);

#endif
