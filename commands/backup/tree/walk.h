/* The entries that commands copy, and their first source: a tree in a mount or in any other directory.
 *
 *   sources   a tree (this file), a tar file (tar.h)
 *   sinks     a tree (sink.h), a tar file (tar.h)
 *
 * Programs may change a tree while it is walked. One rule covers every race: if a call shows that a name no longer leads to
 * what was seen there, the name is looked up again. A name that is gone is skipped, and any other is used as what it has become.
 * Only one thread may read entries.
 */
#ifndef COMMANDS_WALK_H
#define COMMANDS_WALK_H

#include <limits.h>
#include <sys/stat.h>
#include <sys/types.h>

/* ---- names --------------------------------------------------------------------------------------- */

#define FSD_OPEN_DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define FSD_NAME_PATH_SIZE (PATH_MAX + 32)

/* A path that reaches `name` through the descriptor of its directory. Returns `out`. */
const char *fsd_name_path(int dir_fd, const char *name, char out[FSD_NAME_PATH_SIZE]);

/* Does this errno, of a call on a name, mean that the name is gone or leads to another file? */
bool fsd_has_vanished(int error);

/* As lstat(2), but it also finds a regular file that a mount has lost, which can still be removed or replaced. Mode, owner and
 * times are then zero, and an open fails with EBADMSG until the repair. 0 or -errno. */
int fsd_name_stat(int dir_fd, const char *name, struct stat *st);

/* Does `name` in the directory `dir_fd` still lead to the file that `st` describes? Bypasses the kernel's caches. */
bool fsd_name_leads_to(int dir_fd, const char *name, const struct stat *st);

/* Opens a regular file for reading, and fills `st`. Returns a descriptor; -ESTALE if the name is gone or is of another kind;
 * or -errno. */
int fsd_name_open_file(int dir_fd, const char *name, struct stat *st);

/* Raises the limit of open files as far as this process may. */
void fsd_raise_descriptor_limit(void);

/* Calls `each` for the names in a directory until it returns other than 0. Returns that, 0, or -errno. */
int fsd_each_name(int dir_fd, int (*each)(void *ctx, const char *name), void *ctx);

/* Do these bytes, or does this file, begin with the header of an SQLite database? */
bool fsd_bytes_are_database(const void *bytes, ssize_t len);
bool fsd_file_is_database(int fd);

/* A database that was copied into a mount keeps its side files as regular files, until SQLite opens it. */
#define FSD_SIDES 3
extern const char *const fsd_side_suffixes[FSD_SIDES];
bool fsd_is_side_of(const char *path, const char *database);
/* Does it begin like a database, with a size that does not fit its header? False also if it cannot be read. */
bool fsd_file_is_torn(int dir_fd, const char *name);

/* ---- entries ------------------------------------------------------------------------------------- */

typedef int fsd_xattr_fn(void *ctx, const char *name, const void *value, size_t size);

/* A file, a directory or a symbolic link. */
struct fsd_entry {
	const char *path; /* relative to the root of the source */
	struct stat st;
	const char *target; /* of a link */
	/* Only in a tar file: this is a hard link to that earlier member, and has neither type nor content. Else NULL. */
	const char *first_name;

	/* Points `*bytes` at the next piece of a file, which is valid until the next call. Returns its length, 0 at the end, or
	 * -errno. */
	ssize_t (*read)(struct fsd_entry *e, const void **bytes);
	int (*each_xattr)(const struct fsd_entry *e, fsd_xattr_fn *each, void *ctx); /* or NULL */
	void *source; /* for those two */

	/* Only in a tree, where `target` and `read` need fsd_entry_open(). Elsewhere `name` is NULL. */
	int dir_fd;
	const char *name; /* in that directory */
	unsigned depth;	  /* 0 in the root */
	int fd;		  /* of the open file, which the walk closes */
};

/* Makes the content of a file or a link available, once for each visit. It updates `st` to the file that was opened. A link's
 * target is valid until the next call. Returns 0, -ESTALE if the name has changed, or -errno. */
int fsd_entry_open(struct fsd_entry *e);

/* Reads the next piece from e->fd, which may be a pipe, and points `*bytes` to it. Returns its length, 0 at the end, or
 * -errno. It serves as an entry's `read`. */
ssize_t fsd_entry_read_fd(struct fsd_entry *e, const void **bytes);

/* Calls `each` for the extended attributes that a mount can have, user.*, until it returns other than 0. Returns that, 0, or
 * -errno. A file system without attributes is no error. */
int fsd_entry_each_xattr(const struct fsd_entry *e, fsd_xattr_fn *each, void *ctx);

/* ---- a tree -------------------------------------------------------------------------------------- */

enum {
	FSD_WALK_SKIP = 1, /* do not enter this directory */
	FSD_WALK_STOP = 2,
};

/* Returns 0, one of the above, or -errno. In a tree, the visit is repeated for half a minute at most while that errno is one
 * of fsd_has_vanished(); then it counts as ESTALE. */
typedef int fsd_visit_fn(void *ctx, struct fsd_entry *e);

/* How often a step is repeated after the repair of its file. A failing disk could damage the file for ever. */
#define FSD_REPAIRS_MAX 5

struct fsd_walk {
	fsd_visit_fn *visit;
	void (*leave)(void *ctx,
		      const struct fsd_entry *e); /* a directory that was entered; or NULL */
	/* Gets what could not be listed or visited; the root has the path "". If this is NULL, a line on stderr names it. */
	void (*fail)(void *ctx, const char *path, int error);
	void *ctx;
	const char *root; /* in that line */
	bool is_brief; /* saves a lookup for each file: only the type and st_ino are set, except for directories */
	/* Gets a name whose lookup or visit has failed with EBADMSG; e->st is not valid. Returns 0 to have both repeated, up to
	 * FSD_REPAIRS_MAX times, or another result for the visit. May be NULL. */
	fsd_visit_fn *damaged;
};

/* Visits everything beneath the directory `root_fd` in the order of the names, a directory before its content. Follows no
 * symbolic link. Visits the root of another file system, but does not enter it. Returns 0 or FSD_WALK_STOP. After a failure the
 * walk continues, and returns -EIO. */
int fsd_walk(const struct fsd_walk *walk, int root_fd);

#endif
