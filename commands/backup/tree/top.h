/* The owner and mode of the mount point, on their way through a backup, an archive or an import.
 *
 * No entry of a tar file stands for the top directory, because `tar -xf` would apply it to the directory into which it unpacks.
 * The list of a backup or a base has the key FSD_TOP_KEY instead, which earlier releases ignore.
 */
#ifndef COMMANDS_BACKUP_TREE_TOP_H
#define COMMANDS_BACKUP_TREE_TOP_H

#include <jansson.h>
#include <stdbool.h>
#include <sys/stat.h>
#include "mount/mountinfo.h"

#define FSD_TOP_KEY "mount_point" /* {"uid": 33, "gid": 33, "mode": "0750"} */

struct wrep;

struct fsd_saved_top {
	bool is_known;
	uid_t uid;
	gid_t gid;
	mode_t mode; /* the permissions */
};

/* The value for FSD_TOP_KEY from the node of the data directory `data`, as a new reference. NULL if that cannot be read. */
json_t *fsd_saved_top_json(const char *data);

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

/* Gives `top`, if it is known, to a plain directory that the command has created for the files. If it cannot get the owner, it keeps
 * its mode too, and root is warned on stderr. */
void fsd_saved_top_give(const struct fsd_saved_top *top, int dir_fd);

#endif
