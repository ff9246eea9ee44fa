/* Files of O_TMPFILE. Each is a local file with a hidden name at the top of the mount, which goes with its last close or with the
 * next start. wrep_link_any() renames it, so the new name appears with all the content or not at all (file/promotion.c). */
#ifndef WALREPL_UNNAMED_H
#define WALREPL_UNNAMED_H

#include <string.h>
#include "walrepl.h"

#define WREP_UNNAMED_PREFIX ".~dqlitefs-unnamed-"
#define WREP_UNNAMED_SIZE (sizeof WREP_UNNAMED_PREFIX + 16)

/* Is `path` the hidden name of an O_TMPFILE file? */
static inline bool wrep_path_is_unnamed(const char *path)
{
	return strncmp(path, WREP_UNNAMED_PREFIX, strlen(WREP_UNNAMED_PREFIX)) == 0;
}

/* Chooses such a name. It is random, so that no other user can reach the file of a private directory. 0 or -errno. */
int wrep_unnamed_choose(char name[WREP_UNNAMED_SIZE]);
/* Creates an O_TMPFILE file, as wrep_create() but never WREP_PENDING. -EOPNOTSUPP: it could never be linked. [any thread] */
int wrep_unnamed_create(struct wrep *w, const struct wrep_new_file *as, struct wrep_op *op);
/* As wrep_hard_link(), also for an O_TMPFILE file. */
int wrep_link_any(struct wrep *w, struct wrep_file *f, const char *to, struct wrep_op *op);

/* An O_TMPFILE file is committed under a hidden name with this prefix, and then renamed. */
#define WREP_STAGING_PREFIX ".~dqlitefs-staging-"

static inline bool wrep_path_is_staging(const char *path)
{
	return strncmp(path, WREP_STAGING_PREFIX, strlen(WREP_STAGING_PREFIX)) == 0;
}

#endif
