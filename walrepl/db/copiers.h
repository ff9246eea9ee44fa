/* Processes that may have copied a file while other nodes wrote it.
 *
 * mv(1) moves a file out of the mount by reading it and removing it. A node that does not lead shows what was committed a
 * moment later, or much later behind a reader; the removal acts on the newest version, on all nodes. That would destroy
 * acknowledged commits which the copy lacks. So such a node notes the version that a process finds when it opens the file for
 * reading only. It refuses the removal if another node has committed a later version, and the Raft log does so for the commits
 * that this node does not know yet. That is told once, and the process's next open counts anew.
 *
 * All functions: db->lock held, but for the last.
 */
#ifndef WALREPL_DB_COPIERS_H
#define WALREPL_DB_COPIERS_H

#include "db/db.h"

/* The thread `tid` of an application opens the database, or the ordinary file, with these flags. `may_lag`: the files
 * may lack a commit. 0 or -ENOMEM. */
int wrep_copiers_open(struct wrep_db *db, pid_t tid, int flags, bool may_lag) REQUIRES(db->lock);
/* The version that the state has come to is another node's commit. */
void wrep_copiers_outdate(struct wrep_db *db) REQUIRES(db->lock);
/* The thread `tid` removes it. 0; -EBUSY, with a line. If its process may have copied the file, `*version_below` gets the
 * limit for the precondition of the UNLINK. */
int wrep_copiers_admit_removal(struct wrep_db *db, pid_t tid, uint64_t *version_below)
	REQUIRES(db->lock);
/* The last reference is gone. */
void wrep_copiers_free(struct wrep_db *db) REQUIRES(db->lock);

#endif
