/* Copies a whole tree into a mount or out of it, for `import` and `export`. It skips what is already there and equal, so an
 * interrupted command can be repeated.
 */
#ifndef FUSEFS_CARRY_H
#define FUSEFS_CARRY_H

#include "cli/sink.h"

struct fsd_carry {
	const char *from, *to; /* in messages */
	const char *
		own_data; /* of an import: the mount's data directory, which is not read; else NULL */
	int temp_fd;	  /* of an import: a directory for temporary files */
	/* Copies one regular file to `place`, or leaves it out. Returns 0, or -ESTALE without a line if its name has changed. */
	int (*file)(struct fsd_carry *c, struct fsd_entry *e);
	struct fsd_sink place;

	dev_t device, to_device;
	int to_fds[PATH_MAX / 2 + 1]; /* the destination's open directories, by depth */
	struct fsd_progress progress;

	unsigned databases, files, present, left_out;
	unsigned unsound; /* of the databases */
	uint64_t bytes;	  /* copied */
};

/* Returns the command's exit code: 0 if nothing was left out. */
int fsd_carry_all(struct fsd_carry *c, int from_fd, int to_fd);

/* Names what is not copied, and why. */
void fsd_carry_left_out(struct fsd_carry *c, const char *path, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

#endif
