/* Reads a finished file of an archive from its disk, and compares it with its checksums. */
#ifndef COMMANDS_BACKUP_ARCHIVE_READ_BACK_H
#define COMMANDS_BACKUP_ARCHIVE_READ_BACK_H

#include <sys/stat.h>
#include "backup/archive/archive.h"

/* A damaged file gets this suffix. No restore, upload or expiry touches it then. */
#define FSD_ARCHIVE_DAMAGED ".damaged"

/* A file's size and modification time, which show whether it was written or truncated since. */
struct fsd_file_version {
	uint64_t bytes, mtime_ns;
};

struct fsd_file_version fsd_file_version_of(const struct stat *st);
bool fsd_file_version_equals(struct fsd_file_version a, struct fsd_file_version b);

/* Reads an archived file back, and checks it. Returns 0 if it is intact, with the version that was read in `out`. Returns
 * -EBADMSG if it was damaged, and has been renamed; -EAGAIN if it changed meanwhile, as during a copy; or -errno. Logs all
 * errors but -EAGAIN and -ENOENT. */
int fsd_read_back(int dir_fd, const struct fsd_archived *file, struct fsd_file_version *out);

#endif
