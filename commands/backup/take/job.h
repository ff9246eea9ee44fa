/* The state of one `backup` command, which the files of this folder share. One thread. backup.c has the steps. */
#ifndef COMMANDS_BACKUP_TAKE_JOB_H
#define COMMANDS_BACKUP_TAKE_JOB_H

#include <errno.h>
#include <jansson.h>
#include <limits.h>
#include <sys/stat.h>
#include <time.h>
#include "backup/repairs.h"
#include "backup/staleness.h"
#include "backup/tree/growth.h"
#include "backup/tree/output.h"
#include "backup/tree/tar.h"
#include "base/owners.h"
#include "client/cli.h"
#include "client/progress.h"
#include "mount/mountinfo.h"

#define FSD_INODE_KEY_SIZE 24
/* A result without a line on stderr: reading through the mount cannot give a correct backup. `why` has the reason. */
#define FSD_DISTURBED (-ERESTART)

struct fsd_backup_database {
	char *name;
	struct wrep_view *view;
	int dir_fd; /* of its directory, while `view` is open; -1 at the top of the mount */
	struct stat st;
	bool listed; /* it existed during the pause */
};

struct fsd_backup {
	const struct fsd_mountinfo *mount;
	const char *mountpoint, *data;
	char node[FSD_SHOWN_SIZE];
	int root_fd;	    /* of the mount, or of the temporary copy */
	bool is_via_copy;   /* it reads a temporary copy, instead of the mount */
	char why[PATH_MAX]; /* the reason why it stopped reading the mount; or "" */
	char **wanted;	    /* names of databases, then NULL; none: all, and the other files */
	json_t *wanted_set; /* the same names */
	struct fsd_staleness staleness; /* at the start */
	struct fsd_owners owners;
	struct fsd_output output;
	struct fsd_tar *tar;
	struct fsd_backup_database *databases; /* by name */
	size_t count;
	json_t *directories; /* those that are written: a set of paths */
	/* What was there at the start and is not written yet: paths and fsd_backup_inode_key()s. The key of a directory has its time. */
	json_t *owed;
	json_t *inventory;	    /* the files of the moment that are not written yet */
	json_t *listed_directories; /* an inventory too, from before the moment */
	json_t *settled;	    /* the paths at and below which a walk has nothing to write */
	json_t *unstamped;	    /* the listed paths that are not in the inventory yet */
	time_t listed_s;	    /* when the listing began */
	struct fsd_growth *growth;
	struct fsd_growing
		*growing; /* the file that is being written, if it has grown; else NULL */
	struct fsd_repairs repairs;
	json_t *damaged; /* the set of paths that are left out, because they cannot be opened */
	json_t *firsts;	 /* hard_links.h */
	json_t *regular; /* the paths of regular files that begin like a database; or NULL */
	bool has_torn_database; /* the temporary copy has one */
	bool is_half_restored;	/* a restore was unfinished at some time of the backup */
	bool is_incomplete;	/* it lacks a file of the moment, and could not start over */
	int result;		/* for which a walk was stopped */
	json_t *local;		/* the patterns of local files */
	uint64_t index, rate;
	uint64_t begun_ms, paced_bytes;	     /* of the phase that keeps to the rate */
	uint64_t file_bytes, database_bytes; /* at the start */
	uint64_t hole_bytes; /* a part of `file_bytes`; counted only when room is short */
	bool has_counted_holes;
	size_t databases_written, files;
	struct fsd_progress progress;
};

#endif
