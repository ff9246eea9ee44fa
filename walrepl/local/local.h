/* Local files: the files of the mount that are not in the Raft log, and that no other node sees.
 *
 * All of them are WREP_LOCAL files in one table. They are found, opened, written, listed, moved and removed in the same
 * way. A tag says why the file is local, and where its backing file is:
 *
 *   tag            what it is                                       backing file           after a restart
 *   ORDINARY       a socket, a pipe, a name of --local,             .dqlitefs/local/PATH   is there
 *                  or an empty new file (undecided.h)
 *   PLACEHOLDER    a database that this node may not create         has no name            is gone
 *   ORPHAN         a side file without its database (orphan.h)      .dqlitefs/stray-N      is there
 *   SUPER_JOURNAL  SQLite's (txn/super_journal.h)                   PATH                   is gone
 *
 * A database that gets the name of an ordinary local file hides that file, and nothing is lost.
 *
 * This header has what all of them can do. The rules by which they meet replicated files are in undecided.h, orphan.h and
 * aside.c, and tree.h says how they follow their directories.
 *
 * Any thread may call these functions. The table's lock is a leaf, so any other lock may be held. Those that
 * give an ordinary file a name also take w->lock.
 */
#ifndef WALREPL_LOCAL_LOCAL_H
#define WALREPL_LOCAL_LOCAL_H

#include "base/path.h"
#include "db/db.h"

enum wrep_local_tag {
	WREP_LOCAL_ORDINARY,
	WREP_LOCAL_PLACEHOLDER,
	WREP_LOCAL_ORPHAN,
	WREP_LOCAL_SUPER_JOURNAL,
};

/* Makes the table, with the orphaned side files that are on disk. Converts those of earlier releases first
 * (wrep_locals_migrate()). 0 or -errno. */
int wrep_locals_open(struct wrep *w);
void wrep_locals_close(struct wrep *w);

/* Is `f` a local file with this tag? A file keeps its tag. */
bool wrep_local_is(const struct wrep_file *f, enum wrep_local_tag tag);

/* ---- names ---------------------------------------------------------------------------------------- */

/* The local file `name`, with a reference. 0, -ENOENT or -errno; `*out` is NULL after an error. */
int wrep_local_find(struct wrep *w, const char *name, struct wrep_file **out);
/* As wrep_local_find(), for a name that wrep_name_resolve() has found to be a `kind`. Ordinary files are hidden unless that is
 * WREP_LOCAL. A socket or a named pipe is also found for WREP_DB, which the caller passes only if no such database exists. */
int wrep_local_lookup(struct wrep *w, const char *name, enum wrep_kind kind,
		      struct wrep_file **out);
/* Calls `each` with the last component of each name in the directory `path`, until that returns non-zero, and returns that.
 * Placeholders are left out. `each` must not call walrepl. */
int wrep_locals_list(struct wrep *w, const char *path, wrep_list_fn *each, void *arg);
/* Copies the current name of `f`. False: it has none. */
bool wrep_local_name(struct wrep_file *f, char name[WREP_PATH_MAX + 1]);

/* As wrep_create(), but never WREP_PENDING. A file that exists keeps its tag. Makes no orphaned side file. */
int wrep_local_create(struct wrep *w, const char *name, enum wrep_local_tag tag,
		      const struct wrep_new_file *as, struct wrep_op *op);
/* These make ordinary local files: a socket or a named pipe, which the kernel serves, and a symbolic link. 0 or -errno. */
int wrep_local_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as);
int wrep_local_symlink(struct wrep *w, const char *name, const char *target,
		       const struct wrep_new_file *as);
/* Removes a local file; its open handles continue. 0 or -errno; -ENOENT: it has no name. WREP_PENDING: the file is being created
 * on all nodes, and `op` ends with WREP_OUTDATED after that. `op` may be NULL unless the file may be undecided. */
int wrep_local_unlink(struct wrep_file *f, struct wrep_op *op);
/* Renames an ordinary local file or an orphaned side file. `flags` is 0 or RENAME_NOREPLACE. Returns as wrep_local_unlink(). */
int wrep_local_rename(struct wrep_file *f, const char *to, unsigned flags, struct wrep_op *op);
/* Exchanges the names of two ordinary local files. Returns as wrep_local_unlink(); -EINVAL: the data directory cannot do
 * that. */
int wrep_local_exchange(struct wrep_file *a, struct wrep_file *b, struct wrep_op *op);

/* ---- one file ------------------------------------------------------------------------------------- */

/* Opens `f->fd` until the release. `internal`: the daemon opens it. 0 or -errno; -ESTALE: the file has lost its name. */
int wrep_local_open(struct wrep_file *f, int flags, bool internal);
/* As wrep_local_open(), for a handle that a predecessor has admitted. */
int wrep_local_reopen(struct wrep_file *f);
/* Makes an ordinary file that has lost the name `name`, with a copy of `fd` as its backing file. NULL: no memory or descriptor. */
struct wrep_file *wrep_local_nameless(struct wrep *w, const char *name, int fd, bool is_revoked);
/* Ends a wrep_local_open(). False: the file has become a replicated one, and the caller has to release that. */
bool wrep_local_release(struct wrep_file *f, bool internal);
int wrep_local_stat(struct wrep_file *f, struct stat *st);
bool wrep_local_is_special(struct wrep_file *f); /* a socket or a named pipe */
bool wrep_local_is_revoked(struct wrep_file *f);
/* Reads the target of a local symbolic link. 0, or -EINVAL if it is none. */
int wrep_local_readlink(struct wrep_file *f, char target[WREP_LINK_MAX + 1]);

/* Change the attributes, size, allocation or content of a local file. All four return 0 or -errno; -EAGAIN: it has become a
 * replicated file, and the caller has to ask that. The last two need the file open. */
int wrep_local_setattr(struct wrep_file *f, const struct wrep_attr *attr);
int wrep_local_truncate(struct wrep_file *f, uint64_t size);
int wrep_local_allocate(struct wrep_file *f, uint64_t end, bool keeps_size);
int wrep_local_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
		     struct wrep_op *op);

/* Forbids changes to the file's content until wrep_local_thaw(), because an entry that depends on it is about to be
 * submitted. The kernel holds back write(2) and truncation during a rename or removal. What it lets through is refused: the
 * writeback of a mapping with -EBUSY, an open with O_TRUNC with -ESTALE. 0; -EBUSY: a write is under way, or the file is
 * frozen already. */
int wrep_local_freeze(struct wrep_file *f);
void wrep_local_thaw(struct wrep_file *f);
/* Has no application had the file open for `ms` milliseconds, and is it not frozen? */
bool wrep_local_is_idle(struct wrep_file *f, uint64_t ms);

/* ---- super-journals ------------------------------------------------------------------------------- */

/* All super-journals, for wrep_locals_unref(). NULL: out of memory. */
struct wrep_file **wrep_locals_super_journals(struct wrep *w);
/* Drops the references in a NULL-terminated array, and frees it. NULL is allowed. */
void wrep_locals_unref(struct wrep_file **all);
bool wrep_locals_remove_super_journals(struct wrep *w); /* true: there was one */

#endif
