/* Programs that still have files open, or are in a directory, of a mount of this data directory that has ended.
 *
 * What can be made to fail there fails (numbers.h), but the next mount has other files, whatever their names: such a
 * program has to be restarted, or to open its files again. So it is named when the next mount is made, and as long as
 * that goes on.
 */
#ifndef FUSEFS_FORMER_H
#define FUSEFS_FORMER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define FSD_FORMER_USERS 16 /* so many of them are named at most */

struct fsd_former;

/* NULL: out of memory. */
struct fsd_former *fsd_former_new(void);

/* This mount is there. Note it for the next one, in the state directory, and look for the programs that have files of
 * those before it. `mountpoint`: where it is seen. `device` and `first`: the minor number of its device, and its
 * lowest inode number. Looks at all processes of the machine. [main thread] */
struct fsd_mounted {
	const char *mountpoint;
	unsigned device;
	uint64_t first;
};
void fsd_former_mounted(struct fsd_former *f, int state_fd, const struct fsd_mounted *mounted);

/* Those that it found and that still have some, into `pids`. Returns how many there are. Looks at these
 * processes alone. [any thread] */
size_t fsd_former_users(struct fsd_former *f, pid_t pids[FSD_FORMER_USERS]);

#endif
