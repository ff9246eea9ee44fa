/* Walks a tree that programs change meanwhile.
 *
 * One rule covers every race: if a call shows that a name no longer leads to what was seen there, the name is looked up
 * again. A name that is gone is passed over, and any other is used as what it has become.
 */
#ifndef FUSEFS_WALK_H
#define FUSEFS_WALK_H

#include <stdbool.h>
#include <sys/stat.h>

/* Does this errno, of a call on a name, mean that the name is gone or leads to another file? */
bool fsd_has_vanished(int error);

/* Does `name` in the directory `dir_fd` still lead to the file that `st` describes? Bypasses the kernel's caches. */
bool fsd_name_leads_to(int dir_fd, const char *name, const struct stat *st);

/* Calls `use` with what `name` is, and again as long as it returns an -errno for which fsd_has_vanished() holds. Returns the
 * last result of `use`; 0 if the name is gone; or the -errno of the lookup. Gives up with -ESTALE after half a minute. */
int fsd_name_use(int dir_fd, const char *name, int (*use)(void *ctx, const struct stat *st),
		 void *ctx);

/* Opens a regular file for reading, and fills `st`. Returns a descriptor; -ESTALE if the name is gone or is of another kind;
 * or -errno. */
int fsd_name_open_file(int dir_fd, const char *name, struct stat *st);

struct fsd_walk_entry {
	int dir_fd;	  /* the directory that holds it */
	const char *name; /* in that directory */
	const char *path; /* relative to the root */
	struct stat st;
};

enum {
	FSD_WALK_SKIP = 1, /* do not enter this directory */
	FSD_WALK_STOP = 2,
};

struct fsd_walk {
	const char *root; /* in messages */
	/* Returns 0 or one of the above; for an entry that is no directory also -errno, as `use` of fsd_name_use(). */
	int (*visit)(void *ctx, const struct fsd_walk_entry *entry);
	void *ctx;
	bool is_brief; /* saves a lookup for each file: only the type and st_ino are set, except for directories */
};

/* Visits everything beneath the directory `root_fd` in the order of the names, a directory before its content. Follows no
 * symbolic link and enters no other file system. Returns 0 or FSD_WALK_STOP. What cannot be read gets a line on stderr; the
 * walk continues, and returns -EIO. */
int fsd_walk(const struct fsd_walk *walk, int root_fd);

#endif
