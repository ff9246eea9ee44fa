/* Writers that have lost their pages, and that the daemon cannot tell from others.
 *
 * With journal_mode=DELETE SQLite commits by removing the -journal by its name. A writer that has lost its pages may come to
 * that when the name is the next writer's, and must not succeed. wrep_db_end_lost() knows him by his thread, but the kernel
 * names no thread of a pid namespace that the daemon cannot see. Such a writer commits only while he has the database's file
 * open, the one that he has lost. So for as long as anybody has that open, no unseen thread removes a -journal of that name.
 * Nor does it make one, which it could not end.
 */
#ifndef WALREPL_TXN_UNSEEN_H
#define WALREPL_TXN_UNSEEN_H

#include "db/db.h"

/* An unseen writer loses his pages of `db`, whose file is about to be taken from all. db->lock held. */
void wrep_unseen_note(struct wrep_db *db, const char *journal);
/* May the thread `tid` neither make nor remove `name`? Then a line says why, now and then. No lock held. [any thread] */
bool wrep_unseen_bars(struct wrep *w, const char *name, pid_t tid);
/* At the end, when no other thread runs. */
void wrep_unseen_free(struct wrep *w);

#endif
