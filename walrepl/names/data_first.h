/* A name never overtakes its data.
 *
 * Programs write a temporary file, rename it, and close it afterwards. If the rename were committed alone and this node
 * died, the other nodes would have an empty file in place of the previous one. So a rename first commits what applications
 * on this node have written to the regular files that it moves. It fails if such writes are lost.
 */
#ifndef WALREPL_NAMES_DATA_FIRST_H
#define WALREPL_NAMES_DATA_FIRST_H

#include "db/db.h"

/* Commits the writes to `db`, or to all files below `dir`; the other one is NULL. A request does that once, so a busy writer
 * cannot keep it waiting. Returns 0 if there is nothing to do; WREP_AGAIN; -EIO if writes are lost and no call has reported
 * that yet; or -errno. No lock held. */
int wrep_commit_data_first(struct wrep_db *db, struct wrep_dir *dir, struct wrep_op *op);

#endif
