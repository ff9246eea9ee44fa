/* See unchanged.h. One walk compares each entry of the mount with the original. A second one looks for deleted names. */
#include "setup/data/unchanged.h"

#include <fcntl.h>
#include <string.h>
#include <sys/xattr.h>
#include "backup/importable.h"
#include "backup/tree/walk.h"
#include "base/paths.h"
#include "copies.h"
#include "scope.h"
#include "setup/data/places.h"

#define HEADER_BYTES 100  /* of a database */
#define PIECE_BYTES 65536 /* the largest page, and the largest attribute */

struct comparison {
	const struct fsd_job *job;
	const char *directory;		 /* as the application knows it */
	bool is_in_mount;		 /* which of the two trees is walked */
	int other_fds[PATH_MAX / 2 + 1]; /* the other tree's open directories, by depth */
	size_t open_count;
};

static char ours[PIECE_BYTES], theirs[PIECE_BYTES];

/* ---- one file ----------------------------------------------------------------------------------- */

static bool has_same_bytes(int fd, int other_fd)
{
	for (off_t at = 0;;) {
		const ssize_t len = pread(fd, ours, sizeof(ours), at);

		if (len < 0 || pread(other_fd, theirs, sizeof(theirs), at) != len ||
		    memcmp(ours, theirs, (size_t)len) != 0)
			return false;
		if (!len)
			return true;
		at += len;
	}
}

/* Might a side file hold a part of this database? */
static bool has_journal(int dir_fd, const char *name)
{
	static const char *const suffixes[] = {"-wal", "-journal"};
	struct stat st;

	for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]); i++)
		if (fstatat(dir_fd, fsd_setup_text("%s%s", name, suffixes[i]), &st,
			    AT_SYMLINK_NOFOLLOW)
			    ? errno != ENOENT
			    : st.st_size > 0)
			return true;
	return false;
}

static bool has_same_pages(struct wrep_view *view, struct wrep_image *image)
{
	char problem[WREP_PROBLEM_SIZE];
	const void *page;
	size_t len;

	if (wrep_view_hold(view, problem) || wrep_view_begin(view, problem) ||
	    wrep_view_size(view) != wrep_image_size(image))
		return false;
	for (uint64_t at = 0; !wrep_view_next(view, &page, &len, problem); at += len)
		if (!len || wrep_image_read(image, theirs, len, at) ||
		    memcmp(page, theirs, len) != 0)
			return !len;
	return false;
}

/* Would SQLite read the same pages from both databases? The import has merged the side files, so the bytes may differ. */
static bool is_same_database(const struct comparison *c, const struct fsd_entry *e, int original_fd)
{
	AUTO_CLOSE const int temp_fd = open(fsd_job_data(c->job), FSD_OPEN_DIRECTORY);
	char path[FSD_NAME_PATH_SIZE], problem[WREP_PROBLEM_SIZE];
	struct wrep_image *image;
	struct wrep_view *view = NULL;
	bool is_same;
	pid_t user;

	if (wrep_image_open(&image, original_fd, e->name, temp_fd, &user))
		return false;
	is_same = !wrep_view_open(&view, fsd_name_path(e->dir_fd, e->name, path), problem) &&
		  has_same_pages(view, image);
	wrep_view_close(view);
	wrep_image_close(image);
	return is_same;
}

/* Has the file its original's content and time? Not a database's time: checkpoints change it, and each name gets a copy. */
static bool is_same_file(const struct comparison *c, const struct fsd_entry *e, int original_fd)
{
	struct stat st, original;
	AUTO_CLOSE const int fd = fsd_name_open_file(e->dir_fd, e->name, &st);
	AUTO_CLOSE const int other_fd = fsd_name_open_file(original_fd, e->name, &original);
	const ssize_t len = fd < 0 ? -1 : pread(fd, ours, HEADER_BYTES, 0);

	if (len < 0 || other_fd < 0)
		return false;
	if (!fsd_bytes_are_database(ours, len))
		return st.st_mtime == original.st_mtime && has_same_bytes(fd, other_fd);
	return has_journal(e->dir_fd, e->name) || has_journal(original_fd, e->name)
		       ? is_same_database(c, e, original_fd)
		       : has_same_bytes(fd, other_fd);
}

static bool is_same_link(const struct fsd_entry *e, int original_fd)
{
	const ssize_t len = readlinkat(e->dir_fd, e->name, ours, sizeof(ours));

	return len >= 0 && readlinkat(original_fd, e->name, theirs, sizeof(theirs)) == len &&
	       !memcmp(ours, theirs, (size_t)len);
}

/* Has `other` each user.* attribute of `path`, unless its file system has no attributes at all? */
static bool has_attributes_of(const char *path, const char *other)
{
	static char names[PIECE_BYTES];
	const ssize_t total = llistxattr(path, names, sizeof(names));

	if (total < 0)
		return errno == EOPNOTSUPP;
	for (const char *name = names; name < names + total; name += strlen(name) + 1) {
		ssize_t len, other_len;

		if (strncmp(name, "user.", strlen("user.")) != 0)
			continue;
		len = lgetxattr(path, name, ours, sizeof(ours));
		other_len = lgetxattr(other, name, theirs, sizeof(theirs));
		if (other_len < 0 && errno == EOPNOTSUPP)
			continue;
		if (len < 0 || other_len != len || memcmp(ours, theirs, (size_t)len) != 0)
			return false;
	}
	return true;
}

/* Have both the same mode, owner and attributes? The group's bits may be an access list's mask, which is not imported. */
static bool has_same_metadata(int dir_fd, int original_fd, const char *name)
{
	char path[FSD_NAME_PATH_SIZE], other[FSD_NAME_PATH_SIZE];
	struct stat st, original;
	mode_t ignored;

	if (fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) ||
	    fstatat(original_fd, name, &original, AT_SYMLINK_NOFOLLOW))
		return false;
	fsd_name_path(dir_fd, name, path);
	fsd_name_path(original_fd, name, other);
	ignored = lgetxattr(other, "system.posix_acl_access", NULL, 0) > 0 ? S_IRWXG : 0;
	return (st.st_mode | ignored) == (original.st_mode | ignored) &&
	       st.st_uid == original.st_uid && st.st_gid == original.st_gid &&
	       has_attributes_of(path, other) && has_attributes_of(other, path);
}

/* ---- the trees ---------------------------------------------------------------------------------- */

/* Is it an entry that neither the import nor the export copies? */
static bool is_skipped(const struct comparison *c, const struct fsd_entry *e)
{
	if (!e->depth && !strcmp(e->name, c->is_in_mount ? FSD_LAYOUT_HIDDEN : "lost+found"))
		return true;
	return S_ISSOCK(e->st.st_mode) ||
	       (S_ISREG(e->st.st_mode) && fsd_importable_is_side_file(e->dir_fd, e->name) > 0);
}

static bool is_left(const struct comparison *c, const struct fsd_entry *e)
{
	return S_ISDIR(e->st.st_mode) &&
	       fsd_plan_has(&c->job->plan, FSD_PLAN_LEAVE,
			    fsd_setup_text("%s/%s", c->directory, e->path));
}

static void close_from(struct comparison *c, size_t depth)
{
	while (c->open_count > depth)
		close(c->other_fds[--c->open_count]);
}

static int compare_entry(void *comparison, struct fsd_entry *e)
{
	struct comparison *c = comparison;
	const int other_fd = c->other_fds[e->depth];

	close_from(c, e->depth + 1);
	if (is_skipped(c, e))
		return FSD_WALK_SKIP;
	/* An original has a left folder only if that was left later. Its files there are old. */
	if (is_left(c, e))
		return c->is_in_mount ? FSD_WALK_SKIP : FSD_WALK_STOP;
	if (c->is_in_mount ? !has_same_metadata(e->dir_fd, other_fd, e->name) ||
				     (S_ISREG(e->st.st_mode) && !is_same_file(c, e, other_fd)) ||
				     (S_ISLNK(e->st.st_mode) && !is_same_link(e, other_fd))
			   : faccessat(other_fd, e->name, F_OK, AT_SYMLINK_NOFOLLOW))
		return FSD_WALK_STOP;
	if (!S_ISDIR(e->st.st_mode))
		return 0;
	c->other_fds[c->open_count] = openat(other_fd, e->name, FSD_OPEN_DIRECTORY);
	if (c->other_fds[c->open_count] < 0)
		return FSD_WALK_STOP;
	c->open_count++;
	return 0;
}

/* Ignores an entry that cannot be read. The walk's result tells of the failure, and the export then reports it. */
static void ignore(void *ctx, const char *path, int error)
{
}

static bool matches(struct comparison *c, int walked_fd, int other_fd)
{
	int rv;

	c->other_fds[0] = other_fd;
	c->open_count = 1;
	rv = fsd_walk(&(struct fsd_walk){compare_entry, .fail = ignore, .ctx = c}, walked_fd);
	close_from(c, 1);
	return !rv;
}

static bool is_like_original(const struct fsd_job *job, const char *directory)
{
	const char *original = fsd_places_aside(job, directory);
	const char *source =
		strcmp(directory, job->mountpoint)
			? fsd_setup_text("%s/%s", job->mountpoint, fsd_places_below(job, directory))
			: directory;
	AUTO_CLOSE const int fd = fsd_path_open(source, O_RDONLY | O_DIRECTORY);
	AUTO_CLOSE const int original_fd =
		original ? fsd_path_open(original, O_RDONLY | O_DIRECTORY) : -1;
	struct comparison c = {.job = job, .directory = directory, .is_in_mount = true};

	if (fd < 0 || original_fd < 0 || !has_same_metadata(fd, original_fd, ".") ||
	    !matches(&c, fd, original_fd))
		return false;
	c.is_in_mount = false;
	return matches(&c, original_fd, fd);
}

bool fsd_setup_is_unchanged(const struct fsd_job *job)
{
	const char *const *directory = fsd_places_replicated(job);

	while (*directory && is_like_original(job, *directory))
		directory++;
	return !*directory;
}
