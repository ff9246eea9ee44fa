/* The state of one `restore` command, which the files of this folder share. One thread. restore.c has the steps. */
#ifndef COMMANDS_BACKUP_RESTORE_JOB_H
#define COMMANDS_BACKUP_RESTORE_JOB_H

#include <jansson.h>
#include <limits.h>
#include "backup/batch.h"
#include "backup/demand.h"
#include "backup/extraneous.h"
#include "backup/point_in_time.h"
#include "backup/tree/fingerprint.h"
#include "backup/tree/tar.h"
#include "base/owners.h"
#include "client/cli.h"
#include "client/progress.h"
#include "mount/mountinfo.h"

#define FSD_RESTORE_SHOWN 10 /* lines of each kind */
#define FSD_SIDE_PATH_SIZE (PATH_MAX + 16)

/* What the first pass keeps of an entry. */
struct fsd_member {
	char *path;
	char *first_name; /* of a hard link, which is otherwise described as that member; or NULL */
	uint64_t bytes;
	uint64_t stored_bytes;	/* without the holes */
	uint64_t changed_bytes; /* of a database, against the mount's; 0 if unknown */
	struct timespec mtime;
	struct fsd_fingerprint fingerprint; /* with --force */
	uint32_t position;		    /* in the source */
	uid_t owner;			    /* the cluster's ID */
	uint16_t type;
	bool has_header : 1, is_database : 1, lacks_target : 1, has_access_list : 1;
	bool is_torn : 1;   /* it begins like a database, but its size does not fit its header */
	bool is_new : 1;    /* the mount has nothing at its path */
	bool is_equal : 1;  /* the mount has it already */
	bool is_done : 1;   /* by the interrupted restore */
	bool is_paired : 1; /* it begins like a database, and has side files */
	bool is_side : 1;   /* of such a member */
	bool begins_with_zero : 1;
};

struct fsd_restore {
	struct fsd_mountinfo mount;
	char node[FSD_SHOWN_SIZE];
	struct fsd_owners owners; /* of that node */
	int mount_fd;
	bool force, is_exact;
	bool is_early; /* the application has not been stopped yet, so an open database is no obstacle */
	const char *only;      /* or NULL */
	const char *directory; /* the destination, if that is no mount */
	int marker_fd;	       /* with --if-empty; else -1 */
	bool defers;	  /* with that option: the node may not write, and has not got the marker */
	bool resumes;	  /* an interrupted restore with that option */
	bool has_stopped; /* the application, with that option */
	struct fsd_progress *progress;

	const char *source;		     /* in messages */
	int source_fd;			     /* the backup, or the root of the tree */
	struct fsd_tar *tar;		     /* NULL for a tree */
	const struct fsd_restored *restored; /* NULL for a backup */
	json_t *omitted; /* the set of paths that the source lacks, because they were damaged; or NULL */
	char taken[FSD_SHOWN_SIZE];
	struct fsd_member *members; /* sorted by path after the first pass */
	size_t count, room;
	json_t *firsts; /* of a tree: hard_links.h */
	struct fsd_batch *batch;
	bool is_rescue_copy; /* set by a restore into a directory */
	int pairs_fd;	     /* with --check: a temporary directory for databases with side files */
	int data_fd; /* the data directory, while members are compared with the mount; else -1 */
	json_t *unsettled; /* meanwhile: the paths that the daemon lists as databases, as damaged or as behind */
	struct fsd_extraneous extraneous;
	size_t asked_end, admitted_end; /* of the members in the last question to the daemon */

	unsigned present, obstacles, busy_looks;
	uint64_t source_bytes; /* for the progress */
	struct fsd_demand demand;
	bool replaces_files; /* by a rename, which an open descriptor does not follow */
	bool refuses_files;  /* with --force: the mount replicates no regular files */
	unsigned databases, files, unsound, local_files;
};

#endif
