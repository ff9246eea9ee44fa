/* A temporary copy of a node's replicated files, all as of one Raft log entry. `backup` and `export` read that copy, so they take no
 * lock in the mount, and no program can disturb them. One thread.
 */
#ifndef COMMANDS_BACKUP_NODE_COPY_H
#define COMMANDS_BACKUP_NODE_COPY_H

#include <jansson.h>
#include <time.h>
#include "backup/staleness.h"
#include "backup/tree/staging.h"
#include "backup/tree/walk.h"
#include "base/owners.h"
#include "client/progress.h"
#include "mount/mountinfo.h"

struct fsd_node_copy {
	const struct fsd_mountinfo *mount;
	char **wanted; /* paths, then NULL: any other file may be missing. NULL: all files */
	uint64_t rate; /* in bytes a second; 0: no limit */
	int spare_fd;  /* a directory of the command's output, in case no other has room; or -1 */
	bool prefers_spare; /* the output can take the files over from there */
	bool is_stale;	    /* the node: a refusal will last */
	struct fsd_progress *progress;

	/* The result. */
	int fd; /* the mount point's directory in the copy; owners have the cluster's numbers */
	uint64_t index;	 /* of the Raft log */
	time_t taken;	 /* when that was the node's last entry */
	uint64_t bytes;	 /* of all files, roughly */
	uint64_t files;	 /* roughly; 0 with `wanted` */
	json_t *damaged; /* the set of wanted paths that the copy lacks; each got an error message */
	bool has_torn_database, is_half_restored;
	bool is_in_spare;
	struct fsd_owners owners; /* of the node */

	/* private */
	struct fsd_staging staging;
};

/* Makes the copy. Waits while the node repairs a file. Returns 0, and fsd_node_copy_end() must follow; or -errno after an error
 * message. */
int fsd_node_copy_make(struct fsd_node_copy *copy);

/* Removes the copy. */
void fsd_node_copy_end(struct fsd_node_copy *copy);

/* Is `path` one of copy->wanted, or a side file of one? */
bool fsd_node_copy_is_wanted(const struct fsd_node_copy *copy, const char *path);

/* Is the file, which begins like a database, only a part of one, and was it a regular file in the mount? */
bool fsd_node_copy_is_regular(const struct fsd_node_copy *copy, const struct fsd_entry *e);

#endif
