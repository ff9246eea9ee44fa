/* The owner and mode of the mount point, on their way through a backup, an archive or an import.
 *
 * No entry of a tar file stands for the top directory, because `tar -xf` would apply it to the directory into which it unpacks.
 * The list of a backup or a base has the key FSD_TOP_KEY instead, which earlier releases ignore.
 */
#ifndef COMMANDS_BACKUP_TREE_TOP_H
#define COMMANDS_BACKUP_TREE_TOP_H

#include <jansson.h>
#include <sys/stat.h>
#include "mount/mountinfo.h"

#define FSD_TOP_KEY \
	"mount_point" /* {"uid": 33, "gid": 33, "mode": "0750"}, and perhaps "denied_above": "0077" */

struct wrep;

struct fsd_saved_top {
	bool is_known;
	uid_t uid;
	gid_t gid;
	mode_t mode;	     /* the permissions */
	mode_t denied_above; /* those of the group and of others that a directory above makes void */
};

/* The value for FSD_TOP_KEY from the node of the data directory `data`, as a new reference. NULL if that cannot be read. */
json_t *fsd_saved_top_json(const char *data);

/* Describes the directory `dir_fd`, whose attributes are `st`, as the top of a copy. */
struct fsd_saved_top fsd_saved_top_of_directory(int dir_fd, const struct stat *st);

/* The permissions that an entry with the group `gid` must lose in the directory `dir_fd`, so that it is as private as it was in
 * `top`. 0 if that directory, or one above it, keeps out as many users. */
mode_t fsd_saved_top_excess(const struct fsd_saved_top *top, int dir_fd, gid_t gid);

/* Closes the directory `dir_fd` to the users whom `top` keeps out, before it gets its files. 0, or -errno after an error message. */
int fsd_saved_top_protect(const struct fsd_saved_top *top, int dir_fd);

/* If `dir_fd` is a node's data directory, sets `st` to the attributes of its mount point. Otherwise `st` stays as it is. */
void fsd_saved_top_of_data(int dir_fd, struct stat *st);

/* The mount point's owner and mode as the list of a tar file has them; unknown if it has none. */
struct fsd_saved_top fsd_saved_top_of_list(const json_t *list);

/* Overrides a known `top` with what a replayed Raft log has set. */
void fsd_saved_top_update(struct fsd_saved_top *top, struct wrep *replayed);

/* Gives `top`, if it is known, to the mount point, whose directory is `mount_fd`. A mount point that an operator has opened
 * to a user other than root stays as it is, unless `replaces` is set and `top` does not belong to root. Where the change would not
 * reach the other nodes, this only prints a line on stderr.
 * Returns 0, or -errno after such a line. */
int fsd_saved_top_apply(const struct fsd_saved_top *top, const struct fsd_mountinfo *mount,
			int mount_fd, bool replaces);

/* Gives `top`, if it is known, to a plain directory that the command has created for the files. The mode is narrower if only
 * a directory above made `top` private. If the directory cannot get the owner, it keeps its mode too, and for root that is a loss (sink.h). */
void fsd_saved_top_give(const struct fsd_saved_top *top, int dir_fd);

#endif
