/* Answers questions about the members of a restore's source, once the first pass has sorted them. */
#ifndef COMMANDS_BACKUP_RESTORE_MEMBERS_H
#define COMMANDS_BACKUP_RESTORE_MEMBERS_H

#include "backup/extraneous.h"
#include "backup/restore/job.h"
#include "backup/tree/walk.h"

/* Orders two members for qsort() and bsearch(). */
int fsd_restore_by_path(const void *a, const void *b);

/* The member at `path`, or NULL. */
struct fsd_member *fsd_restore_find_member(const struct fsd_restore *r, const char *path);

/* Does the source have the side file `i` of the member? `path` gets its path in any case. */
bool fsd_restore_has_side(const struct fsd_restore *r, const struct fsd_member *m, int i,
			  char path[FSD_SIDE_PATH_SIZE]);

/* Has the member nothing to do with SQLite? */
bool fsd_restore_is_plain(const struct fsd_member *m);

/* Is the member restored as a hard link? With --only it is alone, and gets the content of its first name. */
bool fsd_restore_is_linked(const struct fsd_restore *r, const struct fsd_member *m);

/* The member that the second pass makes of this entry, or NULL. */
const struct fsd_member *fsd_restore_member_from(const struct fsd_restore *r,
						 const struct fsd_entry *e);

/* Why the backup contradicts itself at this member; NULL: it does not. */
const char *fsd_restore_contradiction(const struct fsd_restore *r, const struct fsd_member *m);

/* What the source has at `path`, for extraneous.h. */
enum fsd_in_source fsd_restore_in_source(const void *restore, const char *path);

/* Could the source be a backup of named databases? That lacks the mount point's owner, as do all backups before 0.5.0. */
bool fsd_restore_may_be_partial(const struct fsd_restore *r);

/* Has any member content? Without any, the restored cluster would still count as empty. */
bool fsd_restore_source_has_data(const struct fsd_restore *r);

#endif
