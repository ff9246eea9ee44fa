/* See import_file.h. */
#include "backup/copy/import_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/copy/entries.h"
#include "backup/importable.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/client.h"
#include "copies.h"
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

enum likeness { SAME_BYTES, SAME_CONTENT, SAME_START };

/* Compares the file in the mount with the image, as closely as `likeness` says. 1: equal; 0: not; -errno. */
static int is_equal(const struct fsd_sink *place, struct wrep_image *image, enum likeness likeness)
{
	static char ours[PIECE_BYTES], theirs[PIECE_BYTES];
	AUTO_CLOSE const int fd =
		openat(place->dir_fd, place->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	uint64_t size = wrep_image_size(image);
	struct stat st;

	if (fd < 0 || fstat(fd, &st))
		return -errno;
	if (likeness == SAME_START && (uint64_t)st.st_size < size)
		size = (uint64_t)st.st_size;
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

static void check_copy(struct fsd_copy *c, const char *path, struct wrep_image *image)
{
	const int rv = is_equal(&c->place, image, SAME_BYTES);

	if (rv <= 0) {
		fsd_copy_leave_out(c, path, "the copy differs from its source: %s",
				   rv ? strerror(-rv) : FSD_WRITER_ADVICE);
		return;
	}
	c->bytes += wrep_image_size(image);
	if (wrep_image_is_cut(image)) {
		c->files++;
		fsd_complain("%s was copied unchanged, but it is damaged: its end is missing",
			     path);
	} else if (wrep_image_is_database(image)) {
		c->databases++;
		c->unsound += !fsd_sink_check_database(&c->place, path, "copied");
	} else {
		c->files++;
		fsd_copy_tell_if_local(c, path);
	}
}

/* Has an interrupted import left the file `there` in the mount? Then replacing it loses nothing. */
static bool is_unfinished(const struct fsd_copy *c, const char *path, struct wrep_image *image,
			  const struct stat *there)
{
	if (!S_ISREG(there->st_mode) || (uint64_t)there->st_size >= wrep_image_size(image))
		return false;
	return !there->st_size ||
	       ((c->part.is_for_setup || wrep_image_is_database(image)) &&
		fsd_client_is_regular(c->own_data, c->node, fsd_copy_in_mount(c, path)) > 0 &&
		is_equal(&c->place, image, SAME_START) > 0);
}

/* Gives the equal file `there` the owner, mode and time of its source. Setup writes in place, so an interruption can leave the
 * content without them. 0 or -errno. */
static int finish_in_place(struct fsd_copy *c, const struct fsd_entry *e, struct wrep_image *image,
			   const struct stat *there)
{
	struct stat st;
	int rv = wrep_image_stat(image, &st);

	if (!rv)
		rv = fsd_copy_narrow(c, e, &st);
	if (rv || !memcmp(&st.st_mtim, &there->st_mtim, sizeof(st.st_mtim))) /* the last step */
		return rv;
	AUTO_CLOSE const int fd =
		openat(c->place.dir_fd, c->place.name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

	return fd < 0 ? -errno : fsd_sink_metadata(fd, &st);
}

/* Leaves a database out if the mount has a copied side file that SQLite would play into it. Returns whether it did. */
static bool leave_out_beside_side_file(struct fsd_copy *c, const struct fsd_entry *e)
{
	static const char *const sides[] = {"-wal", "-journal"};
	char path[PATH_MAX + 16];
	struct stat st;

	for (int i = 0; i < 2; i++) {
		snprintf(path, sizeof(path), "%s%s", e->path, sides[i]);
		if (fstatat(c->place.dir_fd, basename(path), &st, AT_SYMLINK_NOFOLLOW) ||
		    !S_ISREG(st.st_mode) || !st.st_size ||
		    fsd_client_is_unreplicated(c->own_data, c->node, fsd_copy_in_mount(c, path)))
			continue;
		fsd_copy_leave_out(c, e->path,
				   "the mount has %s, which would damage it: move that away", path);
		return true;
	}
	return false;
}

static void import_image(struct fsd_copy *c, const struct fsd_entry *e, struct wrep_image *image)
{
	struct image_reader reader = {.image = image};
	struct fsd_entry opened = {.path = e->path, .read = read_image, .source = &reader};
	const bool is_refused = wrep_image_is_cut(image) && !c->part.is_for_setup;
	struct stat there;
	int rv = fstatat(c->place.dir_fd, e->name, &there, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
	const bool exists = !rv;

	if (rv == -EBADMSG) {
		fsd_copy_leave_out(
			c, e->path,
			"Bad message: the mount has a damaged file of that name; if 'dqlitefs status' "
			"says that no other node has a copy, remove it with 'rm -f'");
		return;
	}
	if (exists && !is_unfinished(c, e->path, image, &there)) {
		struct stat source = e->st;

		rv = is_equal(&c->place, image, SAME_CONTENT);
		const int failure =
			rv > 0 && c->part.is_for_setup ? finish_in_place(c, e, image, &there) : 0;

		if (rv > 0 && !c->part.is_for_setup)
			fsd_copy_narrow(c, e, &source);

		if (failure)
			fsd_copy_leave_out(c, e->path, FSD_NO_METADATA, strerror(-failure));
		else if (rv > 0 && !c->part.is_for_setup && (there.st_mode & ~source.st_mode & 044))
			fsd_copy_leave_out(
				c, e->path,
				"the mount has an equal file that more users can read: run 'chmod %o' "
				"on it, and import again",
				source.st_mode & ALLPERMS);
		else if (rv > 0)
			c->present++;
		else if (rv || c->part.is_for_setup)
			fsd_copy_leave_out(c, e->path,
					   "the mount has another file of that name%s%s",
					   rv ? ": " : "", rv ? strerror(-rv) : "");
		else
			fsd_copy_leave_out(
				c, e->path,
				"the mount has another file of that name: to import this one too, stop the "
				"programs that use the other, rename it, and import again");
		return;
	}
	if (wrep_image_is_database(image) && leave_out_beside_side_file(c, e))
		return;
	if (exists || rv == -ENOENT)
		rv = is_refused ? -EIO : wrep_image_stat(image, &opened.st);
	if (!rv)
		rv = fsd_copy_narrow(c, e, &opened.st);
	if (!rv)
		rv = fsd_copy_store_whole(c, &opened, exists, wrep_image_is_database(image));
	if (is_refused)
		fsd_copy_leave_out(
			c, e->path,
			"it is damaged, its end is missing: restore it from a backup, "
			"or try the .recover command of sqlite3; if it is encrypted, that of "
			"the cipher's own shell");
	else if (rv)
		fsd_copy_leave_out(c, e->path, "%s",
				   fsd_sink_why_not(rv, wrep_image_is_database(image)));
	else
		check_copy(c, e->path, image);
}

int fsd_copy_import_file(struct fsd_copy *c, struct fsd_entry *e)
{
	struct wrep_image *image;
	pid_t user;
	const int rv = wrep_image_open(&image, e->dir_fd, e->name, c->temp_fd, &user);

	if (!rv) {
		import_image(c, e, image);
		wrep_image_close(image);
	} else if (!fsd_name_leads_to(e->dir_fd, e->name, &e->st)) {
		return -ESTALE;
	} else {
		fsd_copy_leave_out(c, e->path, "%s", fsd_importable_why_unreadable(rv, user));
	}
	return 0;
}

int fsd_copy_import_hard_link(struct fsd_copy *c, struct fsd_entry *e, const struct fsd_sink *first)
{
	const int rv = fsd_hard_link_store(&c->place, first);

	if (!rv)
		fsd_copy_tell_if_local(c, e->path);
	return rv;
}
