/* Each kind of file has a module with a table of operations. kind/kind.h says how a file gets its kind.
 *
 *   ops.c ─┬─ replicated.c ─┬─ database.c
 *          │                └─ regular.c
 *          ├─ wal.c, shm.c, journal.c      side.c has what they share
 *          └─ local.c                      ordinary local files, placeholders, orphaned side files, super-journals
 *
 * ops.c needs no lock to choose, because a struct wrep_file keeps its table. A local file that becomes a replicated one gets
 * a successor, under the lock of the local files. A change that meets this returns -EAGAIN, and ops.c repeats it there.
 * A database and a regular file turn into each other beneath open handles, so replicated.c chooses under db->lock.
 */
#ifndef WALREPL_FILE_OPS_H
#define WALREPL_FILE_OPS_H

#include "file/file.h"
#include "txn/writer.h"

/* The operations of one kind of file. They return as wrep_file_open() and so on in walrepl.h. No lock is held. */
struct wrep_file_ops {
	int (*open)(struct wrep_file *f, int flags, bool internal, struct wrep_op *op);
	int (*write)(const struct wrep_write *w);    /* NULL: -EIO */
	int (*truncate)(const struct wrep_write *w); /* the file's database is pinned */
	int (*allocate)(const struct wrep_write *w, bool keeps_size); /* NULL: -EOPNOTSUPP */
	int (*setattr)(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op);
	void (*release)(struct wrep_file *f, struct wrep_handle *handle, bool internal);
	/* NULL: there is nothing to do. What counts of a side file or a super-journal is in the Raft log, and needs no sync. */
	int (*refuse_bytes)(const struct wrep_write *w, int error);
	int (*flush)(struct wrep_file *f, struct wrep_op *op);
	int (*sync)(struct wrep_file *f, struct wrep_op *op);
	/* Local files only. */
	int (*unlink)(struct wrep_file *f, struct wrep_op *op);
	/* Side files only, under db->lock. 0: the caller removes the file; WREP_PENDING; -errno. */
	int (*admit_unlink)(struct wrep_db *db, struct wrep_op *op);
};

/* The operations on the content of a database or a regular file. db->lock is held, and wrep_txn_unlock() follows. */
struct wrep_content_ops {
	int (*open)(struct wrep_db *db); /* 0, or WREP_PENDING: the applier has to prepare it */
	int (*write)(struct wrep_db *db, const struct wrep_write *w);
	int (*truncate)(struct wrep_db *db, const struct wrep_write *w);
	int (*allocate)(struct wrep_db *db, const struct wrep_write *w, bool keeps_size);
	int (*refuse_bytes)(struct wrep_db *db, const struct wrep_write *w, int error);
	int (*flush)(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op);
	int (*sync)(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op);
	void (*release)(struct wrep_db *db); /* of the last handle */
};

extern const struct wrep_file_ops wrep_replicated_ops, wrep_wal_ops, wrep_shm_ops, wrep_journal_ops;
extern const struct wrep_content_ops wrep_database_ops, wrep_regular_ops;

/* The table of operations for any file, and for a local one. Neither follows wrep_file_now(). */
const struct wrep_file_ops *wrep_file_ops_of(const struct wrep_file *f);
const struct wrep_file_ops *wrep_local_ops_of(const struct wrep_file *f);

/* ---- side.c ------------------------------------------------------------------------------------ */

/* What an application's open of a side file has to pass, under db->lock. 0, WREP_AGAIN or -errno. */
struct wrep_side_checks {
	int (*admit)(struct wrep_file *f, int flags, struct wrep_op *op);
	int (*admit_emptying)(struct wrep_file *f); /* O_TRUNC, of a file with content */
};

int wrep_side_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op,
		   const struct wrep_side_checks *checks);
int wrep_side_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op);
void wrep_side_release(struct wrep_file *f, struct wrep_handle *handle, bool internal);
/* Refuses an open for writing by a program that does not have the database open. `what` names the file in the log line.
 * -EBUSY or -EISDIR; WREP_AGAIN: an application has the database open, perhaps not for long. */
int wrep_side_refuse_stranger(struct wrep_file *f, int flags, const char *what, struct wrep_op *op)
	REQUIRES(f->db->lock);
/* Logs that a side file that is in use must not be emptied. Returns -EBUSY. */
int wrep_side_refuse_emptying(const struct wrep_file *f);
/* May the caller remove the -wal or the -shm? 0, WREP_AGAIN or -EBUSY. */
int wrep_side_admit_unlink(struct wrep_db *db, enum wrep_kind kind, struct wrep_op *op)
	REQUIRES(db->lock);
/* Does the remover of a side file write to a previous database of this name? That is logged. */
bool wrep_side_is_mistaken(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);

#endif
