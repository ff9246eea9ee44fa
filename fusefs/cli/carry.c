/* In the good case: the sizes of all files are added up, then one after the other is carried, in the order of their names,
 * directories when they are come to.
 *
 * A side file belongs to its database, and goes with it.
 */
#include "cli/carry.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/destination.h"
#include "cli/tar.h"
#include "cli/walk.h"
#include "cli/xattr.h"
#include "copies.h"
#include "node/errmsg.h"
#include "node/identity.h"

#define DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

void fsd_carry_left_out(struct fsd_carry *c, const char *path, const char *format, ...)
{
	char why[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(why, sizeof(why), format, args);
	va_end(args);
	fsd_progress_clear(&c->progress);
	fsd_complain("left out %s: %s", path, why);
	c->left_out++;
}

const char *fsd_carry_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* The size of all files. Whoever cannot be read is told of later. */
static uint64_t add_up(int from_fd)
{
	char root[32];
	char *const roots[] = {root, NULL};
	uint64_t total = 0;
	FTSENT *f;
	FTS *fts;

	snprintf(root, sizeof(root), "/proc/self/fd/%d/.", from_fd);
	fts = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL);
	while (fts && (f = fts_read(fts)))
		total += f->fts_info == FTS_F ? (uint64_t)f->fts_statp->st_size : 0;
	if (fts)
		fts_close(fts);
	return total;
}

/* Is there a file called like the database whose side file this would be? */
static bool has_database(const struct fsd_carry *c, const char *name, size_t length)
{
	char database[NAME_MAX + 1];
	struct stat st;

	snprintf(database, sizeof(database), "%.*s", (int)length, name);
	return !fstatat(c->from_fd, database, &st, AT_SYMLINK_NOFOLLOW) && S_ISREG(st.st_mode);
}

/* 0, also if it is there and leads to the same; -ESTALE: the source is no link any more; or -errno. */
static int make_link(const struct fsd_carry *c, const char *name, const struct stat *st)
{
	char target[PATH_MAX], there[PATH_MAX];
	ssize_t len = readlinkat(c->from_fd, name, target, sizeof(target) - 1), there_len;

	if (len < 0)
		return fsd_has_vanished(errno) || errno == EINVAL ? -ESTALE : -errno;
	target[len] = '\0';
	if (!symlinkat(target, c->to_fd, name))
		return fchownat(c->to_fd, name, st->st_uid, st->st_gid, AT_SYMLINK_NOFOLLOW)
			       ? -errno
			       : 0;
	if (errno != EEXIST)
		return -errno;
	there_len = readlinkat(c->to_fd, name, there, sizeof(there));
	return there_len == len && !memcmp(there, target, (size_t)len) ? 0 : -EEXIST;
}

/* A descriptor of it, or -errno. */
static int make_directory(int dir_fd, const char *name, const struct stat *st)
{
	const bool made = !mkdirat(dir_fd, name, 0700);
	int rv, fd = made || errno == EEXIST ? openat(dir_fd, name, DIRECTORY) : -1;

	if (fd < 0)
		return -errno;
	if (!made || (!fchown(fd, st->st_uid, st->st_gid) && !fchmod(fd, st->st_mode & 07777)))
		return fd;
	rv = -errno;
	close(fd);
	return rv;
}

/* Of a file or directory that is there now, as `name` in both directories. */
static void carry_xattrs(struct fsd_carry *c, const char *path, const char *name)
{
	char from[NAME_MAX + 32], to[NAME_MAX + 32];
	int rv;

	snprintf(from, sizeof(from), "/proc/self/fd/%d/%s", c->from_fd, name);
	snprintf(to, sizeof(to), "/proc/self/fd/%d/%s", c->to_fd, name);
	rv = fsd_xattr_copy(from, to);
	if (!rv || fsd_has_vanished(-rv))
		return;
	fsd_progress_clear(&c->progress);
	fsd_xattr_lost(path, rv);
}

/* ---- the walk ---------------------------------------------------------------------------------- */

static int is_entry(const struct dirent *entry)
{
	return strcmp(entry->d_name, ".") && strcmp(entry->d_name, "..");
}

/* Of the names at the top of a directory that is imported, some are not the application's: the state of a node whose data
 * directory this was, the list of an unpacked backup, and the file system's own lost+found. */
static bool is_passed_over(const struct fsd_carry *c, const char *name)
{
	if (strcmp(name, "lost+found"))
		return !strcmp(name, FSD_STATE_DIR) || !strcmp(name, FSD_TAR_LIST);
	return c->own_data;
}

struct entry {
	struct fsd_carry *c;
	const char *path;
};

static int carry(void *entry, const struct stat *st);

/* What has that name in the directory `path`. */
static void carry_entry(struct fsd_carry *c, const char *path, const char *name)
{
	char inside[PATH_MAX];
	int rv;

	if (!path[0] && is_passed_over(c, name))
		return;
	if (snprintf(inside, sizeof(inside), "%s%s%s", path, path[0] ? "/" : "", name) >=
	    (int)sizeof(inside)) {
		fsd_carry_left_out(c, path, "a path in it is too long");
		return;
	}
	rv = fsd_name_use(c->from_fd, name, carry, &(struct entry){c, inside});
	if (rv)
		fsd_carry_left_out(c, inside, "%s",
				   rv == -ESTALE ? "it is replaced faster than it can be copied"
						 : strerror(-rv));
}

/* Carry all that is in the two directories, in the order of the names. 0 or -errno. */
static int carry_entries(struct fsd_carry *c, const char *path)
{
	struct dirent **entries;
	int count = scandirat(c->from_fd, ".", &entries, is_entry, alphasort);

	if (count < 0)
		return fsd_has_vanished(errno) ? 0 : -errno;
	for (int i = 0; i < count; i++) {
		carry_entry(c, path, entries[i]->d_name);
		free(entries[i]);
	}
	free(entries);
	/* Outside of a mount, new directories and links are not durable before this. */
	return !c->own_data && fsync(c->to_fd) && errno != EINVAL ? -errno : 0;
}

static bool is_own_data(const struct fsd_carry *c, const struct stat *st)
{
	struct stat data;

	return c->own_data && !stat(c->own_data, &data) && data.st_dev == st->st_dev &&
	       data.st_ino == st->st_ino;
}

/* Go on into the directory of that name, on both sides. A mount or a data directory may lie beneath the directories that the
 * command was given. NULL, or why the directory is left out. */
static const char *enter(struct fsd_carry *c, int to_fd, const char *name)
{
	struct stat from, to;

	if (fstat(c->from_fd, &from))
		return fsd_has_vanished(errno) ? NULL : strerror(errno);
	if (from.st_dev != c->device)
		return "another file system is mounted there";
	if (is_own_data(c, &from))
		return "it is the data directory of this mount";
	c->to_fd = make_directory(to_fd, name, &from);
	if (c->to_fd < 0 || fstat(c->to_fd, &to))
		return strerror(c->to_fd < 0 ? -c->to_fd : errno);
	if (to.st_dev == c->device)
		return "its copy would be written over its own source";
	if (c->own_data && to.st_dev != c->to_device)
		return "another file system is mounted in its place in the mount";
	if (!c->own_data && fsd_is_data_directory(c->to_fd))
		return "its copy would be written into a node's data directory";
	return NULL;
}

/* No link leads into one: who may write there could have put it in the directory's place, to anywhere, and this is root. */
static int carry_directory(struct fsd_carry *c, const char *path)
{
	const int from_fd = c->from_fd, to_fd = c->to_fd;
	const char *why;
	int rv;

	rv = openat(from_fd, fsd_carry_name(path), DIRECTORY);
	if (rv < 0)
		return -errno;
	c->from_fd = rv;
	c->to_fd = -1;
	why = enter(c, to_fd, fsd_carry_name(path));
	if (!why && c->to_fd >= 0) {
		carry_xattrs(c, path, ".");
		rv = carry_entries(c, path);
		why = rv ? strerror(-rv) : NULL;
	}
	if (why)
		fsd_carry_left_out(c, path, "%s", why);
	close(c->from_fd);
	if (c->to_fd >= 0)
		close(c->to_fd);
	c->from_fd = from_fd;
	c->to_fd = to_fd;
	return 0;
}

/* As `use` of fsd_name_use(). */
static int carry(void *entry, const struct stat *st)
{
	struct fsd_carry *c = ((struct entry *)entry)->c;
	const char *path = ((struct entry *)entry)->path, *name = fsd_carry_name(path);
	const unsigned left_out = c->left_out;
	size_t length;
	int rv;

	if (S_ISDIR(st->st_mode)) {
		if (st->st_dev == c->device)
			return carry_directory(c, path);
		fsd_carry_left_out(c, path, "another file system is mounted there");
	} else if (S_ISLNK(st->st_mode)) {
		rv = make_link(c, name, st);
		if (rv == -ESTALE)
			return rv;
		if (rv)
			fsd_carry_left_out(c, path, "the link cannot be made: %s", strerror(-rv));
		c->files += !rv;
	} else if (!S_ISREG(st->st_mode)) {
		fsd_carry_left_out(c, path, "it is a device, a socket or a pipe");
	} else if (wrep_is_side_file(name, &length) && has_database(c, name, length)) {
		c->progress.passed += (uint64_t)st->st_size;
	} else {
		rv = c->file(c, path, st);
		if (rv)
			return rv;
		if (c->left_out == left_out)
			carry_xattrs(c, path, name);
		c->progress.passed += (uint64_t)st->st_size;
	}
	fsd_progress_show(&c->progress, 0);
	return 0;
}

int fsd_carry_all(struct fsd_carry *c, const char *verb)
{
	struct stat st, to;
	int rv;

	if (fstat(c->from_fd, &st) || fstat(c->to_fd, &to)) {
		fsd_complain("cannot read %s or %s: %s", c->from, c->to, strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (st.st_dev == to.st_dev) {
		fsd_complain("%s and %s are both in the mount: give a directory outside of it",
			     c->from, c->to);
		return FSD_EXIT_FAILED;
	}
	c->device = st.st_dev;
	c->to_device = to.st_dev;
	fsd_progress_init(&c->progress, false);
	if (c->progress.shows)
		c->progress.total = add_up(c->from_fd);
	rv = carry_entries(c, "");
	if (rv)
		fsd_carry_left_out(c, c->from, "%s", strerror(-rv));
	fsd_progress_clear(&c->progress);
	printf("%s %u database%s and %u other file%s, %" PRIu64
	       " MiB; %u were there already, %u left "
	       "out\n",
	       verb, c->databases, c->databases == 1 ? "" : "s", c->files, c->files == 1 ? "" : "s",
	       c->bytes >> 20, c->present, c->left_out);
	return c->left_out || c->unsound || fflush(stdout) ? FSD_EXIT_FAILED : 0;
}
