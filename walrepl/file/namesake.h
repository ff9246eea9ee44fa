/* A replicated file becomes a side file.
 *
 * A -wal or -journal that is copied before its database, or under a temporary name, is a regular file on all nodes. When it meets
 * its database, this node makes an orphaned side file of it (local/orphan.h), and an UNLINK entry removes the regular file. That
 * happens only if it is empty or begins as SQLite's side files do. Any other file keeps its name, and bars the database.
 *
 * No lock is held. [any thread]
 */
#ifndef WALREPL_FILE_NAMESAKE_H
#define WALREPL_FILE_NAMESAKE_H

#include "txn/writer.h"

/* These come before the operation on a replicated file. 0: it continues; WREP_AGAIN: it is repeated after an UNLINK entry or a
 * close; -EBUSY or -EPERM, with a log line; -errno. */
int wrep_namesakes_before_open(struct wrep_file *f, int flags, struct wrep_op *op);
int wrep_namesakes_before_write(const struct wrep_write *w);
int wrep_namesakes_before_commit(struct wrep_db *db, struct wrep_op *op);
int wrep_namesakes_before_rename(struct wrep_db *db, const char *to, struct wrep_op *op);

/* As wrep_rename(), of the replicated file `db` to a reserved name. -EPERM: its content is not that of a side file. */
int wrep_rename_to_side_file(struct wrep_db *db, const char *to, unsigned flags,
			     struct wrep_op *op);
/* The same for wrep_hard_link(). The side file is a copy of `db`, which stays. */
int wrep_link_to_side_file(struct wrep_db *db, const char *to, struct wrep_op *op);

#endif
