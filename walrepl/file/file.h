/* The operations that fusefs calls, one file for each. This header has what those files share. Where a request needs the
 * cluster's agreement, txn/ takes it over; where it needs SQLite's locks, the applier does.
 *
 * What a write means for each kind of file:
 *   -wal      pages/capture.c judges it. All but the last write of a transaction go straight to the backing file.
 *   database  In WAL mode a checkpoint writes here, and only content that is committed already passes. In rollback mode, under a
 *             hot journal, the pages gather in the overlay. So do those that come without a journal (txn/unjournaled.c).
 *   -journal  It goes to the backing file. Removing, truncating or zeroing the journal is the commit.
 *   -shm      It never comes here: the kernel passes it through to the backing file.
 *   local     It goes to the backing file (local/local.h), unless it decides an undecided file. Removing a super-journal is the
 *             commit of several databases.
 */
#ifndef WALREPL_FILE_FILE_H
#define WALREPL_FILE_FILE_H

#include <time.h>
#include "db/db.h"
#include "guarded.h"
#include "pages/capture.h"
#include "txn/commit.h"
#include "walrepl.h"

/* ---- file.c ------------------------------------------------------------------------------------ */

/* Logs why an open has failed with `rc`, and returns the error for the application. No lock held. */
int wrep_file_cannot_open(struct wrep_db *db, int rc);
/* wrep_db_unpin(), with no lock held. */
void wrep_file_unpin_db(struct wrep_db *db);
/* Logs the refusal, and returns -EPERM. */
int wrep_file_refuse_write(struct wrep_db *db, const char *what);
/* A program writes while the overlay waits for Raft. After a commit by close, the next writer may be at work already, and has
 * to wait: WREP_AGAIN. Under a journal and in fsync SQLite itself waits, so the writer is another program: -EIO. */
int wrep_file_write_later(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* Has another program removed the file? A transaction that ended there would count as committed, and no other connection
 * would ever see it. */
bool wrep_file_is_unlinked(const struct wrep_file *f) REQUIRES(f->db->lock);
/* Does the overlay belong to a transaction that waits for Raft? In WAL mode, a checkpoint continues beside another process's
 * commit. */
bool wrep_file_rollback_pending(const struct wrep_db *db) REQUIRES(db->lock);
/* May a write be a rollback by a journal, on a node that may not write? Such a node accepts a rollback, because that restores
 * what the database file holds already. A journal that is older than the file is refused, because its pages differ. */
bool wrep_file_is_rollback(const struct wrep_db *db) REQUIRES(db->lock);

/* ---- open.c ------------------------------------------------------------------------------------ */

/* `f` may be NULL: a database whose CREATE is still on its way through the applier. */
int wrep_file_open_with(struct wrep_db *db, struct wrep_file *f, int flags, bool internal,
			struct wrep_op *op);

/* ---- read.c ------------------------------------------------------------------------------------ */

/* Is it a removed regular file whose last commits this node has given up, for lack of space? */
bool wrep_file_is_incomplete(const struct wrep_db *db) REQUIRES(db->lock);

/* ---- stale_name.c ------------------------------------------------------------------------------ */

/* Come before an application's open (`f` may be NULL), and before a change through its handle. They return as
 * wrep_file_check_name(), the second also -EIO. No lock held. */
int wrep_stale_admit_open(struct wrep_db *db, struct wrep_file *f, int flags, struct wrep_op *op);
int wrep_stale_admit_change(struct wrep_file *f, struct wrep_op *op);

/* ---- create.c ---------------------------------------------------------------------------------- */

/* Submits the CREATE entry of a replicated file. After success the application has op->file open. `begun`: the application has
 * begun to write, so a pause of the writers does not stop it. WREP_PENDING or -errno. */
int wrep_database_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			 bool begun, struct wrep_op *op);

/* The empty local file `f` becomes a database, because of the request `op`. `flags` are those by which such a request would
 * have opened it. WREP_AGAIN or -errno. */
int wrep_become(struct wrep_file *f, int flags, struct wrep_op *op);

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

/* ---- undecided.c: which operation makes a database of an empty local file ---------------------- */

/* What a first change makes of a local file. */
enum wrep_decision {
	WREP_DECIDED,	  /* it is not the first */
	WREP_IS_ORDINARY, /* it stays a local file */
	WREP_IS_REFUSED,  /* the mount allows no such file; that is logged */
	WREP_IS_PLAIN,	  /* a replicated regular file */
	WREP_IS_COPY,	  /* a database, by its header */
	WREP_IS_DATABASE, /* a database, which SQLite begins under its lock */
};

/* What will `len` bytes at `off` make of it? `buf` NULL: it is made that long. */
enum wrep_decision wrep_undecided_judge(struct wrep_file *f, const void *buf, size_t len,
					uint64_t off, const struct wrep_op *op);

/* Does a new file of that name reach all nodes, whatever is written to it? */
bool wrep_undecided_name_is_replicated(struct wrep *w, const char *name);
/* Is it to be on all nodes, though nothing was ever written to it? */
bool wrep_undecided_is_replicated(struct wrep_file *f);
/* May a program create a file of that name with `flags`? A copier may not if the file would be replicated, and this node may not
 * write. */
bool wrep_undecided_may_make(struct wrep *w, const char *name, int flags);

/* The undecided file whose -journal or -wal is `name`, with a reference, if the thread may have that file open; or NULL. */
struct wrep_file *wrep_undecided_beside(struct wrep *w, const char *name, pid_t tid);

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

/* 0; -ESTALE: the file is played, and a program that may be SQLite must not see it. */
int wrep_orphan_admit_open(struct wrep_file *f, int flags, const struct wrep_op *op);
/* As wrep_file_flush(). */
int wrep_orphan_flush(struct wrep_file *f, struct wrep_op *op);
/* As wrep_rename(), for any side file `f`. Only an orphaned one can be renamed. */
int wrep_orphan_rename(struct wrep *w, struct wrep_file *f, const char *to, unsigned flags,
		       struct wrep_op *op);
/* The rest of that rename, if it has returned WREP_AGAIN after the file got its new `name`. */
int wrep_orphan_renamed(struct wrep *w, const char *name, struct wrep_op *op);

/* ---- promotion.c: a local file is renamed to a replicated name --------------------------------- */

/* Is `path` that of a staging file, which listings leave out? */
bool wrep_promotion_is_staging(const char *path);

/* Renames the ordinary local file or symbolic link `f` from `from` to `to`. As wrep_rename(); -EXDEV: it is too large, and the
 * application has to copy it. After any error `f` is unchanged. */
int wrep_promote(struct wrep_file *f, const char *from, const char *to, unsigned flags,
		 struct wrep_op *op);

/* ---- wal.c: what may be done to a -wal, and by a checkpoint ------------------------------------ */

/* The capture of the -wal, should there be one. */
struct wrep_capture *wrep_wal_capture(struct wrep_db *db) REQUIRES(db->lock);
/* Makes the capture read the -wal again, if that may hold more by now, and returns whether it may. Under a closed fence the
 * daemon writes the -wal, and tells the capture afterwards. An application's checkpoint may be quicker. */
bool wrep_wal_look_again(struct wrep_db *db) REQUIRES(db->lock);
/* A checkpoint copies committed pages into the database file. 0 if the write holds only such pages, else -EPERM. */
int wrep_wal_check_checkpoint(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* May the -wal be removed, emptied or restarted? SQLite does that only after a complete checkpoint. Anything else, such as `rm`,
 * would take this node's files back to older pages, on which the next transactions would be built. */
bool wrep_wal_may_go(struct wrep_db *db) REQUIRES(db->lock);
/* Would a -wal of `size` bytes lack committed frames? PRAGMA journal_size_limit cuts only after them. */
bool wrep_wal_is_cut(struct wrep_db *db, uint64_t size) REQUIRES(db->lock);
/* The -wal was written up to `end`. If it ends there, extends it with zeros, so that the kernel can cache pages before they are
 * written (fusefs/core/after_write.c). Returns the new size, a multiple of 64 KiB, or 0. */
uint64_t wrep_wal_lengthen(const struct wrep_file *f, uint64_t end) REQUIRES(f->db->lock);
/* Judges an application's write to the -wal as wrep_capture_write() does, and also refuses what could not be
 * replicated although the capture accepts it. Logs the cause of a refusal. Returns 0, 1, -EPERM, -EBUSY, -EFBIG,
 * -EIO, -ENOMEM or -ENOSPC. */
int wrep_wal_judge(struct wrep_db *db, const void *buf, size_t len, uint64_t off,
		   const struct wrep_wal_txn **txn) REQUIRES(db->lock);
/* Does the write replace the header of a -wal by another, so that its frames count no more? */
bool wrep_wal_starts_over(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off);

/* ---- journal.c: the end of a -journal commits -------------------------------------------------- */

/* The -journal is being removed, truncated or zeroed, as `how` says, which commits the overlay. 0: there is nothing to
 * commit, and the caller does what was asked; WREP_PENDING; -errno. wrep_txn_unlock() is to follow. */
int wrep_journal_end(struct wrep_db *db, const struct wrep_commit *how, struct wrep_op *op)
	REQUIRES(db->lock);
/* A journal that is zeroed at its start while the overlay holds pages: journal_mode=PERSIST
 * commits. 0, WREP_PENDING, -errno. No lock held. */
int wrep_journal_write(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off,
		       struct wrep_op *op);

#endif
