/* What `backup` writes and `restore` reads: a tar file that any tar unpacks, compressed as its name says (.tar, .tar.gz,
 * .tar.xz, .tar.lz4; else by zstd). Its last member, FSD_TAR_LIST, has the SHA-256 of all others. libarchive does
 * the work. Names, link targets and names of extended attributes are bytes, and are read as they were written.
 */
#ifndef FUSEFS_TAR_H
#define FUSEFS_TAR_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include "cli/progress.h"

#define FSD_TAR_LIST ".dqlitefs-backup.json"

struct fsd_tar;

/* ---- writing ------------------------------------------------------------------------------------ */

/* All but new return 0, or -errno after a line on stderr. */
/* Write to `fd`. `name` says how it is compressed, and stands in messages. Both stay the caller's. NULL after a line on stderr. */
struct fsd_tar *fsd_tar_write(int fd, const char *name);
/* The next member has the extended attributes that the file at `from` has now. */
void fsd_tar_take_xattrs(struct fsd_tar *t, const char *from);
/* A member with the type, mode, owner and times of `st`, and `size` bytes; `target`: where a link leads, else NULL. */
int fsd_tar_add(struct fsd_tar *t, const char *path, const struct stat *st, uint64_t size,
		const char *target);
/* The next bytes of it. */
int fsd_tar_put(struct fsd_tar *t, const void *bytes, size_t len);
/* The list, with `about` in it (consumed), and the end. */
int fsd_tar_finish(struct fsd_tar *t, json_t *about);

/* ---- reading ------------------------------------------------------------------------------------- */

struct fsd_tar_member {
	const char *path; /* relative, without "..", or the whole file is refused */
	const char *target;
	struct stat st; /* a hard link has no type */
};

/* Read `fd`, a file, from its beginning; it stays the caller's. NULL after a line on stderr. */
struct fsd_tar *fsd_tar_read(int fd);
/* Begins the phase `doing`, in which reading shows how much of the file `fd` is done. `progress` may be NULL. */
void fsd_tar_show_progress(struct fsd_tar *t, int fd, struct fsd_progress *progress,
			   const char *doing);
/* 1: `m` is the next, until the next call; 0: it was the last, all were as the list says, and *about has what that
 * says of them, unless it is NULL; -errno after a line on stderr. Who does not read a member to its end passes over the rest. */
int fsd_tar_next(struct fsd_tar *t, struct fsd_tar_member *m, json_t **about);
/* After the last member was read without an error: begin again. `fd` is the same as before. 0, or -errno after a line. */
int fsd_tar_rewind(struct fsd_tar *t, int fd);
/* The first release wrote a few rare names wrongly into the headers, and rightly into the list. After the last member was read:
 * replace `*path`, malloc'd, by the right one. Members that are read after a rewind have it already. 0 or -ENOMEM. */
int fsd_tar_correct_name(const struct fsd_tar *t, char **path);
/* Its next bytes, good until the next call; `*len` 0: the end. */
int fsd_tar_get(struct fsd_tar *t, const void **bytes, size_t *len);

/* Give the member's extended attributes to what is at `to`; a file has no others then. 0 or -errno. */
int fsd_tar_give_xattrs(struct fsd_tar *t, const char *to);

void fsd_tar_free(struct fsd_tar *t); /* NULL: nothing */

#endif
