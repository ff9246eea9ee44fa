/* Asks the mount and its daemon what they have, and what they admit. Paths are relative to the destination of the restore. */
#ifndef COMMANDS_BACKUP_RESTORE_TARGET_H
#define COMMANDS_BACKUP_RESTORE_TARGET_H

#include "backup/restore/job.h"
#include "backup/tree/sink.h"

/* The daemon's name for `path`. It lasts until the next call. */
const char *fsd_restore_in_mount(const struct fsd_restore *r, const char *path);

/* Is the member the folder in which `setup` keeps further directories of the application? */
bool fsd_restore_holds_bound_directories(const struct fsd_restore *r, const struct fsd_member *m);

/* Asks the daemon whether it admits the member. 0, or the -errno of its refusal. */
int fsd_restore_ask_daemon(const struct fsd_restore *r, const struct fsd_member *m);

/* Why the daemon would refuse the member; NULL: it would not. The calls must follow the members' order. */
const char *fsd_restore_refusal(struct fsd_restore *r, const struct fsd_member *m);

/* Does the file at `path` exist on this node only? */
bool fsd_restore_is_unreplicated(const struct fsd_restore *r, const char *path);

/* Does the daemon treat `path` as a regular file, and not as a database? 1, 0 or -errno. */
int fsd_restore_has_regular(const struct fsd_restore *r, const char *path);

/* Does the mount have a copied side file `i` that SQLite would play into the restored member? `path` gets its path. 1, 0 or
 * -errno. */
int fsd_restore_meets_side(const struct fsd_restore *r, const struct fsd_member *m, int i,
			   char path[FSD_SIDE_PATH_SIZE]);

/* Is the destination the top of the mount? Elsewhere, the daemon knows the files by other paths. */
bool fsd_restore_is_at_top(const struct fsd_restore *r);

/* Is the member a database that overwrites the one at `place`? The mount makes that one transaction, replicates only the changed
 * pages, and revokes the connections on other nodes. It cannot do so for a database that is unreadable, local or has several names. */
bool fsd_restore_overwrites_database(const struct fsd_restore *r, const struct fsd_member *m,
				     const struct fsd_sink *place);

/* Is `name` a draft that a killed command has left, and that this restore removes? */
bool fsd_restore_is_left_draft(const void *restore, const char *name);

#endif
