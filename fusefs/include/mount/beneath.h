/* The directory that the mount lies on.
 *
 * While nothing is mounted it is an ordinary directory, and a program that starts then makes itself a local
 * database in it, whose commits the cluster never gets. So it is made immutable (chattr(1), +i):
 * nobody, not even root, makes a file there, and a mount is not hindered. An extended attribute of the directory says
 * that we did that, so that what somebody else has protected is never undone.
 */
#ifndef FUSEFS_BENEATH_H
#define FUSEFS_BENEATH_H

#include <stddef.h>

/* The directory at `mountpoint` (absolute, resolved), or where a mount of ours lies there, alive or dead, the one
 * beneath. A descriptor, or -errno: -ENOTUNIQ, there are several mounts on top of each other. */
int fsd_beneath_open(const char *mountpoint);

/* Protect it. 0: now it is; -EALREADY: it was; else -errno, the file system or the container does not allow it. */
int fsd_beneath_protect(int fd);

/* Undo that. 0: done; -ENODATA: we have not protected it; -errno. */
int fsd_beneath_unprotect(int fd);

/* A few bytes that the directory keeps between mounts, in an extended attribute. Reading leaves `out` unchanged if there are
 * none. A `len` of 0 removes them. Writing lifts our protection for a moment, so a mount has to cover a protected directory.
 * 0 or -errno. */
int fsd_beneath_read_note(int fd, char *out, size_t size);
int fsd_beneath_write_note(int fd, const char *note, size_t len);

/* The same for the path of a tiebreaker's data directory. This note needs no CAP_SYS_ADMIN, and anybody may read it. Reading
 * returns -EPERM if another user than root could have written it. */
int fsd_beneath_read_tiebreaker(int fd, char *out, size_t size);
int fsd_beneath_write_tiebreaker(int fd, const char *data, size_t len);

/* Some of the names in it, with commas between, and how many more there are. Returns how many there are in all, or
 * -errno. */
int fsd_beneath_names(int fd, char *out, size_t size);

#endif
