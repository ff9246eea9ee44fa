/* Commits that the daemon makes of its own accord, to turn a database into a regular file and back, or to play its side files
 * (file/pair.h).
 *
 * The file is live and current, and has no pending commit. The caller has checked that this node may write it, and calls
 * wrep_txn_unlock(). Each commit returns 0 if there is nothing to commit, WREP_PENDING if `op` gets the outcome, or -errno.
 */
#ifndef WALREPL_TXN_RECAST_H
#define WALREPL_TXN_RECAST_H

#include "db/db.h"
#include "pages/input.h"

/* Is the regular file a complete database? It has no transaction, and this node need not be its writer. 1, 0 or -errno. */
int wrep_recast_is_image(struct wrep_db *db) REQUIRES(db->lock);

/* Commits the file as a regular one, with the same bytes and time. A running copy is committed as far as it has come. */
int wrep_recast_as_regular(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* Commits a regular file as a database. It must be a complete one, and have no transaction. */
int wrep_recast_as_database(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

/* Rolls the journal back and applies the -wal, as SQLite would. Either may be absent. The file stays a regular one.
 * The commit marks it as unqueried, also if no byte changes, unless it empties the file.
 * Without `op`, it only checks that this would succeed.
 * -EBADMSG: the files do not make a complete database; -EXDEV: the journal names a super-journal; -EILSEQ: see pages/input.h. */
int wrep_recast_play(struct wrep_db *db, const struct wrep_input *journal,
		     const struct wrep_input *wal, struct wrep_op *op) REQUIRES(db->lock);

/* Commits the -wal that RBU has built as one transaction of the database, which has a rollback journal. Either the caller holds
 * the EXCLUSIVE lock, or nobody on this node has the database open. Errors as wrep_recast_play(). */
int wrep_recast_update(struct wrep_db *db, const struct wrep_input *wal, struct wrep_op *op)
	REQUIRES(db->lock);

/* Commits the copy `c` again as a regular file, after the Raft log has refused it as a database because a file has just
 * taken the name of one of its side files. Takes `c`. False: `c` is no application's copy. No lock held. */
bool wrep_recast_refused_copy(struct wrep_commit *c);

#endif
