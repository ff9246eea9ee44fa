/* A private directory in which `restore` builds its result.
 *
 * The restored directories belong to other users, who could swap them for symbolic links while root writes beneath them. So
 * the tree is built inside a directory that no other user can enter, reached by descriptor, and moved out when it is
 * complete. A second process removes everything when the command ends without that, even by SIGKILL. If both are killed, the
 * next restore recognizes the private directory by its name.
 */
#ifndef COMMANDS_STAGING_H
#define COMMANDS_STAGING_H

#include <sys/types.h>
#include "backup/tree/top.h"

struct fsd_staging {
	int fd;	       /* the empty directory to be filled */
	char path[32]; /* leads to it through that descriptor */
	/* The caller may set it. A destination that was missing, or is root's with the mode 0755, gets it when the tree is in place.
	 * Any other becomes as private. */
	struct fsd_saved_top top;

	/* private */
	int parent_fd;	    /* the destination, or the directory for temporary files */
	int private_fd;	    /* locks the private directory */
	char name[48];	    /* of the private directory */
	bool is_for_parent; /* the destination was empty, and is locked */
	bool is_new;	    /* the destination was missing */
	pid_t remover;
	int remover_fd; /* the remover acts when this is closed */
};

/* Makes the private directory for a restore into `dir`, which has to be empty or missing. Waits for another restore into it.
 * 0, or -errno after an error message. */
int fsd_staging_begin(struct fsd_staging *s, const char *dir);

/* Makes a private directory in that for temporary files, for a tree that is not to stay. 0, or -errno after a line on
 * stderr. */
int fsd_staging_begin_temporary(struct fsd_staging *s);

/* The same in the directory `dir_fd`, which it takes over, and whose name in messages is `shown`. */
int fsd_staging_begin_in(struct fsd_staging *s, int dir_fd, const char *shown);

/* Removes the temporary trees that a power cut, or the kill of both processes, has left in `dir_fd`, unless that is negative. Where
 * other machines may use the directory too, only those of this host name go. */
void fsd_staging_sweep(int dir_fd, bool may_be_shared);

/* Ends a staging whose begin has returned 0. With `keep`, only after fsd_staging_begin(), the tree is moved into `dir` and
 * made durable. Without it, or when that fails, everything is removed. 0, or -errno after an error message. */
int fsd_staging_end(struct fsd_staging *s, bool keep);

/* The directory for temporary files: $TMPDIR, or /var/tmp. */
const char *fsd_temporary_directory(void);

#endif
