/* Keeps a node from starting empty because the disk with its data directory is not mounted.
 *
 * The data directory cannot tell, since it is missing. So the directory beneath the mount remembers the file system that held
 * it (mount/beneath.h). [main thread]
 */
#ifndef FUSEFS_DATA_DISK_H
#define FUSEFS_DATA_DISK_H

#include "daemon/start.h"

/* For a start at the mount point `place` without an identity.
 * Both paths are absolute and resolved. 0, or -errno with one line. Changes nothing. */
int fsd_data_disk_check(const struct fsd_options *options, const char *place, const char *data,
			char errmsg[FSD_ERRMSG_SIZE]);

/* After a start: remembers the file system of `data` in `beneath_fd`, which may be -errno. Does nothing where that
 * directory cannot have extended attributes. */
void fsd_data_disk_note(const char *data, int beneath_fd);

#endif
