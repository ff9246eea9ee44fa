/* Changes of replicated names: what an application asks for, the committed entry, and what the applier does then. */
#ifndef WALREPL_NAMES_NAMES_H
#define WALREPL_NAMES_NAMES_H

#include "base/work.h"
#include "db/db.h"
#include "db/directory.h"
#include "record/entry.h"

/* ---- database.c: a file is created, removed, or gets other attributes -------------------------- */

/* Queue the applier's job for the committed entry `buf`. It changes the files, and ends the
 * application's request `req`, which may be NULL and is taken. [raftlog's thread] */
void wrep_create_queue(struct wrep_db *db, struct rlog_buf *buf, struct rlog_request *req);
void wrep_unlink_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		       struct rlog_request *req);
void wrep_setattr_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
			struct rlog_request *req);
/* Replays the CREATE entry of a file that the manifest names. If a rename's manifest has named the file before any
 * snapshot synced it, its owner and mode are set again. The later SETATTR entries follow. [raftlog's thread] */
void wrep_create_redo(struct wrep_db *db, struct rlog_buf *buf);
/* Marks the file as removed, so that no entry finds it any more. `is_own`: a call here waits for that. [raftlog's thread] */
void wrep_db_unlinked(struct wrep_db *db, bool is_own);
/* If `db` is a hard link that has got, changed or lost its name, updates the attributes of its file. No lock held. [applier] */
void wrep_hard_link_changed(struct wrep_db *db);
/* Logs that a committed SETATTR of the file or directory `name` has failed with `rc`, if it has. */
void wrep_attr_report(struct wrep *w, const char *name, int rc);

/* ---- directory.c: the same for a directory ----------------------------------------------------- */

/* Delivers a committed MKDIR entry. [raftlog's thread] */
void wrep_mkdir_delivered(struct wrep *w, uint64_t index, const struct wrep_entry *e,
			  struct rlog_buf *buf, struct rlog_request *req);
/* Delivers a committed SETATTR or RMDIR entry of a directory. [raftlog's thread] */
void wrep_dir_delivered(struct wrep *w, uint64_t index, const struct wrep_entry *e,
			struct rlog_buf *buf, struct rlog_request *req);

/* ---- rename.c: a file is renamed --------------------------------------------------------------- */

/* A name never overtakes its data.
 *
 * Programs write a temporary file, rename it, and close it afterwards. If the rename were committed alone and this node
 * died, the other nodes would have an empty file in place of the previous one. So a rename first commits what applications
 * on this node have written to the regular files that it moves. It fails if such writes are lost.
 */

/* Commits the writes to `db`, or to all files below `dir`; the other one is NULL. A request does that once, so a busy writer
 * cannot keep it waiting. Returns 0 if there is nothing to do; WREP_AGAIN; -EIO if writes are lost and no call has reported
 * that yet; or -errno. No lock held. */
int wrep_commit_data_first(struct wrep_db *db, struct wrep_dir *dir, struct wrep_op *op);

void wrep_rename_delivered(struct wrep_db *db, uint64_t index, const struct wrep_entry *e,
			   struct rlog_buf *buf, struct rlog_request *req);
/* Begins the RENAME entry from `from` to `to` with its precondition; `db_id` is the caller's to set. `flags`: RENAME_NOREPLACE
 * or 0. Returns as wrep_assume_source(). */
int wrep_rename_entry(struct wrep *w, const char *from, const char *to, unsigned flags,
		      struct wrep_entry *e);
/* Submits the RENAME entry `e` for `db`, after its writes and when its connections are idle. As wrep_rename(). No lock held. */
int wrep_db_rename(struct wrep_db *db, const struct wrep_entry *e, struct wrep_op *op);

/* ---- dir_rename.c: a directory is renamed ------------------------------------------------------ */

/* Give a directory another path, when the connections to its databases are idle. As wrep_rename(). No lock held. */
int wrep_dir_rename(struct wrep_dir *dir, const char *to, unsigned flags, struct wrep_op *op);
/* Delivers a committed RENAME of a directory, or one that exchanges. [raftlog's thread] */
void wrep_dir_rename_delivered(struct wrep *w, uint64_t index, const struct wrep_entry *e,
			       struct rlog_buf *buf, struct rlog_request *req);

#endif
