/* What `import` does with an entry of its source, as far as the source decides that. The import calls these functions, and so
 * does the survey of `setup` before it stops the application. Entries are those of a tree (walk.h). [one thread] */
#ifndef COMMANDS_BACKUP_IMPORTABLE_H
#define COMMANDS_BACKUP_IMPORTABLE_H

#include "backup/tree/walk.h"

/* What follows the path of a file that wrep_is_unfit_encrypted_at() finds. */
#define FSD_UNFIT_ENCRYPTED \
	"looks like an encrypted database that lacks a plaintext header or WAL mode"

/* Is it none of the application's data? That holds for a socket, and at the top for the state of a node whose data directory this
 * was, the list of an unpacked backup, and lost+found. Setup imports each bound directory by itself, and so skips their folder. */
bool fsd_importable_is_skipped(const struct fsd_entry *e, bool is_for_setup);

/* Is it a side file of a database? Reading the database includes its content, so it is not copied.
 * 1, 0, or -errno if the file that would be its database cannot be read. */
int fsd_importable_is_side_file(int dir_fd, const char *name);

/* Why no mount can have the entry, with the remedy; or NULL. `device` is that of the source's top. `is_for_top`: the source goes
 * to the top of the mount, and not into a folder. */
const char *fsd_importable_obstacle(const struct fsd_entry *e, dev_t device, bool is_for_top);

/* Why a file cannot be imported that wrep_image_open() has refused with `result` and `user`. The text lasts until the next
 * call. */
const char *fsd_importable_why_unreadable(int result, pid_t user);

#endif
