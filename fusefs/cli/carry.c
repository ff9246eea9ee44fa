/* A database's side files are not copied: reading the database includes their content. */
#include "cli/carry.h"

#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include "cli/cli.h"
#include "cli/destination.h"
#include "cli/tar.h"
#include "copies.h"
#include "node/errmsg.h"
#include "node/identity.h"
#include "scope.h"

void fsd_carry_left_out(struct fsd_carry *c, const char *path, const char *format, ...)
{
	char why[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(why, sizeof(why), format, args);
	va_end(args);
	fsd_complain("left out %s: %s", path, why);
	c->left_out++;
}

/* Some names at the top are not the application's: the state of a node whose data directory this was, the list of an unpacked
 * backup, and the lost+found of the file system that is imported. */
static bool is_skipped(const struct fsd_carry *c, const char *path)
{
	return !strcmp(path, FSD_STATE_DIR) || !strcmp(path, FSD_TAR_LIST) ||
	       (c->own_data && !strcmp(path, "lost+found"));
}

static bool is_side_file_of_database(const struct fsd_entry *e)
{
	char database[NAME_MAX + 1];
	struct stat st;
	size_t length;

	if (!wrep_is_side_file(e->name, &length))
		return false;
	snprintf(database, sizeof(database), "%.*s", (int)length, e->name);
	return !fstatat(e->dir_fd, database, &st, AT_SYMLINK_NOFOLLOW) && S_ISREG(st.st_mode);
}

static bool is_own_data(const struct fsd_carry *c, const struct stat *st)
{
	struct stat data;

	return c->own_data && !stat(c->own_data, &data) && data.st_dev == st->st_dev &&
	       data.st_ino == st->st_ino;
}

/* Opens the directory's copy. A mount or a data directory may lie beneath either of the two roots. Returns NULL, or why the
 * directory is left out. */
static const char *enter(struct fsd_carry *c, const struct fsd_entry *e)
{
	AUTO_CLOSE int fd = -1;
	struct stat to;

	if (e->st.st_dev != c->device)
		return "another file system is mounted there";
	if (is_own_data(c, &e->st))
		return "it is the data directory of this mount";
	fd = fsd_sink_directory(&c->place, &e->st);
	if (fd < 0 || fstat(fd, &to))
		return strerror(fd < 0 ? -fd : errno);
	if (to.st_dev == c->device)
		return "its copy would be written over its own source";
	if (c->own_data && to.st_dev != c->to_device)
		return "another file system is mounted in its place in the mount";
	if (!c->own_data && fsd_is_data_directory(fd))
		return "its copy would be written into a node's data directory";
	fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = fd, .name = "."}, e);
	assert(e->depth + 1 < sizeof(c->to_fds) / sizeof(c->to_fds[0]));
	c->to_fds[e->depth + 1] = TAKE_FD(fd);
	return NULL;
}

/* Outside of a mount, new directories and links are not durable before this. */
static void sync_directory(struct fsd_carry *c, int fd, const char *path)
{
	if (!c->own_data && fsync(fd) && errno != EINVAL)
		fsd_carry_left_out(c, path, "%s", strerror(errno));
}

static void leave(void *carry, const struct fsd_entry *e)
{
	struct fsd_carry *c = carry;
	AUTO_CLOSE const int fd = TAKE_FD(c->to_fds[e->depth + 1]);

	assert(fd >= 0); /* the walk enters exactly the directories that enter() has opened */
	sync_directory(c, fd, e->path);
}

static int carry_link(struct fsd_carry *c, struct fsd_entry *e)
{
	int rv = fsd_entry_open(e);

	if (rv == -ESTALE)
		return rv;
	if (!rv)
		rv = fsd_sink_store(&c->place, e);
	if (rv)
		fsd_carry_left_out(c, e->path, "the link cannot be made: %s", strerror(-rv));
	c->files += !rv;
	return 0;
}

static int carry_file(struct fsd_carry *c, struct fsd_entry *e)
{
	const unsigned left_out = c->left_out;

	if (!is_side_file_of_database(e)) {
		const int rv = c->file(c, e);

		assert(!rv || (rv == -ESTALE && c->left_out == left_out));
		if (rv)
			return rv;
		if (c->left_out == left_out)
			fsd_sink_xattrs(&c->place, e);
	}
	c->progress.passed += (uint64_t)e->st.st_size;
	fsd_progress_show(&c->progress, 0);
	return 0;
}

static int carry_entry(void *carry, struct fsd_entry *e)
{
	struct fsd_carry *c = carry;
	const char *why;

	if (is_skipped(c, e->path))
		return FSD_WALK_SKIP;
	c->place = (struct fsd_sink){.dir_fd = c->to_fds[e->depth], .progress = &c->progress};
	snprintf(c->place.name, sizeof(c->place.name), "%s", e->name);
	if (S_ISREG(e->st.st_mode))
		return carry_file(c, e);
	if (S_ISLNK(e->st.st_mode))
		return carry_link(c, e);
	why = S_ISDIR(e->st.st_mode) ? enter(c, e) : "it is a device, a socket or a pipe";
	if (why)
		fsd_carry_left_out(c, e->path, "%s", why);
	return why ? FSD_WALK_SKIP : 0;
}

static void fail(void *carry, const char *path, int error)
{
	struct fsd_carry *c = carry;

	if (!is_skipped(c, path))
		fsd_carry_left_out(c, path[0] ? path : c->from, "%s",
				   error == ESTALE ? "it is replaced faster than it can be copied"
				   : error == ENAMETOOLONG ? "a path in it is too long"
							   : strerror(error));
}

static int add_size(void *total, struct fsd_entry *e)
{
	*(uint64_t *)total += S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0;
	return 0;
}

/* The walk that copies reports the same failure. */
static void ignore(void *ctx, const char *path, int error)
{
}

int fsd_carry_all(struct fsd_carry *c, int from_fd, int to_fd)
{
	struct stat from, to;

	if (fstat(from_fd, &from) || fstat(to_fd, &to)) {
		fsd_complain("cannot read %s or %s: %s", c->from, c->to, strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (from.st_dev == to.st_dev) {
		fsd_complain("%s and %s are both in the mount: give a directory outside of it",
			     c->from, c->to);
		return FSD_EXIT_FAILED;
	}
	c->device = from.st_dev;
	c->to_device = to.st_dev;
	c->to_fds[0] = to_fd;
	fsd_progress_init(&c->progress, false);
	if (c->progress.shows)
		fsd_walk(&(struct fsd_walk){add_size, .fail = ignore, .ctx = &c->progress.total},
			 from_fd);
	fsd_walk(&(struct fsd_walk){carry_entry, leave, fail, .ctx = c}, from_fd);
	sync_directory(c, to_fd, c->from);
	fsd_progress_clear(&c->progress);
	printf("%s %u database%s and %u other file%s, %" PRIu64
	       " MiB; %u were there already, %u left out\n",
	       c->own_data ? "imported" : "exported", c->databases, c->databases == 1 ? "" : "s",
	       c->files, c->files == 1 ? "" : "s", c->bytes >> 20, c->present, c->left_out);
	return c->left_out || c->unsound || fflush(stdout) ? FSD_EXIT_FAILED : 0;
}
