/* `import` and `export` copy a tree into a mount, or out of it.
 *
 * Both commands share one walk, and differ in how they copy a regular file. A database's side files are not copied, because
 * reading the database includes their content. Either command can be repeated after an interruption.
 */
#ifndef COMMANDS_BACKUP_COPY_ENTRIES_H
#define COMMANDS_BACKUP_COPY_ENTRIES_H

#include "backup/copy/job.h"

/* Names what is not copied, and why. */
__attribute__((format(printf, 3, 4))) void fsd_copy_leave_out(struct fsd_copy *c, const char *path,
							      const char *format, ...);

/* The daemon's name for the `path` of an entry. It lasts until the next call. */
const char *fsd_copy_in_mount(const struct fsd_copy *c, const char *path);

/* Opens the directory of the mount that is copied. Returns a descriptor, or a negative number after an error message. */
int fsd_copy_open_part(const struct fsd_copy *c, int root_fd);

/* Does the copy skip this entry? An export skips what a backup does: sockets and pipes hold nothing, and exist on one node
 * only. */
bool fsd_copy_is_skipped(const struct fsd_copy *c, const struct fsd_entry *e);

/* Takes the permissions from `st`, which describes the entry, that only the source's directory made void. Returns whether it had
 * any. */
bool fsd_copy_keep_private(struct fsd_copy *c, const struct fsd_entry *e, struct stat *st);

/* Narrows `st`, which describes the entry, for an imported copy: as above, and as in acl.h. 0 or -errno. */
int fsd_copy_narrow(struct fsd_copy *c, const struct fsd_entry *e, struct stat *st);

/* Prints a line if an imported file has become local. A directory does not tell whether its app.pid is meant for all nodes. */
void fsd_copy_tell_if_local(struct fsd_copy *c, const char *path);

/* Is the entry a side file of a database beside it? 1, 0 or -errno. */
int fsd_copy_is_side_file_of_database(const struct fsd_entry *e);

/* Does `st` describe the data directory of the mount that an import fills? */
bool fsd_copy_is_own_data(const struct fsd_copy *c, const struct stat *st);

/* Does the name exist? In doubt it does. */
bool fsd_copy_may_exist(int dir_fd, const char *name);

/* Imports the open file or link `e` at c->place, where it appears with its owner, mode and time, or not at all. Setup writes it in
 * place: nothing uses its mount before all files are there. 0 or -errno. */
int fsd_copy_store_whole(struct fsd_copy *c, struct fsd_entry *e, bool replaces, bool is_database);

/* The fsd_batch_fn of an import: counts a stored entry, and copies any other through the mount. Returns 0. */
int fsd_copy_finish_batched(void *copy, struct fsd_entry *e, bool is_stored);

/* Ignores a failure of the counting walk, because the walk that copies reports the same one. */
void fsd_copy_ignore_failure(void *ctx, const char *path, int error);

/* Notes the devices of both roots. 0, or -errno after an error message. */
int fsd_copy_check_roots(struct fsd_copy *c, int from_fd, int to_fd);

/* Copies the tree; call fsd_copy_check_roots() first. Returns the command's exit code: 0 if nothing was left out. */
int fsd_copy_all(struct fsd_copy *c, int from_fd, int to_fd);

/* Returns 1, so that fsd_each_name() tells whether a directory has an entry. */
int fsd_copy_is_any_name(void *unused, const char *name);

#endif
