/* A name never overtakes its data.
 *
 * Programs write a temporary file, rename it, and close it afterwards. If the rename were committed alone and this node
 * died, the other nodes would have an empty file in place of the previous one. So a rename first commits what applications
 * on this node have written to the regular files that it moves. It fails if such writes are lost.
 */
#ifndef WALREPL_NAMES_DATA_FIRST_H
#define WALREPL_NAMES_DATA_FIRST_H

#include "txn/postponed.h"

/* Commits the writes to `then->db`, or to all files below `then->dir`. Returns 0 if there are none; WREP_PENDING if a copy
 * of `then` is resumed with the outcome; -EIO if writes are lost and no call has reported that yet; or -errno.
 * No lock held. */
int wrep_commit_data_first(const struct wrep_postponed *then);

#endif
