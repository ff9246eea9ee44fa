/* The table of local files, as local.c, local_move.c and undecided.c share it. */
#ifndef WALREPL_DB_LOCAL_TABLE_H
#define WALREPL_DB_LOCAL_TABLE_H

#include <pthread.h>
#include <stdbool.h>
#include <sys/queue.h>
#include "guarded.h"
#include "hash.h"
#include "walrepl.h"

struct wrep_local {
	struct wrep_file *file;
	char *path;
	bool gone;	   /* its name is, or another file has it */
	bool displaced;	   /* by a database: nobody is to go on with it */
	bool is_placeholder; /* it has a database's name, and no name on disk */
	bool told;	   /* a line says that a write to it was refused */
	bool refused;	   /* it was to be on all nodes, and is not: see wrep_local_refused() */
	bool frozen;	   /* its content is being copied: see wrep_local_freeze() */
	bool by_sqlite;	   /* one has it open */
	int reserved;	   /* a mounted descriptor by which RESERVED is held, or -1 */
	unsigned opens;	   /* of applications */
	unsigned pins;	   /* of the daemon's own */
	unsigned writes;   /* that are under way: it is not empty */
	UT_hash_handle hh; /* by path, unless it is gone */
	LIST_ENTRY(wrep_local) link;
};

struct wrep_locals {
	int fd; /* the directory */
	struct wrep_lock_files *lock_files; /* local_lock.c */
	pthread_mutex_t lock;
	struct wrep_local *all GUARDED_BY(lock);
	LIST_HEAD(, wrep_local) living GUARDED_BY(lock); /* also those that are gone */
	/* Directories that were synced and have not changed since, by inode number modulo the size. */
	struct wrep_synced_dir {
		ino_t ino;
		struct timespec ctime;
	} synced[16] GUARDED_BY(lock);
	uint64_t told_second GUARDED_BY(lock); /* when lines were last written about them ... */
	unsigned told GUARDED_BY(lock);	       /* ... and how many in that second */
};

/* The one that is known by that path; NULL: none is. */
struct wrep_local *wrep_local_known(struct wrep_locals *l, const char *path) REQUIRES(l->lock);
/* It has lost its name. */
void wrep_local_take_out(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock);
/* Make the directories that `path` is in, where they are missing here. 0 or -errno. */
int wrep_local_make_parents(struct wrep *w, struct wrep_locals *l, const char *path)
	REQUIRES(l->lock);
/* One reference more. False: the last is gone, and it is about to be. */
bool wrep_local_ref(struct wrep_file *f);

#endif
