/* What a request about a name has assumed, written into its entry so that the Raft log decides it (state/state.c).
 *
 * A node resolves a name in its own files, which follow the log. Other entries may come between that moment and the
 * request's entry. If one of them has changed what the request assumed, every node refuses the entry, and the request
 * ends with WREP_OUTDATED.
 *
 * Below RLOG_FORMAT_PRECONDITIONS these functions leave the entry as it is. Call them under wrep_paths_hold() where the
 * path came from a request, and with no other lock.
 */
#ifndef WALREPL_TXN_PRECONDITION_H
#define WALREPL_TXN_PRECONDITION_H

#include "base/wrep.h"
#include "record/entry.h"

/* May entries carry preconditions? Once true, it stays true. */
bool wrep_has_preconditions(struct wrep *w);

/* The UNLINK, RMDIR or RENAME `e` is about what is called `path`. Returns 0, or WREP_OUTDATED if the directory of that
 * path has just been removed. */
int wrep_assume_source(struct wrep *w, const char *path, struct wrep_entry *e);
/* The CREATE, MKDIR or RENAME `e` makes `e->name` in the directory that has this path now. For a RENAME, call
 * wrep_assume_source() first. Returns as that does. */
int wrep_assume_target(struct wrep *w, struct wrep_entry *e);

#endif
