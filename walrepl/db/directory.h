/* Directories. */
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
	UT_hash_handle hh;	   /* w->lock: in w->tables->dirs */
	struct wrep_child in_dir;  /* w->lock: in w->tables->dirs_by_dir */
	bool shown;		   /* w->lock: it is there */
	bool retired;		   /* w->lock: what the log says of it comes again, after a fetch */
	bool changed;		   /* w->lock: the directory itself is not synced */
	bool is_labelled;	   /* w->lock: its local files are (local/tree.h) */
	struct wrep_dir *next;	   /* w->lock: in w->tables->retired_dirs */
	struct wrep_xattr *xattrs; /* w->lock; owned */
	struct stat last;	   /* w->lock: if it is removed; else zeros */
	struct wrep_dir_times times;
	_Atomic(void *) host_data;
	const char *_Atomic path; /* changed by the applier, w->lock held */
	struct wrep_name *names;  /* w->lock; this and former ones */
};

struct wrep_shown {
	const char *path;     /* lasts as long as the reference */
	struct wrep_dir *dir; /* one of these two is a reference */
	struct wrep_db *db;
};

/* What the directory `path` ("": the top) holds at one moment. The array ends with a NULL path. NULL: out of memory. */
struct wrep_shown *wrep_shown_in(struct wrep *w, const char *path);
void wrep_shown_free(struct wrep_shown *all);

struct wrep_dir *wrep_dir_new(struct wrep *w, const char *path, uint64_t id); /* NULL: no memory */
/* Let it be found, or not, as of entry `index`. [applier] */
void wrep_dir_show(struct wrep_dir *d, uint64_t index);
void wrep_dir_hide(struct wrep_dir *d, uint64_t index);
/* What is shown of the directory, and of those in it, gets its new path. w->lock held. [applier] */
void wrep_dirs_move_locked(struct wrep *w, const struct wrep_move *m) REQUIRES(w->lock);
/* It is about to be removed: who is in it sees it as it was, with no links. [applier] */
void wrep_dir_leaves(struct wrep_dir *d);
bool wrep_dir_is_retired(struct wrep_dir *d);
/* A directory is at `path` then, of the databases and on the tmpfs, whatever else was. `e`: what the former shall look
 * like, or NULL. 0 or -errno. */
int wrep_dir_ensure(struct wrep *w, const char *path, const struct wrep_entry *e);
int wrep_dir_open(int at_fd, const char *path); /* a descriptor, or -errno */
int wrep_dir_apply_attributes(int fd,
			      const struct wrep_entry *e); /* as a SETATTR says. 0 or -errno */
/* The directory that `path` is in has changed. [applier, snapshotter] */
void wrep_dir_touch(struct wrep *w, const char *path);
/* Sync the directories that have changed; the top always. 0 or -errno. [snapshotter, applier] */
int wrep_dirs_sync(struct wrep *w);
/* Enter all of them into the manifest; w->lock held. 0 or -ENOMEM. Then say what they look like; 0 or -errno. */
int wrep_dirs_note(struct wrep *w, struct wrep_manifest *m) REQUIRES(w->lock);
int wrep_dirs_describe(struct wrep *w, struct wrep_manifest *m);
/* Make those of the manifest on the disk, with `attributes` as it says, and let them be found. */
int wrep_dirs_prepare(struct wrep *w, const struct wrep_manifest *m, bool attributes);
/* A restart, or the end of a fetch: some of these were there before, perhaps under other paths. `has_moved` is called for
 * each of those. `returns` is called for every directory before it is shown, and its error ends the restore. */
int wrep_dirs_restore(struct wrep *w, const struct wrep_manifest *m,
		      int (*returns)(struct wrep *w, uint64_t id, const char *path),
		      void (*has_moved)(struct wrep_dir *d));
/* Empties the name tree of the replicated state. Nothing is delivered meanwhile. */
void wrep_dirs_leave_state(struct wrep *w);
/* Nobody sees a directory any more, unless the manifest (NULL: none) has it and those above it at their paths. Then calls
 * `has_gone` for each, unless the replica is closed. [applier] */
void wrep_dirs_retire(struct wrep *w, const struct wrep_manifest *m,
		      void (*has_gone)(struct wrep *w, const char *path));
/* The ID of the directory that has this path, or had it before it was retired; or 0. */
uint64_t wrep_dir_id_at(struct wrep *w, const char *path);
/* The label that the local tree at `path` needs, or 0. `written`: what this thread has just given it, or 0. The directory may have
 * been removed and made again meanwhile, and then that was wrong. */
uint64_t wrep_dir_due_label(struct wrep *w, const char *path, uint64_t written);
/* Calls `each` for every directory, with no lock held. [applier] */
void wrep_dirs_each(struct wrep *w, void (*each)(struct wrep *w, const char *path));
/* Would wrep_dirs_retire() leave all directories that `path` is in? */
bool wrep_dirs_stay_above(struct wrep *w, const struct wrep_manifest *m, const char *path);
void wrep_dirs_release(
	struct wrep *w); /* at the end, or after a restore those that did not return */

#endif
