/* Copying whole directories into the mount and out of it: the walk through them, and what people are told.
 *
 * What is there already and equal is passed over, so whoever was interrupted says the same command again.
 */
#ifndef FUSEFS_CARRY_H
#define FUSEFS_CARRY_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include "cli/progress.h"

struct fsd_carry {
	/* The two directories; in file() those that hold it. */
	int from_fd, to_fd;
	const char *from, *to;
	/* Carry one regular file: fsd_carry_name(path) in both; `path` is for people. One line of
	 * fsd_carry_left_out() where that is not possible. Returns 0, or -ESTALE without a line if the name has to be
	 * looked up again (walk.h). */
	int (*file)(struct fsd_carry *c, const char *path, const struct stat *st);
	void *ctx; /* of that function */
	/* When `to` is a mount: its data directory, which is not read. Else NULL. */
	const char *own_data;

	/* results */
	unsigned databases, files, present, left_out;
	unsigned unsound; /* of the databases */
	uint64_t bytes;	  /* copied */

	struct fsd_progress
		progress; /* of all files; who carries one tells how far he is with it */
	dev_t device, to_device; /* private */
};

/* Go through all of it. The result is the command's exit code: 0 when nothing was left out that matters elsewhere. */
int fsd_carry_all(struct fsd_carry *c, const char *verb);

/* The last part of a path. */
const char *fsd_carry_name(const char *path);

/* Name what stays behind, and why. */
void fsd_carry_left_out(struct fsd_carry *c, const char *path, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

#endif
