/* The path that a name in a directory means. */
#ifndef FUSEFS_PATH_H
#define FUSEFS_PATH_H

#include "mount/fuse.h"
#include "mount/mount.h"
#include "walrepl.h"

/* Our own files in the data directory are not there for anybody. */
bool fsd_is_hidden(fuse_ino_t parent, const char *name);

/* The path that `name` in a directory means, room for it and a side file's suffix. 0; -ENOENT, -ESTALE: the
 * directory is gone; -ENOTDIR, -ENAMETOOLONG. Only once inside, and for as long as the caller has wrep_paths_hold(). */
#define FSD_PATH_SIZE (WREP_PATH_MAX + 16)
int fsd_path(struct fsd *fs, fuse_ino_t parent, const char *name, char path[FSD_PATH_SIZE]);

/* The mode of a directory, or 0 if it is gone. `*group`, unless NULL, gets its group. Only once inside. */
mode_t fsd_directory_mode(struct fsd *fs, fuse_ino_t directory, gid_t *group);

/* Mode and owner of what the request makes in `parent`. In a directory with the set-group-ID bit it gets that directory's
 * group; a directory (S_IFDIR in `mode`) gets the bit, too. Only once inside. */
struct wrep_new_file fsd_new_file(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, mode_t mode);

#endif
