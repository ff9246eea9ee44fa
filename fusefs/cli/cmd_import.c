/* dqlitefs import DIR MOUNTPOINT: take the databases of a directory into the mount, and what else that keeps.
 *
 * Each is written as `cp` would write it, so it is one transaction, which everybody has when it is closed, or nobody:
 * what an import that was interrupted leaves is an empty file at most. Then it is read back and compared, and SQLite checks
 * it. DIR is not changed. (walrepl/include/copies.h tells how a database that was left with a -wal or -journal is read.)
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "cli/carry.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/put.h"
#include "cli/staging.h"
#include "cli/walk.h"
#include "copies.h"
#include "mount/beneath.h"
#include "node/paths.h"

#define PIECE (1u << 20)

struct import {
	int temp_fd;
	char *a, *b; /* PIECE bytes each */
};

/* ---- one file ---------------------------------------------------------------------------------- */

/* Where a database's header counts how often it, and its schema, were changed, which each copy by SQLite does anew. */
static void forget_counts(char *head)
{
	static const struct {
		size_t at, len;
	} counts[] = {{24, 4}, {40, 4}, {92, 8}};

	for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++)
		memset(head + counts[i].at, 0, counts[i].len);
}

enum likeness { SAME_BYTES, SAME_CONTENT };

/* 1: the file in the mount is what the image holds; 0: it is not; -errno. */
static int is_equal(struct fsd_carry *c, const char *path, struct wrep_image *image,
		    enum likeness likeness)
{
	const struct import *im = c->ctx;
	const uint64_t size = wrep_image_size(image);
	int fd = openat(c->to_fd, fsd_carry_name(path), O_RDONLY | O_CLOEXEC | O_NOFOLLOW), rv = 0;
	struct stat st;
	size_t len;

	if (fd < 0)
		return -errno;
	if (fstat(fd, &st))
		rv = -errno;
	else if (S_ISREG(st.st_mode) && (uint64_t)st.st_size == size)
		rv = 1;
	for (uint64_t off = 0; off < size && rv == 1; off += len) {
		len = size - off < PIECE ? size - off : PIECE;
		rv = wrep_image_read(image, im->a, len, off);
		if (rv)
			break;
		rv = pread(fd, im->b, len, (off_t)off) == (ssize_t)len;
		if (rv && !off && likeness == SAME_CONTENT && wrep_image_is_database(image)) {
			forget_counts(im->a);
			forget_counts(im->b);
		}
		rv = rv && !memcmp(im->a, im->b, len);
	}
	close(fd);
	return rv;
}

static int copy(struct fsd_carry *c, const char *path, const struct stat *st,
		struct wrep_image *image)
{
	const struct import *im = c->ctx;
	const uint64_t size = wrep_image_size(image);
	struct fsd_put put;
	int rv = fsd_put_begin(&put, c->to_fd, fsd_carry_name(path), st->st_mode);
	size_t len;

	if (rv)
		return rv;
	for (uint64_t off = 0; off < size && !rv; off += len) {
		len = size - off < PIECE ? size - off : PIECE;
		rv = wrep_image_read(image, im->a, len, off);
		if (!rv)
			rv = fsd_put_write(&put, im->a, len);
		fsd_progress_show(&c->progress, off);
	}
	return fsd_put_end(&put, st, rv);
}

/* It was copied: is it sound? */
static void verify(struct fsd_carry *c, const char *path, struct wrep_image *image)
{
	char full[NAME_MAX + 32], problem[WREP_PROBLEM_SIZE];
	int rv = is_equal(c, path, image, SAME_BYTES);

	if (rv <= 0) {
		fsd_carry_left_out(c, path, "the copy differs from its source: %s",
				   rv ? strerror(-rv) : "check whether a program is writing to it");
		return;
	}
	c->bytes += wrep_image_size(image);
	if (!wrep_image_is_database(image)) {
		c->files++;
		return;
	}
	c->databases++;
	snprintf(full, sizeof(full), "/proc/self/fd/%d/%s", c->to_fd, fsd_carry_name(path));
	if (!wrep_check_database(full, problem))
		return;
	c->unsound++;
	fsd_complain("%s was copied unchanged, but SQLite reports a problem: %s", path, problem);
}

static void import_image(struct fsd_carry *c, const char *path, const struct stat *st,
			 struct wrep_image *image)
{
	struct stat there;
	int rv;

	if (!fstatat(c->to_fd, fsd_carry_name(path), &there, AT_SYMLINK_NOFOLLOW) &&
	    (there.st_size || !wrep_image_size(image))) {
		rv = is_equal(c, path, image, SAME_CONTENT);
		if (rv > 0)
			c->present++;
		else
			fsd_carry_left_out(c, path, "the mount has another file of that name%s%s",
					   rv ? ": " : "", rv ? strerror(-rv) : "");
		return;
	}
	rv = copy(c, path, st, image);
	if (rv == -EIO && wrep_image_is_cut(image))
		fsd_carry_left_out(c, path,
				   "it is damaged, its end is missing: restore it from a backup, "
				   "or try the .recover command of sqlite3");
	else if (rv)
		fsd_carry_left_out(c, path, "%s",
				   fsd_put_why_not(rv, wrep_image_is_database(image)));
	else
		verify(c, path, image);
}

static int import_file(struct fsd_carry *c, const char *path, const struct stat *st)
{
	const struct import *im = c->ctx;
	struct wrep_image *image;
	pid_t user;
	int rv = wrep_image_open(&image, c->from_fd, fsd_carry_name(path), im->temp_fd, &user);

	if (!rv) {
		import_image(c, path, st, image);
		wrep_image_close(image);
	} else if (rv == -EBUSY && user) {
		fsd_carry_left_out(c, path, "process %d has it open: stop that program, and import "
					    "again",
				   user);
	} else if (rv == -EBUSY) {
		fsd_carry_left_out(c, path, "a program has it open: stop that program, and import "
					    "again");
	} else if (rv == -EXDEV || rv == -EBADMSG) {
		fsd_carry_left_out(c, path,
				   "its -journal or -wal %s: open it with sqlite3 once, and import "
				   "again",
				   rv == -EXDEV ? "is part of a transaction over several databases"
						: "belongs to another database");
	} else if (!fsd_name_leads_to(c->from_fd, fsd_carry_name(path), st)) {
		return -ESTALE;
	} else {
		fsd_carry_left_out(c, path, "%s", strerror(-rv));
	}
	return 0;
}

/* ---- the command ------------------------------------------------------------------------------- */

/* Of the mount point itself: what the mount hides. */
static int open_source(const char *dir, const char *mountpoint)
{
	char path[PATH_MAX];
	int fd;

	if (!fsd_path_resolve(dir, path) && !strcmp(path, mountpoint)) {
		fd = fsd_beneath_open(mountpoint);
		if (fd == -ENOTUNIQ)
			fsd_complain("several file systems are mounted at %s: unmount, move the "
				     "files away, mount again and import them from there",
				     mountpoint);
	} else {
		fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		fd = fd < 0 ? -errno : fd;
	}
	if (fd < 0 && fd != -ENOTUNIQ)
		fsd_complain("cannot read the directory %s: %s", dir, strerror(-fd));
	return fd;
}

static int import_all(const char *dir, const struct fsd_mountinfo *mount)
{
	const char *temp = fsd_temporary_directory(), *mountpoint = mount->mountpoint;
	struct import im = {.a = malloc(PIECE), .b = malloc(PIECE)};
	struct fsd_carry c = {.from = dir, .to = mountpoint, .file = import_file, .ctx = &im};
	int rv = FSD_EXIT_FAILED;

	c.from_fd = open_source(dir, mountpoint);
	c.to_fd = fsd_mount_root_open(mount);
	c.own_data = mount->source;
	im.temp_fd = open(temp, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (im.temp_fd < 0)
		fsd_complain("cannot open %s for temporary files: %s: set TMPDIR", temp,
			     strerror(errno));
	else if (c.from_fd >= 0 && fsd_directory_is_within(c.from_fd, mount->source))
		fsd_complain(
			"%s is in the data directory of this mount, so each file would be "
			"written over itself: import it into a node with another data directory",
			dir);
	else if (im.a && im.b && c.from_fd >= 0 && c.to_fd >= 0)
		rv = fsd_carry_all(&c, "imported");
	if (c.from_fd >= 0)
		close(c.from_fd);
	if (c.to_fd >= 0)
		close(c.to_fd);
	if (im.temp_fd >= 0)
		close(im.temp_fd);
	free(im.a);
	free(im.b);
	return rv;
}

int fsd_cmd_import(int argc, char **argv)
{
	const char *arguments[2];
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	if (fsd_next_option(argc, argv) != -1 ||
	    !fsd_two_arguments(argc, argv, "DIR and a MOUNTPOINT", arguments))
		return FSD_EXIT_USAGE;
	if (fsd_client_find(arguments[1], path, &mount) || fsd_client_wants_lead(&mount, "import"))
		return FSD_EXIT_FAILED;
	return import_all(arguments[0], &mount);
}
