/* Names that the Raft log may already have changed, in a cluster whose entries have no preconditions (txn/precondition.h).
 *
 * An UNLINK or RENAME entry names its file by id. Suppose that `mv tmp target` has ended with an unknown outcome, and the
 * program removes `tmp`. If the rename commits first, that entry would remove `target`, whose previous content is gone too. The
 * same holds for a rename that is delivered and not yet applied. Such a request therefore waits for an entry that changes
 * nothing, which follows the rename in the log and in the applier, and then resolves its name again.
 */
#ifndef WALREPL_NAMES_DOUBT_H
#define WALREPL_NAMES_DOUBT_H

#include "db/db.h"

/* `db` was found as `name`. Returns 0 if the log still calls it so; -ENOENT if it has been renamed since; WREP_AGAIN if
 * that has yet to be decided; or -errno. No lock held. */
int wrep_name_confirm(struct wrep_db *db, const char *name, struct wrep_op *op);

#endif
