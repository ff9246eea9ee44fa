/* Writing a file into the mount, as `cp` would: of a database, and of a file that is new, others see all of it or nothing. */
#ifndef FUSEFS_PUT_H
#define FUSEFS_PUT_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>

struct fsd_put {
	int dir_fd;
	const char *path; /* in it; the caller's */
	int fd;
	bool made; /* it was not there */
};

/* Open the directory that holds `path`, which is relative to the directory `root_fd`; `name` gets the last part. No symbolic
 * link is followed, and no other file system is entered. With `create`, missing directories are made, with the owner and the
 * mode of the one above. A descriptor; -ENOTDIR: something else is in the place of a directory; -EXDEV; -errno. */
int fsd_put_place(int root_fd, const char *path, bool create, char name[NAME_MAX + 1]);

/* Begin with an empty file. 0 or -errno; then there is nothing to be ended. */
int fsd_put_begin(struct fsd_put *p, int dir_fd, const char *path, mode_t mode);
int fsd_put_write(const struct fsd_put *p, const void *bytes, size_t len); /* 0 or -errno */
/* It gets mode, owner and times, and the close commits it. `result`: what became of it so far. 0 or -errno: then a
 * file that was not there has gone, unless something came of it after all. */
int fsd_put_end(struct fsd_put *p, const struct stat *st, int result);

/* All `len` bytes to any descriptor. 0 or -errno. */
int fsd_write_all(int fd, const void *bytes, size_t len);

/* A reason for people. */
const char *fsd_put_why_not(int result, bool is_database);

#endif
