/* The file that `backup` writes.
 *
 * A regular file is replaced at once, when its successor is complete and on the disk. Until then the successor has no name,
 * so a backup that fails or is killed leaves nothing, and two backups to one path do not mix. Standard output, a pipe and a
 * device are written to, and stay what they are. A symbolic link is followed, and stays too.
 */
#ifndef COMMANDS_OUTPUT_H
#define COMMANDS_OUTPUT_H

#include <limits.h>
#include "mount/mountinfo.h"

struct fsd_output {
	int fd;		   /* write here */
	bool is_stdout;	   /* then no message may go to standard output */
	const char *shown; /* its name in messages */
	int dir_fd;	   /* where a regular file gets its name; -1 for a stream */

	/* private */
	char name[NAME_MAX + 1]; /* in `dir_fd` */
	char draft[40];		 /* the temporary name that it has, or "" */
};

/* Opens the output of a backup. `path`, which the caller keeps, is "-" for standard output. `source` is the mount that is
 * read. Waits for the reader of a named pipe. 0, or -errno after an error message. Call fsd_output_close() in both cases. */
int fsd_output_open(struct fsd_output *out, const char *path, const struct fsd_mountinfo *source);

/* Will the commit create or replace a regular file? */
bool fsd_output_is_file(const struct fsd_output *out);

/* Syncs the finished output, and gives it its name. 0, or -errno after an error message. */
int fsd_output_commit(struct fsd_output *out);

/* Closes the output, and discards a regular file that was not committed. */
void fsd_output_close(struct fsd_output *out);

/* Remove `name` from the directory `dir_fd` if a signal ends this process. One file at a time; NULL: none. The caller keeps
 * the name and the descriptor until the next call. */
void fsd_remove_on_signal(int dir_fd, const char *name);

#endif
