/* What the files of this folder share. Operations on a name have one file each; those on a file go through the table of its kind
 * (ops.h). Where a request needs the cluster's agreement, txn/ takes it over; where it needs SQLite's locks, the applier does. */
#ifndef WALREPL_FILE_FILE_H
#define WALREPL_FILE_FILE_H

#include <time.h>
#include "db/db.h"
#include "guarded.h"
#include "kind/kind.h"
#include "txn/commit.h"
#include "txn/writer.h"
#include "walrepl.h"

/* ---- file.c ------------------------------------------------------------------------------------ */

/* Logs why an open has failed with `rc`, and returns the error for the application. No lock held. */
int wrep_file_cannot_open(struct wrep_db *db, int rc);
/* wrep_db_unpin(), with no lock held. */
void wrep_file_unpin_db(struct wrep_db *db);
/* Decides a write that comes while the database's commit waits for Raft. After a commit by close, the next writer may be at
 * work already, and has to wait: WREP_AGAIN. Under a journal and in fsync SQLite itself waits, so the writer is another
 * program: -EIO. */
int wrep_file_write_later(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* Has another program removed the file? A transaction that ended there would count as committed, and no other connection
 * would ever see it. */
bool wrep_file_is_unlinked(const struct wrep_file *f) REQUIRES(f->db->lock);
/* Does the overlay belong to a transaction that waits for Raft? In WAL mode, a checkpoint continues beside another process's
 * commit. */
bool wrep_file_rollback_pending(const struct wrep_db *db) REQUIRES(db->lock);
/* May an application open this file of a database? 0, -ESTALE or -EBADMSG. */
int wrep_file_admit_open(struct wrep_file *f) REQUIRES(f->db->lock);
/* Makes a request wait, for up to a second, while the database is being renamed. 0 or WREP_AGAIN. Call it before answering
 * -ESTALE: the kernel retries only once, and a stale node would find the previous name again. */
int wrep_file_await_rename(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* As wrep_file_await_repair(). */
int wrep_db_await_repair(struct wrep_db *db, unsigned limit_ms, struct wrep_op *op)
	REQUIRES(db->lock);
/* Ends a handle of a database's file. `first`, unless it is NULL, runs under db->lock before. No lock held. */
typedef void wrep_release_fn(struct wrep_file *f, struct wrep_handle *handle, bool internal);
void wrep_db_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal,
			  wrep_release_fn *first);

/* Bytes that applications leave free, so that uncommitted writes cannot stop the Raft log before it can be cut. */
#define WREP_LOG_NEEDS (4u << 20)
/* Does a write of `len` bytes at `off` leave the Raft log the disk space that it needs? 0 or -ENOSPC. */
int wrep_file_ask_to_grow(const struct wrep_file *f, size_t len, uint64_t off);

/* ---- attr.c: as wrep_file_stat() and so on, for files that are not local ----------------------- */

int wrep_db_file_stat(struct wrep_file *f, struct stat *st);
int wrep_replicated_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op);

/* ---- replicated.c ------------------------------------------------------------------------------ */

/* Submits the CREATE entry of a replicated file. After success the application has op->file open. `begun`: the application has
 * begun to write, so a pause of the writers does not stop it. WREP_PENDING or -errno. */
int wrep_database_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			 bool begun, struct wrep_op *op);
/* As wrep_file_open(). `f` may be NULL: a database whose CREATE is still on its way through the applier. */
int wrep_replicated_open(struct wrep_db *db, struct wrep_file *f, int flags, bool internal,
			 struct wrep_op *op);

/* ---- lookup.c ---------------------------------------------------------------------------------- */

/* Is it a removed file whose last commits this node has given up? */
bool wrep_file_is_incomplete(const struct wrep_db *db) REQUIRES(db->lock);

/* ---- stale_name.c ------------------------------------------------------------------------------ */

/* Check that the name by which an application found the file is still current: before its open for writing (`f` may be
 * NULL), and before a change through its handle. They return as wrep_file_check_name(), the second also -EIO. No lock held. */
int wrep_stale_admit_open(struct wrep_db *db, struct wrep_file *f, int flags, struct wrep_op *op);
int wrep_stale_admit_change(struct wrep_file *f, struct wrep_op *op);

/* ---- link.c: symbolic links -------------------------------------------------------------------- */

struct wrep_link {
	const char *name;   /* a valid path */
	const char *target; /* at most WREP_LINK_MAX bytes */
	struct timespec mtime;
};

/* Submits the CREATE entry of a link that `as` owns. Returns WREP_PENDING, -EROFS or -errno. `op` ends with -EEXIST if
 * the name is taken; after success op->file is open, as after wrep_create(). */
int wrep_link_create(struct wrep *w, const struct wrep_link *link, const struct wrep_new_file *as,
		     struct wrep_op *op);

/* ---- shared_name.c ----------------------------------------------------------------------------- */

/* The ID that an entry about `name`, which has led to `db`, must carry: that of the hard link of this name, or else that of
 * `db`. */
uint64_t wrep_name_id(struct wrep_db *db, const char *name);
/* Submits the UNLINK `e` of `name`, a name of `db`, or the entry that has its effect. As wrep_propose(). */
int wrep_name_remove(struct wrep_db *db, const char *name, struct wrep_entry *e,
		     struct wrep_op *op);
/* Prepares the rename of `from` over `to`: if `to` is the first of several names of another file, exchanges it with one of
 * that file's hard links. 0: nothing to do; WREP_AGAIN; -errno. */
int wrep_name_vacate(struct wrep *w, const char *from, const char *to, struct wrep_op *op);

/* ---- rename.c ---------------------------------------------------------------------------------- */

/* Can a replicated file get the name `to`, by a rename with `flags`? 0 or -errno. */
int wrep_name_admit(struct wrep *w, const char *to, unsigned flags);

/* ---- undecided.c: an empty local file becomes a replicated one --------------------------------- */

/* Has the Raft log create the empty local file `f` on all nodes, and makes the request `op` wait for that. `flags` are those
 * by which such a request would have opened it. WREP_AGAIN or -errno. */
int wrep_become(struct wrep_file *f, int flags, struct wrep_op *op);

/* The kind that a write or a new size gives an undecided file. WREP_IS_REFUSED is logged. */
enum wrep_content_kind wrep_undecided_judge(const struct wrep_write *change);

/* Does a new file of that name reach all nodes, whatever is written to it? */
bool wrep_undecided_name_is_replicated(struct wrep *w, const char *name);
/* Is the undecided file `f` to be on all nodes by its name, though nothing was ever written to it? */
bool wrep_undecided_is_replicated(struct wrep_file *f);
/* Would the ordinary local file `f`, if it were called `name`, be a side file with a transaction that another node may need? */
bool wrep_undecided_needs_database(struct wrep_file *f, const char *name);

/* The undecided file whose -journal, -wal or super-journal is `name`, with a reference, if SQLite may open that name with `flags`
 * and the thread may have the undecided file open; or NULL. */
struct wrep_file *wrep_undecided_beside(struct wrep *w, const char *name, int flags, pid_t tid);

/* May a program that opens the side file `name` with `flags`, and does not have its database open, be an SQLite whose database is
 * gone? Other programs, such as those of .NET, also create their copies with O_RDWR alone. */
bool wrep_side_opener_may_be_sqlite(struct wrep *w, const char *name, int flags);

/* Is `name` a side file of a regular file that the thread has open? Then an SQLite takes that file for its database, and the
 * refusal is logged. */
bool wrep_undecided_refuse_side_file(struct wrep *w, const char *name, pid_t tid);

/* May the local file `name` be opened or created with `flags`? Not if SQLite wants it as the -wal of a database that is gone:
 * the commits would succeed and reach no other node. 0; -EISDIR, with a log line. */
int wrep_undecided_admit_wal(struct wrep *w, const char *name, int flags);

/* May the ordinary local file be opened with `flags`? -EPERM, with a log line: SQLite is about to write to a database that no
 * other node has. Otherwise as wrep_undecided_admit_wal(). */
int wrep_undecided_admit_open(struct wrep_file *f, int flags);

/* ---- orphan.c: orphaned side files ------------------------------------------------------------- */

/* May the orphaned side file `f` be opened? 0; -ESTALE: it is removed, because a copy replaces it, or a program that may be
 * SQLite must not see it. */
int wrep_orphan_admit_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op);
/* As wrep_rename(), for any side file `f`. Only an orphaned one can be renamed. */
int wrep_orphan_rename(struct wrep *w, struct wrep_file *f, const char *to, unsigned flags,
		       struct wrep_op *op);

/* ---- promotion.c: a local file is renamed to a replicated name --------------------------------- */

/* Is `path` that of a staging file, which listings leave out? */
bool wrep_promotion_is_staging(const char *path);

/* Renames the ordinary local file or symbolic link `f` from `from` to `to`. As wrep_rename().
 * After any error `f` is unchanged. */
int wrep_promote(struct wrep_file *f, const char *from, const char *to, unsigned flags,
		 struct wrep_op *op);

/* ---- wal.c: what a checkpoint may do to the database file -------------------------------------- */

/* Checks a checkpoint's write to the database file. 0 if it holds only committed pages, else -EPERM. */
int wrep_wal_check_checkpoint(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* May a checkpoint cut the file to `size` bytes? */
bool wrep_wal_is_checkpoint_size(struct wrep_db *db, uint64_t size) REQUIRES(db->lock);

#endif
