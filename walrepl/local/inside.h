/* What the files of this folder share. Other folders do not include it. */
#ifndef WALREPL_LOCAL_INSIDE_H
#define WALREPL_LOCAL_INSIDE_H

#include <pthread.h>
#include <sys/queue.h>
#include "allowance.h"
#include "guarded.h"
#include "hash.h"
#include "local/local.h"
#include "map.h"

#define ORPHAN_PREFIX "stray-"
#define LOCAL_TREE "local"
#define SAVED "saved"
#define NOTE_WORD "left "
#define NOTE_SUFFIX ".is"
#define NOTE_NAME_SIZE 48
#define NOTE_BYTES (WREP_PATH_MAX + 192)

struct wrep_orphan {
	char backing[32]; /* its name in the state directory */
	/* The last entry that was delivered when it came. Only a later entry can end it, so a replay of the Raft log does not. */
	uint64_t index;
	bool is_moved; /* it was renamed since the start, so it holds no transaction (orphan.h) */
};

/* `file` and `tag` are constant. The table's lock guards the other fields, and `file->fd`. */
struct wrep_local {
	struct wrep_file *file;
	enum wrep_local_tag tag;
	char *path;
	bool is_gone;	    /* it has lost its name, and is not in `by_path` */
	bool is_revoked;    /* its handles get ESTALE; then it is gone, too */
	bool is_frozen;	    /* see wrep_local_freeze() */
	unsigned opens;	    /* by applications */
	unsigned pins;	    /* opens by the daemon */
	unsigned writes;    /* that are under way */
	uint64_t closed_ms; /* when `opens` last became 0 */
	/* Keeps O_TRUNC from falling between the choice of an offset and the write. Taken alone, or after the table's lock. */
	pthread_mutex_t size_lock;
	/* While it is undecided. */
	bool is_logged;		 /* see wrep_local_tell_once() */
	bool is_refused;	 /* see wrep_local_refused() */
	bool by_sqlite;		 /* an SQLite has it open */
	int reserved_fd;	 /* through the mount, with SQLite's RESERVED lock; or -1 */
	unsigned creations;	 /* CREATE entries for it that are under way */
	struct wrep_op *waiting; /* removals and renames that wait for those, linked by `next` */
	struct wrep_orphan orphan;
	/* If it has had several names (links.h). */
	ino_t linked_ino; /* its key in `linked`; 0: it is not there, and has no `anchor_fd` */
	int anchor_fd;	  /* keeps that number from reuse while the entry has no name; or -1 */
	UT_hash_handle hh;
	LIST_ENTRY(wrep_local) link; /* in `held` or `others` */
};

LIST_HEAD(wrep_local_list, wrep_local);

struct wrep_locals {
	struct wrep *w;
	int fd;			     /* .dqlitefs/local */
	char aside[NOTE_NAME_SIZE];  /* the aside-K that this start has filled, or "" */
	bool has_crashed;	     /* the previous run: abandoned.h */
	struct rlog_allowance lines; /* about what applications cause at will */
	pthread_mutex_t lock;
	struct wrep_local *by_path GUARDED_BY(lock);
	struct wrep_map linked GUARDED_BY(lock);
	/* Orphaned side files and super-journals, until they are gone. The table has a reference to each. */
	struct wrep_local_list held GUARDED_BY(lock);
	_Atomic unsigned held_count; /* may be read without the lock */
	/* The other files, for as long as somebody refers to them. */
	struct wrep_local_list others GUARDED_BY(lock);
	uint64_t next_orphan GUARDED_BY(lock); /* the N of stray-N */
	/* Directories that were synced and have not changed since, by inode number modulo the size. */
	struct wrep_synced_dir {
		ino_t ino;
		struct timespec ctime;
	} synced[16] GUARDED_BY(lock);
};

/* Where a backing file is. */
struct wrep_local_place {
	int dir_fd;
	const char *name;
};

/* ---- note.c ---------------------------------------------------------------------------------- */

/* The name of its note in the state directory, followed by `suffix`. */
void wrep_local_note_name(const struct wrep_local *one, const char *suffix,
			  char name[NOTE_NAME_SIZE]);
/* Reads the decimal number after `prefix`, and returns what follows it. NULL: `text` does not begin like that. */
const char *wrep_local_parse_number(const char *text, const char *prefix, uint64_t *number);
/* Reads the note `name` as a string. 0 or -errno. */
int wrep_local_read_note(int state_fd, const char *name, char text[NOTE_BYTES]);
/* Makes a note older than the next one for is_superseded(), whatever the clock has done since. 0 or -errno. */
int wrep_local_backdate_note(struct wrep_locals *l, const struct wrep_local *one) REQUIRES(l->lock);
/* Stores durably what a restart has to know of an orphaned side file. 0 or -errno. */
int wrep_local_save_note(struct wrep_locals *l, const struct wrep_local *one) REQUIRES(l->lock);

/* ---- table.c --------------------------------------------------------------------------------- */

/* The entry of that path, or NULL. An ordinary file has one only while somebody refers to it. */
struct wrep_local *wrep_local_entry(struct wrep_locals *l, const char *path) REQUIRES(l->lock);
/* Takes a reference to its file. NULL: the last reference is gone, and the entry is about to be. */
struct wrep_file *wrep_local_ref(struct wrep_local *one);
/* The files of a list that `wants` chooses, for wrep_locals_unref(). NULL: out of memory. */
struct wrep_file **wrep_local_collect(struct wrep_local_list *list,
				      bool (*wants)(const struct wrep_local *one));
/* Takes the local file's name away. An ordinary file's backing file is left to the caller. Any other is removed, and `one`
 * is then valid only if the caller has a reference. */
void wrep_local_take_out(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);
/* As wrep_local_take_out(), but also removes an ordinary file's backing file. 0 or -errno. */
int wrep_local_remove(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);

/* A new orphaned side file, which takes the name from any other file. The caller makes its backing file and its note, or takes
 * it out again. NULL: out of memory. */
struct wrep_local *wrep_local_add_orphan(struct wrep_locals *l, const char *path) REQUIRES(l->lock);
/* Makes an empty backing file for an entry that is not an ordinary file. 0 or -errno. */
int wrep_local_make_backing(struct wrep_locals *l, struct wrep_local *one,
			    const struct wrep_new_file *as) REQUIRES(l->lock);
/* Where the backing file lies. Not for a placeholder: its backing file has no name, and is open while the placeholder has one. */
struct wrep_local_place wrep_local_place(const struct wrep_locals *l, const struct wrep_local *one)
	REQUIRES(l->lock);
/* Makes a backing file. 0 or -errno; -EEXIST: there is one, and `flags` has O_EXCL. */
int wrep_local_make_at(struct wrep_local_place at, int flags, const struct wrep_new_file *as);
bool wrep_local_is_held(enum wrep_local_tag tag);
/* Takes the entry out of the table, and leaves the disk alone. */
void wrep_local_unlist(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);
/* Renames the entry in the table only. Takes `path`, which is allocated. */
void wrep_local_set_path(struct wrep_locals *l, struct wrep_local *one, char *path)
	REQUIRES(l->lock);
/* Gives the entry another name of its backing file, in the table only, also if it has lost its name. 0 or -ENOMEM. */
int wrep_local_switch_name(struct wrep_locals *l, struct wrep_local *one, const char *name)
	REQUIRES(l->lock);
/* Exchanges their names in the table only. */
void wrep_local_swap_paths(struct wrep_locals *l, struct wrep_local *a, struct wrep_local *b)
	REQUIRES(l->lock);
/* Adds a new local file to the table. Its one reference is the table's if files of that tag are held, and else the caller's.
 * NULL: out of memory. */
struct wrep_local *wrep_local_add(struct wrep_locals *l, const char *path, enum wrep_local_tag tag)
	REQUIRES(l->lock);
/* As wrep_local_add_orphan(), with the backing file stray-`number`. */
struct wrep_local *wrep_local_add_numbered(struct wrep_locals *l, const char *path, uint64_t number)
	REQUIRES(l->lock);
/* Can an ordinary local file have this type? */
bool wrep_local_has_file_type(const struct stat *st);
/* Does wrep_local_lookup() find an ordinary file of this type under `path`? Takes w->lock. */
bool wrep_local_is_visible(struct wrep *w, const char *path, const struct stat *st);
/* The file of that path, with a reference, unless it is an ordinary one; or NULL. */
struct wrep_file *wrep_local_find_tagged(struct wrep_locals *l, const char *path) REQUIRES(l->lock);
/* The ordinary file that is on disk under `path`, with a reference. NULL: out of memory. */
struct wrep_file *wrep_local_ordinary(struct wrep_locals *l, const char *path) REQUIRES(l->lock);

/* ---- inodes.c: the entries of files with several names (links.h) ----------------------------- */

/* The entry of the backing file with that inode number, or NULL. It may have no name at present. */
struct wrep_local *wrep_local_linked(struct wrep_locals *l, ino_t number) REQUIRES(l->lock);
/* Registers the entry under its backing file's inode number, for wrep_local_linked(). Aborts without memory. */
void wrep_local_note_links(struct wrep_locals *l, struct wrep_local *one, ino_t number)
	REQUIRES(l->lock);
void wrep_local_forget_links(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);
/* How many names the backing file has in the mount. Those in .dqlitefs/saved do not count (tree.h). */
nlink_t wrep_local_count_names(const struct wrep_locals *l, const struct stat *st);

/* ---- migrate.c ------------------------------------------------------------------------------- */

/* Makes and opens the directory in which the side file `name` is to be saved, under its last part. `top` gets the
 * overwritten-K in which that name is free. Returns the descriptor, or -errno. */
int wrep_local_open_saved(int state_fd, const char *name, char top[NOTE_NAME_SIZE]);
/* Does the regular file `path`, which lies in `dir_fd`, begin like a database, or have a side file? */
bool wrep_local_is_database(int dir_fd, const char *path);

/* ---- aside.c --------------------------------------------------------------------------------- */

/* Moves the files that no option keeps local out of the mount, and logs what earlier starts have set aside. [wrep_open()] */
void wrep_local_set_aside(struct wrep_locals *l);

/* ---- label.c --------------------------------------------------------------------------------- */

/* Gives a directory the label of another, if that has one. False sets errno. */
bool wrep_label_copy(int from_fd, int to_fd);
/* Has `dir_fd` no label, or that of the directory in which the path `file` lies now? Takes w->lock. */
bool wrep_label_fits(struct wrep *w, int dir_fd, const char *file);

/* ---- file.c ---------------------------------------------------------------------------------- */

/* Writes to the open backing file at byte `off`, or at its end if `op->check_append` says so. 0, -errno or
 * WREP_APPEND_UNKNOWN. */
int wrep_local_write_backing(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
			     struct wrep_op *op);
/* Opens a local file's backing file, as wrep_local_open() does, with the table's lock held. */
int wrep_local_open_locked(struct wrep_locals *l, struct wrep_local *one, int flags, bool internal)
	REQUIRES(l->lock);
/* Pins a file that is about to lose its name. If it does, the pin stays until the kernel forgets the file, so a call
 * that has looked it up goes on. Returns whether it is pinned. */
bool wrep_local_linger(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);
/* Open and release a local file's backing file for the daemon itself, as wrep_local_open() and wrep_local_release() do. */
int wrep_local_pin(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);
void wrep_local_unpin(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);

/* ---- tree.c ---------------------------------------------------------------------------------- */

/* Directories are replicated. They are made in .dqlitefs/local when they get their first ordinary local file. This makes
 * those above `path`. 0 or -errno. */
int wrep_local_make_dirs(struct wrep_locals *l, const char *path) REQUIRES(l->lock);
/* Is `path` a directory in .dqlitefs/local? */
bool wrep_local_has_tree(struct wrep_locals *l, const char *path) REQUIRES(l->lock);
/* The ordinary files move by one rename(2) of their directory. 0 or -errno. */
int wrep_local_move_tree(struct wrep_locals *l, const struct wrep_move *m) REQUIRES(l->lock);

/* ---- names.c --------------------------------------------------------------------------------- */

/* Sets the times of the directory that `path` is in. */
void wrep_local_touch_parent(struct wrep *w, const char *path);

#endif
