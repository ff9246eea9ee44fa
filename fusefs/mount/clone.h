/* The private clone of the mount, attached nowhere.
 *
 * The daemon itself uses only the clone, so its open files never keep the visible mount busy; the file system lives
 * until both are gone and nobody has a file open.
 */
#ifndef FUSEFS_CLONE_H
#define FUSEFS_CLONE_H

#include "mount/mount.h"

struct fsd_clone;

/* It is awaited from now on. NULL: out of memory. */
struct fsd_clone *fsd_clone_new(void);

/* The daemon opens its files by number: a walk to a file's name may want the lock of its directory, which an
 * application's request holds until the applier has done its work. open_by_handle_at(2) does that, but needs
 * CAP_DAC_READ_SEARCH, which containers lack. There the daemon uses a directory that only its main thread can look up, in
 * which each file is called by its number. */
#define FSD_BY_NUMBER_NAME FSD_STATE_DIR /* at the top, where applications find no such name */
#define FSD_BY_NUMBER_ID 2		 /* its inode number, below those of mount/numbers.h */
#define FSD_BY_NUMBER_ATTR {.st_ino = FSD_BY_NUMBER_ID, .st_mode = S_IFDIR | 0500, .st_nlink = 2}

/* A name at the top that the main thread is to find missing, with a timeout. */
#define FSD_PROBE_NAME FSD_STATE_DIR "-probe"

/* Make it of the mount at `path`, which applications do not see yet: this asks the daemon itself, and so proves that the
 * way is open. 0 or -errno. [main thread] */
int fsd_clone_open(struct fsd *fs, const char *path);

/* A successor continues with its predecessor's, in place of fsd_clone_open(): base/carry.h. [main thread] */
void fsd_clone_carry(struct fsd_clone *c);
void fsd_clone_resume(struct fsd *fs);

/* Let go of those who wait for it, and of it. [main thread] */
void fsd_clone_drop(struct fsd_clone *c);

bool fsd_clone_is_there(struct fsd_clone *c);

/* Has the kernel expired a missing name when asked to? Some releases from 6.19 on do not, and expire other names without waiting for
 * the directory's lock. False until the clone is there. [any thread] */
bool fsd_clone_expires_names(const struct fsd_clone *c);

/* Wait until it is there. 0, or -ENOTCONN once the mount is gone. [applier] */
int fsd_clone_wait(struct fsd_clone *c);

/* Open the file of that number in it. A descriptor, -ESTALE (its name is another's by now), -ENOTCONN (the clone is not
 * there), -errno. [any thread that the mount does not wait for] */
int fsd_clone_open_file(struct fsd_clone *c, uint64_t number, int flags);

/* Another descriptor of its directory, or -ENOTCONN when it is not there. [any thread] */
int fsd_clone_dir(struct fsd_clone *c);

#endif
