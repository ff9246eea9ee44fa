/* Asks the other nodes whether an application has a database open, or is copying a file.
 *
 * WREP_FRESH_ASK_USE has the database's ID as `subject`, and the asker's clock in nanoseconds as `version`. Its `flags` are an enum
 * wrep_use_question. The answer repeats the first two. Its `flags` are the number of members that the sender is connected to, itself
 * included. So many must answer, and the leader among them. A member that nobody reaches is therefore left out, and
 * its applications are not found.
 */
#ifndef WALREPL_FRESH_IN_USE_H
#define WALREPL_FRESH_IN_USE_H

#include "db/db.h"
#include "fresh/confirmations.h"

enum wrep_use_question { WREP_QUESTION_OPEN, WREP_QUESTION_COPYING };

/* Asks `question` of the other nodes. Returns WREP_PENDING, -ENOMEM or -ENOTCONN. `op` ends with 0 if none
 * uses the file. Otherwise there is a log line, and -EPERM (-EBUSY for a copy) if it is still open at
 * `late_ms` (of wrep_now_ms()), or -ETIMEDOUT if a node does not answer. For a copy, silence ends with 0, or
 * a minority could keep a database closed: the join then fails the copier (txn/joined.h). No lock held. */
int wrep_in_use_ask(struct wrep_db *db, enum wrep_use_question question, uint64_t late_ms,
		    struct wrep_op *op);
/* Processes a WREP_FRESH_ASK_USE, WREP_FRESH_IN_USE or WREP_FRESH_UNUSED. [raftlog's thread] */
void wrep_in_use_told(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note);
/* Repeats the open questions, or gives them up. After wrep_gates_stop() it ends them all. No lock held. */
void wrep_in_use_tick(struct wrep *w);

#endif
