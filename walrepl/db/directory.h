/* The directories of the mount: their table, their backing directories, and their part of the manifest. */
#ifndef WALREPL_DB_DIRECTORY_H
#define WALREPL_DB_DIRECTORY_H

#include <stdint.h>
#include <sys/stat.h>
#include "base/path.h"
#include "base/wrep.h"
#include "base/xattr.h"
#include "db/dir_times.h"
#include "db/table.h"
#include "hash.h"
#include "record/entry.h"

struct wrep_manifest;

struct wrep_dir {
	_Atomic unsigned refs;
	struct wrep *w;
	uint64_t id;
	UT_hash_handle hh;	  /* w->lock: in w->tables->dirs */
	struct wrep_child in_dir; /* w->lock: in w->tables->dirs_by_dir */
	bool shown;		  /* w->lock: it is there */
	bool retired;		  /* w->lock: what the log says of it comes again, after a fetch */
	bool changed;		  /* w->lock: the directory itself is not synced */
	bool is_labelled;	  /* w->lock: its local files are (local/tree.h) */
	struct wrep_dir *next; /* w->lock: in w->tables->retired_dirs; or see wrep_dirs_moving() */
	struct wrep_xattr *xattrs; /* w->lock; owned */
	struct stat *last;	   /* w->lock: owned, if it is removed; else NULL */
	uint32_t mode, uid, gid;   /* w->lock: for wrep_dirs_remake() */
	struct wrep_dir_times times;
	_Atomic(void *) host_data;
	const char *_Atomic path; /* changed by the applier, w->lock held */
	struct wrep_name *names;  /* w->lock; this and former ones */
};

/* Remembers the mode and owner of the backing directory, after they were set. [applier] */
void wrep_dir_remember(struct wrep_dir *d);
/* Makes the backing directories at and above `path` again, if another program has removed them.
 * [applier, or with the paths held] */
void wrep_dirs_remake(struct wrep *w, const char *path);

struct wrep_shown {
	const char *path;     /* lasts as long as the reference */
	struct wrep_dir *dir; /* one of these two is a reference */
	struct wrep_db *db;
};

/* What the directory `path` ("": the top) holds at one moment. The array ends with a NULL path. NULL: out of memory. */
struct wrep_shown *wrep_shown_in(struct wrep *w, const char *path);
void wrep_shown_free(struct wrep_shown *all);

struct wrep_dir *wrep_dir_new(struct wrep *w, const char *path, uint64_t id); /* NULL: no memory */
/* Add the directory to the names that applications see, or remove it, as of entry `index`. [applier] */
void wrep_dir_show(struct wrep_dir *d, uint64_t index);
void wrep_dir_hide(struct wrep_dir *d, uint64_t index);
/* The shown directories that `m` moves, at any depth, linked by `next` until the next call. [applier, which needs no lock] */
struct wrep_dir *wrep_dirs_moving(struct wrep *w, const struct wrep_move *m);
/* Gives the shown directories that `m` moves, and those below them, their new paths. [applier] */
void wrep_dirs_move_locked(struct wrep *w, const struct wrep_move *m) REQUIRES(w->lock);
/* Saves the attributes of a directory that is about to be removed: programs in it see those, with no links. [applier] */
void wrep_dir_leaves(struct wrep_dir *d);
bool wrep_dir_is_retired(struct wrep_dir *d);
/* Makes `path` a directory, in the data directory and on the tmpfs, replacing any file there. `e`:
 * the attributes for the former, or NULL. 0 or -errno. */
int wrep_dir_ensure(struct wrep *w, const char *path, const struct wrep_entry *e);
int wrep_dir_open(int at_fd, const char *path); /* a descriptor, or -errno */
int wrep_dir_apply_attributes(int fd,
			      const struct wrep_entry *e); /* as a SETATTR says. 0 or -errno */
/* Marks the directory that holds `path` as changed, for wrep_dirs_sync(). [applier, snapshotter] */
void wrep_dir_touch(struct wrep *w, const char *path);
/* Sync the directories that have changed; the top always. 0 or -errno. [snapshotter, applier] */
int wrep_dirs_sync(struct wrep *w);
/* Syncs all directories above `path`, so that the way to it lasts. 0 or -errno. */
int wrep_dirs_sync_way(int at_fd, const char *path);
/* The first adds all directories to the manifest: 0 or -ENOMEM. The second then adds their attributes: 0 or -errno. */
int wrep_dirs_note(struct wrep *w, struct wrep_manifest *m) REQUIRES(w->lock);
int wrep_dirs_describe(struct wrep *w, struct wrep_manifest *m);
/* Makes the manifest's directories on the disk. New ones get its mode and owner; with `attributes` all do, and its times. */
int wrep_dirs_prepare(struct wrep *w, const struct wrep_manifest *m, bool attributes);
/* Shows the manifest's directories after a restart or a fetch. `has_moved` is called for each that was there before
 * under another path. `returns` is called for every directory before it is shown, and its error ends the restore. */
int wrep_dirs_restore(struct wrep *w, const struct wrep_manifest *m,
		      int (*returns)(struct wrep *w, uint64_t id, const char *path),
		      void (*has_moved)(struct wrep_dir *d));
/* Empties the name tree of the replicated state. Nothing is delivered meanwhile. */
void wrep_dirs_leave_state(struct wrep *w);
/* Hides every directory, unless the manifest (NULL: none) has it and those above it at their paths.
 * Then calls `has_gone` for each hidden one, unless the replica is closed. [applier] */
void wrep_dirs_retire(struct wrep *w, const struct wrep_manifest *m,
		      void (*has_gone)(struct wrep *w, const char *path));
/* The shown directory with this ID, with a reference; or NULL. It is slow unless that has the path `hint`. */
struct wrep_dir *wrep_dir_by_id(struct wrep *w, uint64_t id, const char *hint);
/* The ID of the directory that has this path, or had it before it was retired; or 0. */
uint64_t wrep_dir_id_at(struct wrep *w, const char *path);
/* The directory ID with which the local files' directory at `path` has yet to be labelled (local/tree.h), or 0. `written`:
 * the label that this thread has just given it, or 0. The directory may have been removed and made again meanwhile, and then
 * that was wrong. */
uint64_t wrep_dir_due_label(struct wrep *w, const char *path, uint64_t written);
/* Calls `each` for every directory, with no lock held. [applier] */
void wrep_dirs_each(struct wrep *w, void (*each)(struct wrep *w, const char *path));
/* Would wrep_dirs_retire() leave all directories that `path` is in? */
bool wrep_dirs_stay_above(struct wrep *w, const struct wrep_manifest *m, const char *path);
void wrep_dirs_release(struct wrep *w); /* frees retired ones: at the end, or after a restore */

#endif
