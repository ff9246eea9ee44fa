/* Gathers small new files and new directories for a mount, and has its daemon store them together (daemon/store.h). One thread. */
#ifndef COMMANDS_BACKUP_BATCH_H
#define COMMANDS_BACKUP_BATCH_H

#include <jansson.h>
#include "backup/tree/walk.h"
#include "mount/mountinfo.h"

struct fsd_batch;

/* Gets each entry in the order of its addition, open and without a name. It keeps `depth`, and a copy of `dir_fd`. The time of
 * a directory has the mode 0. What is not stored is left to this function. Returns 0, or FSD_WALK_STOP, which drops the rest. */
typedef int fsd_batch_fn(void *ctx, struct fsd_entry *e, bool is_stored);

/* Creates an empty batch. `root_fd` is the top of `mount`, which must outlive the batch. Release it with fsd_batch_free().
 * NULL: out of memory, or the mount takes no batches. All functions but those that add accept NULL. */
struct fsd_batch *fsd_batch_new(const struct fsd_mountinfo *mount, int root_fd,
				fsd_batch_fn *finish, void *ctx);
void fsd_batch_free(struct fsd_batch *b);

/* Puts `below`, which must last and ends with a slash, before the path of each file in the mount. */
void fsd_batch_store_below(struct fsd_batch *b, const char *below);

/* Can a batch take the entry? It must be a directory or a small regular file with one name, without extended attributes,
 * and not named like a side file. */
bool fsd_batch_takes(const struct fsd_batch *b, const struct fsd_entry *e);

/* Reads an open entry that fsd_batch_takes() accepts into the batch. A full batch is flushed first. Returns 0;
 * FSD_WALK_STOP; -ESTALE if the file's size has changed; or -errno. */
int fsd_batch_add(struct fsd_batch *b, struct fsd_entry *e);

/* Adds the time of a directory, which follows its content. Returns 0 or FSD_WALK_STOP. */
int fsd_batch_add_time(struct fsd_batch *b, const char *path, struct timespec mtime);

/* Stores and finishes all files. Returns 0 or FSD_WALK_STOP. */
int fsd_batch_flush(struct fsd_batch *b);

/* Is `e` an entry of a batch, and does the file `name` in the directory `dir_fd` have exactly its content? */
bool fsd_batch_matches(const struct fsd_entry *e, int dir_fd, const char *name);

#endif
