/* Previous mounts of this data directory, and which open files belong to them.
 *
 * What can be made to fail there fails (numbers.h), but the next mount has other files, whatever their names. A program
 * that holds such a file has to open it again. daemon/revoked.c searches for those programs. [one thread at a time]
 */
#ifndef FUSEFS_FORMER_H
#define FUSEFS_FORMER_H

#include <stdbool.h>
#include <stdint.h>
#include "base/open_files.h"

struct fsd_former;

struct fsd_mounted {
	const char *mountpoint;
	unsigned device; /* the minor number */
	uint64_t first;	 /* its lowest inode number */
};

/* NULL: out of memory. */
struct fsd_former *fsd_former_new(void);

/* This mount is there. Reads the previous ones from the state directory, and returns whether there are any. Call it once. */
bool fsd_former_mounted(struct fsd_former *f, int state_fd, const struct fsd_mounted *mounted);

/* May the data directory have been mounted since the machine started? `*first` gets the lowest inode number of the last mount,
 * or 0 if a full disk has lost it. */
bool fsd_former_last(int state_fd, uint64_t *first);

/* May one of the last two mounts have had this minor device number? In doubt it may. */
bool fsd_former_may_have_device(int state_fd, unsigned device);

/* Is the file of a previous mount? In doubt it is not. */
bool fsd_former_has(struct fsd_former *f, const struct fsd_open_file *file);

/* Records this mount for the next one, and the previous mounts that fsd_former_has() has found a file of. Logs a failure. */
void fsd_former_save(const struct fsd_former *f, int state_fd);

#endif
