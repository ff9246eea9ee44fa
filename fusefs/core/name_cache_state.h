/* The records of the name cache: one for each name that the kernel may keep, and one for its directory.
 * Private to the name cache, whose rules are in name_cache.c. */
#ifndef FUSEFS_CORE_NAME_CACHE_STATE_H
#define FUSEFS_CORE_NAME_CACHE_STATE_H

#include <sys/queue.h>
#include "base/task.h"
#include "core/name_cache.h"
#include "guarded.h"
#include "map.h"
#include "watched.h"

#define WORKERS_MAX 64
#define MISSES 4096U
#define RETRIES 4096U

enum name_state {
	KEPT,	  /* the kernel may use it */
	WANTED,	  /* a worker is to look it up, so that the kernel keeps it */
	OUTDATED, /* the task is to drop the attributes of its file */
	DUE,	  /* a worker is to expire it, which frees the record */
};
enum doubt { NO_DOUBT, DOUBT, DOUBT_MAY_END };

TAILQ_HEAD(names, fsd_kept_name);

struct fsd_kept_name {
	uint64_t hash;
	TAILQ_ENTRY(fsd_kept_name) link; /* in the list of its state */
	struct dir *dir;
	struct fsd_inode *inode; /* no reference; or NULL */
	char *path;		 /* WANTED: owned */
	pid_t asker;		 /* see fsd_name_cache_lookup_ends(); or 0 */
	enum name_state state : 2;
	bool is_barring : 1;
	bool is_absent : 1;
	bool may_hide : 1; /* nobody has asked for it since its absence got a timeout */
	bool may_lead_on : 1; /* the kernel may keep it with an inode, also if `inode` is NULL by now */
	bool was_asked : 1;  /* while outdated, so a change may be a retry */
	bool is_awaited : 1; /* by a recall */
	char text[];
};

struct dir {
	fuse_ino_t number;
	uint64_t id;
	LIST_ENTRY(dir) in_slot;
	TAILQ_ENTRY(dir) ready, outdated, holding;
	bool is_ready, is_outdated; /* it is in that list */
	bool is_forgotten;	    /* by the kernel */
	struct names kept, wanted, due;
	unsigned names, bars;
	uint64_t bar_number; /* of the first of its present bars */
	unsigned expiring;   /* names that are OUTDATED or DUE */
	bool bars_all;	     /* one of its bars lasts until none is left */

	pid_t worker;		       /* 0: it has none */
	struct fsd_kept_name *current; /* the worker's, until it has the lock again */
	bool has_granted;	       /* a timeout for that name is on its way to the worker */

	STAILQ_HEAD(, fsd_pend) held;
	uint64_t held_since_ms;
	bool has_given_up; /* on the present bars */

	const struct fsd_kept_name *paused_for; /* or NULL; it counts among fsd_names.bars */
	uint64_t paused_until_ms;
	uint64_t answered_ms; /* the rename of that name; UINT64_MAX: not yet */

	enum { LISTING_UNKNOWN, LISTING_SUITS, LISTING_KEPT } listing;
	uint32_t generation;
	unsigned handles, old_handles;
};

struct slot {
	LIST_HEAD(, dir) dirs;
	_Atomic uint32_t recalls;
	_Atomic unsigned suspensions;
	unsigned outdated; /* names and directories that the first step has yet to finish */
	bool is_used;	   /* the kernel has got something under the present watch */
};

/* The kernel is about to repeat a change of a name after ESTALE. */
struct retry {
	uint64_t hash;	   /* of the name; 0: several */
	uint64_t until_ms; /* the retry may never arrive */
	pid_t tid;	   /* 0: unseen, or several */
};

/* A further record of an expected retry, in a table of fixed size. A newer one that needs its slot overwrites it. */
struct retry_hint {
	uint64_t hash;
	uint64_t until_ms;
};

extern struct fsd_names {
	struct fsd *_Atomic fs; /* NULL: nothing is kept */
	struct fsd_task task;
	_Atomic uint32_t side_changes;
	_Atomic unsigned bars;
	_Atomic bool is_emptying;
	_Atomic bool keeps_none; /* reads are strict, and an unseen thread has looked up a name */

	/* It also guards the slots, directories and names. Only the locks of the tasks and of own_change.c come after it. */
	pthread_mutex_t lock;
	struct wrep_map names GUARDED_BY(lock), dirs GUARDED_BY(lock); /* by hash; by number */
	struct names outdated_names GUARDED_BY(lock);
	TAILQ_HEAD(, dir) ready GUARDED_BY(lock), outdated GUARDED_BY(lock);
	TAILQ_HEAD(, dir) holding GUARDED_BY(lock);
	bool is_stopped GUARDED_BY(lock); /* no request is held any more */
	uint64_t last_bar_number GUARDED_BY(lock);
	unsigned absent GUARDED_BY(lock);
	struct retry retries[RETRIES] GUARDED_BY(lock); /* by the hash of the name */
	/* By the thread and the name's text: the retry may end in another directory. */
	struct retry_hint retriers[RETRIES] GUARDED_BY(lock);
	struct retry_hint creations[RETRIES] GUARDED_BY(lock); /* their absence is not kept */
	uint32_t misses[MISSES] GUARDED_BY(lock);
	struct slot slots[WREP_WATCH_SLOTS];
	_Atomic pid_t workers[WORKERS_MAX];
	_Atomic unsigned worker_count;
} fsd_names;

static inline struct slot *slot_of(uint64_t dir_id)
{
	return &fsd_names.slots[wrep_watch_slot(dir_id)];
}

/* Find the record of a directory or a name, or return NULL. `dir` may be NULL, and `hash` is a wrep_watch_name(). */
struct dir *fsd_names_find_dir(fuse_ino_t number) REQUIRES(fsd_names.lock);
struct fsd_kept_name *fsd_names_find(const struct dir *dir, const char *text)
	REQUIRES(fsd_names.lock);
struct fsd_kept_name *fsd_names_find_hash(uint64_t hash) REQUIRES(fsd_names.lock);
/* Find the record of a directory or a name, or add it. NULL: out of memory, or another name has its hash. */
struct dir *fsd_names_add_dir(const struct fsd_look *look) REQUIRES(fsd_names.lock);
struct fsd_kept_name *fsd_names_add(struct dir *dir, const char *text) REQUIRES(fsd_names.lock);

/* Has the task drop the directory's attributes and its listing. */
void fsd_names_outdate_dir(struct dir *dir) REQUIRES(fsd_names.lock);
/* Pauses the directory for the rename of `name`. NULL ends the pause. */
void fsd_names_pause_for(struct dir *dir, const struct fsd_kept_name *name)
	REQUIRES(fsd_names.lock);
/* Frees the directory if the kernel has forgotten it, and nothing is left to do for it. */
void fsd_names_free_if_unused(struct dir *dir) REQUIRES(fsd_names.lock);

/* Points the name to `inode` (may be NULL). Returns the number of its previous inode, if that was another one; else 0. */
fuse_ino_t fsd_names_point_to(struct fsd_kept_name *name, struct fsd_inode *inode)
	REQUIRES(fsd_names.lock);
/* Puts the name into the list of `state`. A WANTED or DUE name makes its directory ready for a worker. */
void fsd_names_move(struct fsd_kept_name *name, enum name_state state, bool is_first)
	REQUIRES(fsd_names.lock);
/* Has the name expire before the others. If it has an inode, its attributes are dropped first. */
void fsd_names_expire_soon(struct fsd_kept_name *name) REQUIRES(fsd_names.lock);
/* Frees the record of a name that the kernel no longer keeps. */
void fsd_names_free(struct fsd_kept_name *name) REQUIRES(fsd_names.lock);
/* Ends the records of an inode that the kernel has forgotten. Takes the lock. */
void fsd_names_forget_inode(struct fsd_inode *inode);

/* Drops the kernel's attributes of an inode. It needs no lock of the kernel's, so the caller may hold the name cache's. */
void fsd_names_drop_attributes(fuse_ino_t number);

#endif
