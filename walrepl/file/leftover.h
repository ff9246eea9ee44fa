/* Side files of a closed database that hold no transaction. Programs remove, rename and replace them like any other file, so
 * the daemon's own connection has to let go of them first.
 *
 * Each function takes any name, and does nothing unless it is such a file. They return 0 or WREP_AGAIN. No lock held.
 */
#ifndef WALREPL_FILE_LEFTOVER_H
#define WALREPL_FILE_LEFTOVER_H

#include "db/db.h"

/* Has the daemon's connection let go of a leftover side file that is about to be removed. */
int wrep_leftover_release(struct wrep *w, const char *name, struct wrep_op *op);
/* Makes a leftover side file an orphaned one (local/orphan.h), before it is renamed. */
int wrep_leftover_orphan(struct wrep *w, const char *name, struct wrep_op *op);
/* Removes a leftover side file, before a copy gets its name. */
int wrep_leftover_remove(struct wrep *w, const char *name, struct wrep_op *op);

#endif
