/* What the files of this folder share. Other folders do not include it. */
#ifndef WALREPL_DB_INSIDE_H
#define WALREPL_DB_INSIDE_H

#include "base/wrep.h"
#include "db/dir_times.h"
#include "map.h"

/* The replicated files and the directories of this node. w->lock guards it.
 *
 * `by_id` follows the Raft log. The others are what applications see, and the applier changes them a little later. */
struct wrep_tables {
	struct wrep_map by_name, by_id; /* of struct wrep_db */
	struct wrep_map links;		/* those in by_name, by their file (links.c) */
	struct wrep_dir *dirs;		/* by path */
	struct wrep_children *files_by_dir, *dirs_by_dir; /* by_name and dirs, by directory */
	uint64_t names_index;				  /* the entry that the names are as of */
	struct wrep_dir *retired_dirs;			  /* during a snapshot transfer */
	struct wrep_namesakes *namesakes;		  /* has its own lock */
	struct wrep_saved_copiers *saved_copiers;	  /* by file ID (users.h) */
	struct wrep_dir_times top_times;
	bool owes_announcement;		      /* announce.h */
	bool expects_bulk, has_syncfs_failed; /* sync.c */
};

#endif
