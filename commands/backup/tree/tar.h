/* A tar file as a sink and as a source of entries (walk.h): a backup, or a file of an archive.
 *
 * Any tar unpacks it. Its name selects the compression: .tar, .tar.gz, .tar.xz, .tar.lz4, and otherwise zstd. Its last member,
 * FSD_TAR_LIST, has the SHA-256 of all other files, and a sum of all metadata.
 * Names, link targets and names of extended attributes are bytes, and are read as they were written.
 * Unless stated otherwise, functions return 0, or -errno or NULL after an error message.
 */
#ifndef COMMANDS_TAR_H
#define COMMANDS_TAR_H

#include <jansson.h>
#include "backup/tree/holes.h"
#include "backup/tree/walk.h"
#include "client/progress.h"

#define FSD_TAR_LIST ".dqlitefs-backup.json"
/* Keys of that list. Each is present, and true, only in a backup whose command failed for that reason. */
#define FSD_TAR_HALF_RESTORED "half_restored"
#define FSD_TAR_INCOMPLETE "incomplete"
#define FSD_TAR_LACKS_DAMAGED "lacks_damaged" /* only with FSD_TAR_INCOMPLETE */
/* The paths of the damaged files that a backup or a base lacks. Absent if there are none, and up to release 0.8.0. */
#define FSD_TAR_OMITTED "omitted"
/* True in the backup of a node that may have lacked commits, and otherwise absent. */
#define FSD_TAR_STALE "stale"

struct fsd_tar;

void fsd_tar_free(struct fsd_tar *t); /* accepts NULL */

/* ---- writing ------------------------------------------------------------------------------------- */

/* Begins to write a tar file to `fd`. `name` selects the compression, and appears in messages. The caller keeps it and the
 * descriptor. */
struct fsd_tar *fsd_tar_write(int fd, const char *name);
/* Begins a member, with the entry's attributes. For a file without `first_name`, st_size bytes must follow. */
int fsd_tar_add(struct fsd_tar *t, const struct fsd_entry *e);
/* Like fsd_tar_add(), for a sparse file. The bytes that follow include its holes, as zeros, which the tar file leaves out
 * unless the path is long or not ASCII. */
int fsd_tar_add_sparse(struct fsd_tar *t, const struct fsd_entry *e,
		       const struct fsd_data_map *map);
int fsd_tar_put(struct fsd_tar *t, const void *bytes, size_t len);
/* Writes the list, with the keys of `about`, and the end. Consumes `about`. */
int fsd_tar_finish(struct fsd_tar *t, json_t *about);

/* ---- reading ------------------------------------------------------------------------------------- */

/* Begins to read a tar file. The caller keeps `fd`, which must be seekable. `progress` may be NULL. */
struct fsd_tar *fsd_tar_read(int fd, struct fsd_progress *progress);

/* Sets the name, which the caller keeps, by which a read error calls the tar file. The error then also names a remedy. `t`
 * may be NULL. */
void fsd_tar_name_source(struct fsd_tar *t, const char *source);

/* Visits all members from the beginning, as the progress phase `doing`, and then compares them with the list. So a visit sees
 * unchecked data, unless an earlier walk has succeeded. A path is relative and has no "..", and a hard link has no type. `visit`
 * may be NULL; any result of it other than 0 ends the walk, and is returned. */
int fsd_tar_walk(struct fsd_tar *t, const char *doing, fsd_visit_fn *visit, void *ctx);

/* During a visit: has the member an access control list? `backup` writes none, but another tar may have packed it again. */
bool fsd_tar_has_access_list(const struct fsd_tar *t);

/* The list, perhaps without the sums of the files, after a walk that succeeded. It lasts until the next walk. */
json_t *fsd_tar_list(const struct fsd_tar *t);

/* Release 0.1.0 wrote a few rare names wrongly into the headers, and correctly into the list. After the first walk, this
 * replaces a malloc'd `*path` of that walk by the correct one, which later walks give. Returns 0 or -ENOMEM, without a line. */
int fsd_tar_correct_name(const struct fsd_tar *t, char **path);

#endif
