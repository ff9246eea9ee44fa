/* Writes the members of a backup's tar file, from the mount or from a temporary copy. */
#ifndef COMMANDS_BACKUP_TAKE_MEMBERS_H
#define COMMANDS_BACKUP_TAKE_MEMBERS_H

#include <time.h>
#include "backup/take/job.h"
#include "backup/tree/holes.h"
#include "backup/tree/walk.h"

/* Begins a phase that keeps to --rate. */
void fsd_backup_begin_pacing(struct fsd_backup *b);

/* Keeps to --rate, after `len` bytes were read. */
void fsd_backup_pace(void *backup, size_t len);

/* Shows the progress and keeps to --rate, after `len` bytes were read. */
void fsd_backup_has_read(void *backup, size_t len);

/* Appends content to the member that fsd_backup_add_member() has begun. 0 or -errno. */
int fsd_backup_put(struct fsd_backup *b, const void *bytes, size_t len);

/* Makes a key of an inode number, which a rename does not change. It begins with a slash, and so equals no path. */
const char *fsd_backup_inode_key(const struct stat *st, char key[FSD_INODE_KEY_SIZE]);

/* Begins the tar member of an entry, and notes it as written. `map`: its holes, or NULL. 0 or -errno. */
int fsd_backup_add_member(struct fsd_backup *b, const struct fsd_entry *e,
			  const struct fsd_data_map *map);

/* Writes and closes all databases; first those whose writers wait while they are read. Returns 0, FSD_DISTURBED, or -errno after
 * an error message. */
int fsd_backup_put_databases(struct fsd_backup *b);

/* Stores `rv` as the backup's result, and returns FSD_WALK_STOP unless it is 0. */
int fsd_backup_stop_unless_ok(struct fsd_backup *b, int rv);

/* Does the walk skip this file? It skips databases, side files and local files. A replicated file can have the name of a
 * local one. */
bool fsd_backup_is_left_out(const struct fsd_backup *b, const char *path, const char *name);

/* Writes a directory's member, unless an earlier walk has. A name is of one kind in the backup, whatever it has become
 * meanwhile. */
int fsd_backup_put_directory(void *backup, struct fsd_entry *e);

/* The visit that writes each directory, regular file and link that is not written yet. */
int fsd_backup_put_rest(void *backup, struct fsd_entry *e);

/* Walks the mount with `visit`; `is_brief` is as in walk.h. Returns 0, FSD_DISTURBED, or -errno after an error message. */
int fsd_backup_walk(struct fsd_backup *b, fsd_visit_fn *visit, bool is_brief);

/* Begins the tar file. `bytes` is the expected content, for the progress. 0, or -EIO after an error message. */
int fsd_backup_begin_tar(struct fsd_backup *b, uint64_t bytes);

/* Ends the tar file with its list, which has the backup's moment `taken` and its flaws. 0 or -errno. */
int fsd_backup_finish_tar(struct fsd_backup *b, time_t taken);

#endif
