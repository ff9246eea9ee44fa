/* Every process whose writes to an ordinary file were taken back hears of it, by its next fsync or close.
 *
 * It is not enough that somebody does: a child that closes an inherited descriptor commits its parent's writes, and heeds no
 * error. All functions: db->lock held.
 */
#ifndef WALREPL_TXN_LOSSES_H
#define WALREPL_TXN_LOSSES_H

#include "db/db.h"

/* That thread writes in the session. */
void wrep_losses_add_writer(struct wrep_db *db, pid_t tid);
/* The session is taken back: all of its writers are yet to be told. */
void wrep_losses_note(struct wrep_db *db);
/* That thread gets the error of the commit itself. */
void wrep_losses_told(struct wrep_db *db, pid_t tid);
/* Is this fsync or close to fail? True once for each writer, and for the first who asks after `plain.lost` was set. After a
 * loss of more than WREP_PROCESSES_MAX writers, true for all until wrep_losses_forget(). */
bool wrep_losses_tell(struct wrep_file *f, pid_t tid);
/* Nobody has the file open any more. */
void wrep_losses_forget(struct wrep_db *db);

#endif
