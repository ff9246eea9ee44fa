/* dqlitefs import DIR MOUNTPOINT: copies the databases and the other files of a directory into a mount.
 *
 * Each database is one transaction, so an interrupted import leaves an empty file at most. The copy is read back and compared,
 * and SQLite checks it. DIR is not changed. copies.h describes how a database with a -wal or a -journal is read.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "cli/carry.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/staging.h"
#include "copies.h"
#include "mount/beneath.h"
#include "node/paths.h"
#include "scope.h"

#define PIECE_BYTES (1u << 20)

/* The source of an entry that is read as SQLite would read it. */
struct image_reader {
	struct wrep_image *image;
	uint64_t off;
};

static ssize_t read_image(struct fsd_entry *e, const void **bytes)
{
	static char piece[PIECE_BYTES];
	struct image_reader *reader = e->source;
	const uint64_t left = wrep_image_size(reader->image) - reader->off;
	const size_t len = left < PIECE_BYTES ? left : PIECE_BYTES;
	const int rv = len ? wrep_image_read(reader->image, piece, len, reader->off) : 0;

	*bytes = piece;
	reader->off += len;
	return rv ? rv : (ssize_t)len;
}

/* Clears the change counters of a database's header, which differ in each copy that SQLite makes. */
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
static int is_equal(const struct fsd_sink *place, struct wrep_image *image, enum likeness likeness)
{
	static char ours[PIECE_BYTES], theirs[PIECE_BYTES];
	AUTO_CLOSE const int fd =
		openat(place->dir_fd, place->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	const uint64_t size = wrep_image_size(image);
	struct stat st;

	if (fd < 0 || fstat(fd, &st))
		return -errno;
	if (!S_ISREG(st.st_mode) || (uint64_t)st.st_size != size)
		return 0;
	for (uint64_t off = 0; off < size; off += PIECE_BYTES) {
		const size_t len = size - off < PIECE_BYTES ? size - off : PIECE_BYTES;
		const int rv = wrep_image_read(image, ours, len, off);

		if (rv || pread(fd, theirs, len, (off_t)off) != (ssize_t)len)
			return rv;
		if (!off && likeness == SAME_CONTENT && wrep_image_is_database(image)) {
			forget_counts(ours);
			forget_counts(theirs);
		}
		if (memcmp(ours, theirs, len) != 0)
			return 0;
	}
	return 1;
}

static void check_copy(struct fsd_carry *c, const char *path, struct wrep_image *image)
{
	const int rv = is_equal(&c->place, image, SAME_BYTES);

	if (rv <= 0) {
		fsd_carry_left_out(c, path, "the copy differs from its source: %s",
				   rv ? strerror(-rv) : "check whether a program is writing to it");
		return;
	}
	c->bytes += wrep_image_size(image);
	if (wrep_image_is_database(image)) {
		c->databases++;
		c->unsound += !fsd_sink_check_database(&c->place, path, "copied");
	} else {
		c->files++;
	}
}

static void import_image(struct fsd_carry *c, const struct fsd_entry *e, struct wrep_image *image)
{
	struct image_reader reader = {.image = image};
	struct stat there;
	int rv;

	if (!fstatat(c->place.dir_fd, e->name, &there, AT_SYMLINK_NOFOLLOW) &&
	    (there.st_size || !wrep_image_size(image))) {
		rv = is_equal(&c->place, image, SAME_CONTENT);
		if (rv > 0)
			c->present++;
		else
			fsd_carry_left_out(c, e->path,
					   "the mount has another file of that name%s%s",
					   rv ? ": " : "", rv ? strerror(-rv) : "");
		return;
	}
	rv = fsd_sink_store(&c->place, &(struct fsd_entry){.st = e->st,
							   .read = read_image,
							   .source = &reader});
	if (rv == -EIO && wrep_image_is_cut(image))
		fsd_carry_left_out(c, e->path,
				   "it is damaged, its end is missing: restore it from a backup, "
				   "or try the .recover command of sqlite3");
	else if (rv)
		fsd_carry_left_out(c, e->path, "%s",
				   fsd_sink_why_not(rv, wrep_image_is_database(image)));
	else
		check_copy(c, e->path, image);
}

static int import_file(struct fsd_carry *c, struct fsd_entry *e)
{
	const char *path = e->path;
	struct wrep_image *image;
	pid_t user;
	const int rv = wrep_image_open(&image, e->dir_fd, e->name, c->temp_fd, &user);

	if (!rv) {
		import_image(c, e, image);
		wrep_image_close(image);
	} else if (rv == -EBUSY && user) {
		fsd_carry_left_out(c, path,
				   "process %d has it open: stop that program, and import "
				   "again",
				   user);
	} else if (rv == -EBUSY) {
		fsd_carry_left_out(c, path,
				   "a program has it open: stop that program, and import "
				   "again");
	} else if (rv == -EXDEV || rv == -EBADMSG) {
		fsd_carry_left_out(c, path,
				   "its -journal or -wal %s: open it with sqlite3 once, and import "
				   "again",
				   rv == -EXDEV ? "is part of a transaction over several databases"
						: "belongs to another database");
	} else if (!fsd_name_leads_to(e->dir_fd, e->name, &e->st)) {
		return -ESTALE;
	} else {
		fsd_carry_left_out(c, path, "%s", strerror(-rv));
	}
	return 0;
}

/* For the mount point itself, this opens the directory that the mount hides. */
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
	const char *temp = fsd_temporary_directory();
	AUTO_CLOSE const int from_fd = open_source(dir, mount->mountpoint);
	AUTO_CLOSE const int to_fd = fsd_mount_root_open(mount);
	AUTO_CLOSE const int temp_fd = open(temp, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct fsd_carry c = {.from = dir,
			      .to = mount->mountpoint,
			      .own_data = mount->source,
			      .temp_fd = temp_fd,
			      .file = import_file};

	if (temp_fd < 0)
		fsd_complain("cannot open %s for temporary files: %s: set TMPDIR", temp,
			     strerror(errno));
	else if (from_fd >= 0 && fsd_directory_is_within(from_fd, mount->source))
		fsd_complain(
			"%s is in the data directory of this mount, so each file would be "
			"written over itself: import it into a node with another data directory",
			dir);
	else if (from_fd >= 0 && to_fd >= 0)
		return fsd_carry_all(&c, from_fd, to_fd);
	return FSD_EXIT_FAILED;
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
