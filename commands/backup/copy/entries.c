/* See entries.h. */
#include "backup/copy/entries.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/batch.h"
#include "backup/draft.h"
#include "backup/importable.h"
#include "backup/point_in_time.h"
#include "backup/tree/acl.h"
#include "backup/tree/destination.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/sink.h"
#include "backup/tree/tar.h"
#include "backup/tree/walk.h"
#include "base/bound_folder.h"
#include "base/identity.h"
#include "base/log.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/progress.h"
#include "copies.h"
#include "scope.h"

#define SHOWN 10 /* lines about local files, and about access control lists */

void fsd_copy_leave_out(struct fsd_copy *c, const char *path, const char *format, ...)
{
	char why[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(why, sizeof(why), format, args);
	va_end(args);
	fsd_complain("left out %s: %s", path, why);
	c->left_out++;
}

const char *fsd_copy_in_mount(const struct fsd_copy *c, const char *path)
{
	static char whole[2 * PATH_MAX];

	snprintf(whole, sizeof(whole), "%s%s%s", c->folder, c->part.below, path);
	return whole;
}

int fsd_copy_open_part(const struct fsd_copy *c, int root_fd)
{
	const char *path = fsd_copy_in_mount(c, ".") + strlen(c->folder);
	const int fd =
		root_fd < 0 ? -1 : fsd_sink_find(&(struct fsd_sink){0}, root_fd, path, false);

	if (fd < 0 && root_fd >= 0)
		fsd_complain("cannot open %s in the mount: %s", c->part.below, strerror(-fd));
	return fd;
}

bool fsd_copy_is_skipped(const struct fsd_copy *c, const struct fsd_entry *e)
{
	if (c->own_data)
		return fsd_importable_is_skipped(e, c->part.is_for_setup);
	return S_ISSOCK(e->st.st_mode) || S_ISFIFO(e->st.st_mode) ||
	       !strcmp(e->path, FSD_STATE_DIR) || !strcmp(e->path, FSD_TAR_LIST) ||
	       (c->part.is_for_setup && !strcmp(fsd_copy_in_mount(c, e->path), FSD_LAYOUT_HIDDEN));
}

/* A file with several names may have one at the top. */
static mode_t excess_of(const struct fsd_copy *c, const struct fsd_entry *e, const struct stat *st)
{
	if (!c->top.is_known || S_ISLNK(st->st_mode) ||
	    (strchr(e->path, '/') && (S_ISDIR(st->st_mode) || st->st_nlink < 2)))
		return 0;
	return st->st_mode & fsd_saved_top_excess(&c->top, c->to_fds[0], st->st_gid);
}

bool fsd_copy_keep_private(struct fsd_copy *c, const struct fsd_entry *e, struct stat *st)
{
	const mode_t excess = excess_of(c, e, st);

	st->st_mode &= ~excess;
	c->closed += excess != 0;
	if (excess && c->own_data && c->top.uid && st->st_uid != c->top.uid) {
		fsd_complain(
			"%s stays private, so user %u, who owns %s, may lose access to it: see "
			"to that with chown or chmod",
			e->path, c->top.uid, c->from);
		fsd_sink_note_loss();
	}
	return excess;
}

int fsd_copy_narrow(struct fsd_copy *c, const struct fsd_entry *e, struct stat *st)
{
	const int rv = c->own_data ? fsd_acl_narrow(e, st) : 0;

	/* Setup has warned already. */
	if (rv < 0 || !c->own_data || c->part.is_for_setup)
		return rv < 0 ? rv : 0;
	fsd_copy_keep_private(c, e, st);
	if (rv && fsd_acl_is_needed(e, NULL))
		fsd_sink_note_loss();
	if ((rv || fsd_acl_is_inherited(e)) && c->lists++ < SHOWN)
		fsd_complain(
			"%s loses its access control list, and gets the mode %03o: give its "
			"users access with chown or chmod, and remove the list with setfacl -b%s",
			e->path, st->st_mode & ACCESSPERMS,
			fsd_acl_is_inherited(e) ? "; the umask decides about its new files" : "");
	return 0;
}

void fsd_copy_tell_if_local(struct fsd_copy *c, const char *path)
{
	if (c->own_data &&
	    fsd_client_is_unreplicated(c->own_data, c->node, fsd_copy_in_mount(c, path)) &&
	    c->local_files++ < SHOWN)
		fsd_complain("%s was imported as a local file, on this node only: to replicate it, "
			     "use --files=replicate, copy it to another name and rename the copy",
			     path);
}

/* Warns of an encrypted database to which the mount probably cannot commit. It is copied like any other file, because it can
 * still be read, and may be any file of random bytes. */
static void tell_if_unfit(const struct fsd_copy *c, const struct fsd_entry *e)
{
	if (c->own_data && wrep_is_unfit_encrypted_at(e->dir_fd, e->name))
		fsd_complain("%s " FSD_UNFIT_ENCRYPTED ", so commits to its copy will probably "
			     "fail: if a program writes to it, remove the copy and its side files, "
			     "convert it as docs/recipes/encryption.md describes, and import again",
			     e->path);
}

int fsd_copy_is_side_file_of_database(const struct fsd_entry *e)
{
	return fsd_importable_is_side_file(e->dir_fd, e->name);
}

/* Is it a side file without its database, as after an interrupted move? SQLite would play it into the one at the
 * destination. */
static bool is_stray_side_file(const struct fsd_copy *c, const struct fsd_entry *e)
{
	return S_ISREG(e->st.st_mode) && fsd_importable_is_side_file(c->place.dir_fd, e->name) &&
	       !fsd_copy_is_side_file_of_database(e);
}

bool fsd_copy_is_own_data(const struct fsd_copy *c, const struct stat *st)
{
	struct stat data;

	return c->own_data && !stat(c->own_data, &data) && data.st_dev == st->st_dev &&
	       data.st_ino == st->st_ino;
}

/* Makes a directory that was there before, and that `to` describes, as private as its source. Returns 0; -EEXIST if that could lock
 * out an application; or -errno. */
static int close_as_source(const struct fsd_copy *c, int fd, const struct stat *to,
			   const struct stat *source)
{
	const struct fsd_saved_top top = {true, source->st_uid, source->st_gid, source->st_mode, 0};

	if (to->st_mode == source->st_mode || c->part.is_for_setup)
		return 0;
	if (!c->own_data)
		return fsd_sink_metadata(fd, source);
	const mode_t excess = fsd_saved_top_excess(&top, fd, to->st_gid);

	if (excess && to->st_uid != source->st_uid)
		return -EEXIST;
	return excess && fchmod(fd, to->st_mode & ALLPERMS & ~excess) ? -errno : 0;
}

/* Opens the directory's copy. A mount or a data directory may lie beneath either of the two roots. Returns NULL, or why the
 * directory is left out. */
static const char *enter(struct fsd_copy *c, const struct fsd_entry *e)
{
	AUTO_CLOSE int fd = -1;
	struct stat st = e->st, to;
	int rv;

	if (!c->copy && e->st.st_dev != c->device)
		return "another file system is mounted there";
	if (fsd_copy_is_own_data(c, &e->st))
		return "it is the data directory of this mount";
	rv = fsd_copy_narrow(c, e, &st);
	fd = rv ? rv : fsd_sink_directory(&c->place, &st);
	if (fd < 0 || fstat(fd, &to))
		return strerror(fd < 0 ? -fd : errno);
	if (to.st_dev == c->device)
		return "its copy would be written over its own source";
	if (c->own_data && to.st_dev != c->to_device)
		return "another file system is mounted in its place in the mount";
	if (!c->own_data && fsd_is_data_directory(fd))
		return "its copy would be written into a node's data directory";
	rv = close_as_source(c, fd, &to, &st);
	if (rv)
		return rv == -EEXIST
			       ? "it is private, and the mount has a directory of that name that "
				 "others may enter: give that the same owner, or close it"
			       : strerror(-rv);
	fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = fd, .name = ".", .overwrites = !c->own_data},
			e);
	assert(e->depth + 1 < sizeof(c->to_fds) / sizeof(c->to_fds[0]));
	c->to_fds[e->depth + 1] = TAKE_FD(fd);
	return NULL;
}

/* Syncs a copied directory. Outside of a mount, its new names are not durable before this. The top comes last. */
static void sync_directory(struct fsd_copy *c, int fd, const char *path)
{
	const bool is_top = fd == c->to_fds[0];
	struct stat st;

	if (c->own_data ||
	    (c->shares_syncs && !is_top && !fstat(fd, &st) && st.st_dev == c->to_device))
		return;
	if ((c->shares_syncs && is_top && syncfs(fd)) || (fsync(fd) && errno != EINVAL))
		fsd_copy_leave_out(c, path, "%s", strerror(errno));
}

static void leave(void *copy, const struct fsd_entry *e)
{
	struct fsd_copy *c = copy;
	AUTO_CLOSE int fd = -1;
	int rv;

	if (c->to_fds[e->depth + 1] < 0) {
		fsd_batch_add_time(c->batch, e->path, e->st.st_mtim);
		return;
	}
	fsd_batch_flush(c->batch);
	fd = TAKE_FD(c->to_fds[e->depth + 1]);
	/* An export updates an earlier copy. An import gives no directory of the mount to another owner. */
	rv = c->own_data
		     ? fsd_sink_time(&(struct fsd_sink){.dir_fd = fd, .name = "."}, e->st.st_mtim)
		     : fsd_sink_metadata(fd, &e->st);
	if (rv)
		fsd_copy_leave_out(c, e->path, FSD_NO_METADATA, strerror(-rv));
	sync_directory(c, fd, e->path);
}

static int store_with_time(const struct fsd_sink *to, struct fsd_entry *e, bool is_database)
{
	const int rv = fsd_sink_store(to, e);

	/* Each node has given a database the time of its commit. */
	return rv || !is_database ? rv : fsd_sink_time(to, e->st.st_mtim);
}

/* The draft is private, and the entry has its own name there, because the name decides whether it is local. */
int fsd_copy_store_whole(struct fsd_copy *c, struct fsd_entry *e, bool replaces, bool is_database)
{
	struct fsd_sink to = c->place;
	int rv;

	if (c->part.is_for_setup)
		return store_with_time(&to, e, is_database);
	rv = c->has_draft ? 0 : fsd_draft_begin(&c->draft, c->root_fd, c->draft_key, true);
	if (rv)
		return rv;
	c->has_draft = true;
	c->draft.file.progress = to.progress;
	memcpy(c->draft.file.name, to.name, sizeof(to.name));
	to.overwrites = replaces;
	rv = store_with_time(&c->draft.file, e, is_database);
	if (!rv && replaces && fsd_sink_may_be_open(c->own_data, fsd_copy_in_mount(c, e->path)))
		rv = -EBUSY;
	return fsd_draft_finish(&c->draft, &to, rv);
}

/* Replaces the symbolic link of an earlier export, by one rename. 0 or -errno. */
static int replace_link(const struct fsd_sink *to, struct fsd_entry *e)
{
	const struct fsd_draft draft = {.file = {to->dir_fd, FSD_EXPORT_DRAFT, .overwrites = true}};

	return fsd_draft_finish(&draft, to, fsd_sink_store(&draft.file, e));
}

static int copy_link(struct fsd_copy *c, struct fsd_entry *e)
{
	int rv = fsd_entry_open(e);
	struct stat there;

	if (rv == -ESTALE)
		return rv;
	c->place.overwrites = !c->own_data &&
			      !fstatat(c->place.dir_fd, e->name, &there, AT_SYMLINK_NOFOLLOW) &&
			      S_ISLNK(there.st_mode);
	c->place.finishes_links = c->part.is_for_setup;
	if (!rv && c->own_data && !fsd_copy_may_exist(c->place.dir_fd, e->name))
		rv = fsd_copy_store_whole(c, e, false, false);
	else if (!rv)
		rv = c->place.overwrites ? replace_link(&c->place, e)
					 : fsd_sink_store(&c->place, e);
	if (rv)
		fsd_copy_leave_out(c, e->path, "the link cannot be made: %s", strerror(-rv));
	else
		fsd_copy_tell_if_local(c, e->path);
	c->files += !rv;
	return 0;
}

static int copy_file(struct fsd_copy *c, struct fsd_entry *e)
{
	const unsigned left_out = c->left_out;
	const int is_side = fsd_copy_is_side_file_of_database(e);

	if (is_side < 0) {
		fsd_copy_leave_out(c, e->path,
				   "it may be the side file of a file that cannot be read: %s",
				   strerror(-is_side));
	} else if (!is_side) {
		const int rv = c->file(c, e);

		assert(!rv || ((rv == -ESTALE || rv == -EBADMSG) && c->left_out == left_out));
		if (rv)
			return rv;
		if (c->left_out == left_out)
			fsd_sink_xattrs(&c->place, e);
		/* That makes room. A database stays, because it tells what its side files are. */
		if (c->copy && e->st.st_nlink == 1 && !fsd_file_is_database(e->fd))
			unlinkat(e->dir_fd, e->name, 0);
	}
	c->progress.passed += (uint64_t)e->st.st_size;
	fsd_progress_show(&c->progress, 0);
	return 0;
}

/* Does an import copy a database here? Each of its names gets its own copy, because in a mount a database with several names
 * is read-only. An unreadable file counts as one, because its own copy reports the error. */
static bool is_imported_database(const struct fsd_copy *c, const struct fsd_entry *e)
{
	return c->own_data && S_ISREG(e->st.st_mode) && wrep_is_database_at(e->dir_fd, e->name);
}

/* Links the entry to the copy of an earlier name, or leaves it out. False: it needs a copy of its own. */
static bool copy_hard_link(struct fsd_copy *c, struct fsd_entry *e)
{
	const char *name = fsd_hard_links_first(c->firsts, &e->st);
	AUTO_CLOSE int dir_fd = -1;
	struct fsd_sink first;
	int rv;

	if (!name || !fsd_name_leads_to(c->from_fd, name, &e->st))
		return false;
	dir_fd = fsd_sink_find(&first, c->to_fds[0], name, false);
	rv = dir_fd < 0 ? dir_fd : c->hard_link(c, e, &first);
	if (rv == -EEXIST || fsd_hard_link_needs_copy(rv, e->path))
		return false;
	if (rv >= 0)
		*(rv ? &c->present : &c->files) += 1;
	else if (rv != -ECANCELED)
		fsd_copy_leave_out(c, e->path, "the hard link cannot be made: %s", strerror(-rv));
	c->progress.passed += S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0;
	return true;
}

/* Copies a regular file or a symbolic link, which may have other names. */
static int copy_name(struct fsd_copy *c, struct fsd_entry *e)
{
	const bool is_shared = e->st.st_nlink > 1 && !fsd_copy_is_side_file_of_database(e) &&
			       !is_imported_database(c, e);
	const unsigned left_out = c->left_out;
	int rv;

	if (is_shared && copy_hard_link(c, e))
		return 0;
	rv = S_ISREG(e->st.st_mode) ? copy_file(c, e) : copy_link(c, e);
	if (rv || !is_shared || c->left_out != left_out)
		return rv;
	return fsd_hard_links_note(&c->firsts, e->path, &e->st);
}

/* Sets c->place for the entry. Opens its directory unless that is `dir_fd`. Returns the descriptor, or a negative number if
 * the entry is left out. */
static int set_place(struct fsd_copy *c, const struct fsd_entry *e, int dir_fd)
{
	c->place = (struct fsd_sink){.dir_fd = dir_fd, .progress = &c->progress};
	snprintf(c->place.name, sizeof(c->place.name), "%s", e->name);
	if (fsd_leads_to(c->unmade, e->path))
		return -1;
	if (dir_fd < 0 && fsd_sink_find(&c->place, c->to_fds[0], e->path, false) < 0)
		fsd_copy_leave_out(c, e->path, "%s", fsd_sink_why_not(c->place.dir_fd, false));
	return c->place.dir_fd;
}

bool fsd_copy_may_exist(int dir_fd, const char *name)
{
	return !faccessat(dir_fd, name, F_OK, AT_SYMLINK_NOFOLLOW) ||
	       (errno != ENOENT && errno != ENAMETOOLONG);
}

/* Adds the entry to the import's batch. False: it has to be copied alone. */
static bool add_to_batch(struct fsd_copy *c, struct fsd_entry *e)
{
	const int to_fd = c->to_fds[e->depth];
	struct stat narrowed = e->st;

	if (!c->batch || fsd_entry_open(e) || !fsd_batch_takes(c->batch, e) ||
	    fsd_acl_narrow(e, &narrowed) || excess_of(c, e, &e->st))
		return false;
	if (S_ISDIR(e->st.st_mode))
		return (to_fd < 0 || !fsd_copy_may_exist(to_fd, e->name)) &&
		       !fsd_copy_is_own_data(c, &e->st) && !fsd_acl_is_inherited(e) &&
		       !fsd_batch_add(c->batch, e);
	/* A batch would fill holes. */
	return !fsd_holes_are_in(e->fd) && !is_imported_database(c, e) &&
	       !fsd_batch_add(c->batch, e);
}

static int copy_entry(void *copy, struct fsd_entry *e)
{
	struct fsd_copy *c = copy;
	const char *why;

	if (fsd_copy_is_skipped(c, e) || fsd_leads_to(c->unmade, e->path))
		return FSD_WALK_SKIP;
	why = c->own_data ? fsd_importable_obstacle(e, c->device, !c->part.below[0]) : NULL;
	if (why) {
		fsd_copy_leave_out(c, e->path, "%s", why);
		return FSD_WALK_SKIP;
	}
	tell_if_unfit(c, e);
	if (add_to_batch(c, e))
		return 0;
	fsd_batch_flush(c->batch); /* it may have the directory, or the database of a side file */
	if (set_place(c, e, c->to_fds[e->depth]) < 0)
		return FSD_WALK_SKIP;
	c->to_fds[e->depth] = c->place.dir_fd;
	if (is_stray_side_file(c, e)) {
		fsd_copy_leave_out(
			c, e->path,
			"its database is missing beside it, and it would damage the one in %s: "
			"move it away",
			c->to);
		return 0;
	}
	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode))
		return copy_name(c, e);
	why = S_ISDIR(e->st.st_mode) ? enter(c, e) : "it is a device";
	if (why)
		fsd_copy_leave_out(c, e->path, "%s", why);
	return why ? FSD_WALK_SKIP : 0;
}

static void fail(void *copy, const char *path, int error)
{
	struct fsd_copy *c = copy;

	if (!fsd_copy_is_skipped(c, &(struct fsd_entry){.path = path}))
		fsd_copy_leave_out(c, path[0] ? path : c->from, "%s",
				   error == ESTALE ? "it is replaced faster than it can be copied"
				   : error == ENAMETOOLONG ? "a path in it is too long"
							   : strerror(error));
}

/* Copies an entry of a batch through the mount. */
static void copy_unstored(struct fsd_copy *c, struct fsd_entry *e)
{
	const int open_fd = e->st.st_mode ? c->to_fds[e->depth] : -1;
	const int dir_fd = set_place(c, e, open_fd);
	AUTO_CLOSE const int own_fd = open_fd < 0 ? dir_fd : -1;
	AUTO_CLOSE int made_fd = -1;
	int rv;

	if (dir_fd < 0)
		return;
	if (S_ISREG(e->st.st_mode)) {
		if (copy_file(c, e) && !faccessat(e->dir_fd, e->name, F_OK, AT_SYMLINK_NOFOLLOW))
			fail(c, e->path, ESTALE);
	} else if (!S_ISDIR(e->st.st_mode)) {
		rv = fsd_sink_time(&c->place, e->st.st_mtim);
		if (rv)
			fsd_copy_leave_out(c, e->path, FSD_NO_METADATA, strerror(-rv));
	} else if ((made_fd = fsd_sink_directory(&c->place, &e->st)) < 0) {
		fsd_copy_leave_out(c, e->path, "%s", strerror(-made_fd));
		snprintf(c->unmade, sizeof(c->unmade), "%s", e->path);
	}
}

int fsd_copy_finish_batched(void *copy, struct fsd_entry *e, bool is_stored)
{
	struct fsd_copy *c = copy;

	e->name = basename(e->path);
	if (!is_stored)
		copy_unstored(c, e);
	if (!is_stored || !S_ISREG(e->st.st_mode))
		return 0;
	if (fsd_batch_matches(e, e->dir_fd, e->name) ||
	    !fsd_name_leads_to(e->dir_fd, e->name, &e->st)) {
		c->files++;
		c->bytes += (uint64_t)e->st.st_size;
	} else {
		fsd_copy_leave_out(c, e->path,
				   "the copy differs from its source: " FSD_WRITER_ADVICE);
	}
	c->progress.passed += (uint64_t)e->st.st_size;
	fsd_progress_show(&c->progress, 0);
	return 0;
}

static int add_size(void *total, struct fsd_entry *e)
{
	*(uint64_t *)total += S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0;
	return 0;
}

void fsd_copy_ignore_failure(void *ctx, const char *path, int error)
{
}

int fsd_copy_check_roots(struct fsd_copy *c, int from_fd, int to_fd)
{
	struct stat from, to;

	if (fstat(from_fd, &from) || fstat(to_fd, &to)) {
		fsd_complain("cannot read %s or %s: %s", c->from, c->to, strerror(errno));
		return -EIO;
	}
	if (from.st_dev == to.st_dev) {
		fsd_complain("%s and %s are both in the mount: give a directory outside of it",
			     c->from, c->to);
		return -EINVAL;
	}
	c->device = from.st_dev;
	c->to_device = to.st_dev;
	return 0;
}

int fsd_copy_all(struct fsd_copy *c, int from_fd, int to_fd)
{
	c->from_fd = from_fd;
	memset(c->to_fds, -1, sizeof(c->to_fds));
	c->to_fds[0] = to_fd;
	fsd_progress_init(&c->progress, c->part.is_for_setup);
	if (c->part.is_for_setup)
		fsd_progress_defer(&c->progress, c->own_data ? "importing" : "exporting");
	if (c->progress.shows)
		fsd_walk(&(struct fsd_walk){add_size, .fail = fsd_copy_ignore_failure,
					    .ctx = &c->progress.total},
			 from_fd);
	fsd_walk(&(struct fsd_walk){copy_entry, leave, fail, .ctx = c, .damaged = c->damaged},
		 from_fd);
	fsd_batch_flush(c->batch);
	json_decref(c->firsts);
	sync_directory(c, to_fd, c->from);
	fsd_progress_clear(&c->progress);
	if (c->local_files > SHOWN)
		fsd_complain("%u more files were imported as local files", c->local_files - SHOWN);
	if (c->closed)
		fsd_complain(
			"%s is private, and %s is not, so %u of the copies got a narrower mode",
			c->from, c->to, c->closed);
	if (c->lists > SHOWN)
		fsd_complain("%u more files have lost an access control list", c->lists - SHOWN);
	printf("%s %u database%s and %u other file%s, %" PRIu64
	       " MiB; %u were there already, %u left out\n",
	       c->own_data ? "imported" : "exported", c->databases, c->databases == 1 ? "" : "s",
	       c->files, c->files == 1 ? "" : "s", c->bytes >> 20, c->present, c->left_out);
	return fflush(stdout) || c->left_out ||
			       ((c->unsound || fsd_sink_has_lost()) && !c->part.is_for_setup)
		       ? FSD_EXIT_FAILED
		       : 0;
}

int fsd_copy_is_any_name(void *unused, const char *name)
{
	return 1;
}
