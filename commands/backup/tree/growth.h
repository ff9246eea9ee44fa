/* Lets a backup keep a file that only grows meanwhile, such as a log, as it was at the backup's moment.
 *
 * A file's size and times cannot tell an append from a rewrite. So the files that changed last are read once before the moment, and
 * their new ends right after it. The backup later stores that many bytes of each. It has the file of the moment if these bytes still
 * have the same digest. A file that cannot be read here is simply not tracked. Nothing is printed. One thread.
 */
#ifndef COMMANDS_BACKUP_TREE_GROWTH_H
#define COMMANDS_BACKUP_TREE_GROWTH_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>

struct fsd_growth;
struct fsd_growing; /* one tracked file */

/* Creates a tracker of growing files. The caller keeps `root_fd`, the top of the mount. `has_read` gets the size of each
 * piece that is read. NULL: out of memory; the functions below accept that. */
struct fsd_growth *fsd_growth_new(int root_fd, void (*has_read)(void *ctx, size_t bytes),
				  void *ctx);
void fsd_growth_free(struct fsd_growth *g);

/* Offers a regular file for tracking. The most recently changed ones are kept. */
void fsd_growth_offer(struct fsd_growth *g, const char *path, const struct stat *st);

/* Reads what the tracked files have gained since the last call. Stops tracking a file whose path is no key of `inventory`: closing
 * a database would end this process's locks on it. */
void fsd_growth_read(struct fsd_growth *g, const json_t *inventory);

/* Returns the tracked file at `path` if `st` describes that file and it has grown since it was offered; else NULL.
 * `st` then gets the size and the time that the last fsd_growth_read() saw. */
struct fsd_growing *fsd_growth_rewind(struct fsd_growth *g, const char *path, struct stat *st);

/* Takes the next bytes of that file, as the backup stores them. Accepts NULL. */
void fsd_growing_add(struct fsd_growing *file, const void *bytes, size_t len);

/* After the last bytes: were they those that fsd_growth_read() saw? */
bool fsd_growing_is_intact(struct fsd_growing *file);

#endif
