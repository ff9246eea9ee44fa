/* `import` and `export` copy a tree into a mount, or out of it.
 *
 * Both commands share one walk, and differ in how they copy a regular file. A database's side files are not copied, because
 * reading the database includes their content. Either command can be repeated after an interruption.
 */
#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "backup/batch.h"
#include "backup/demand.h"
#include "backup/draft.h"
#include "backup/importable.h"
#include "backup/point_in_time.h"
#include "backup/staleness.h"
#include "backup/tree/acl.h"
#include "backup/tree/destination.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/name_digest.h"
#include "backup/tree/output.h"
#include "backup/tree/room.h"
#include "backup/tree/sink.h"
#include "backup/tree/staging.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "client/layout.h"
#include "client/safe_path.h"
#include "copies.h"
#include "durable.h"
#include "mount/beneath.h"
#include "node/identity.h"
#include "node/log.h"
#include "node/paths.h"
#include "scope.h"
#include "whole.h"

#define SHOWN 10		      /* lines about local files, and about access control lists */
#define BATCHED_HOLE_BYTES (64 << 10) /* a batch fills holes, so it takes only smaller ones */
#define DRAFT ".dqlitefs-export"      /* the one copy of an export that is not complete yet */
#define NO_METADATA "its owner, mode or time cannot be set: %s"
#define WRITER_ADVICE "check whether a program is writing to it"

struct copy {
	const char *from, *to; /* in messages */
	const char *
		own_data; /* of an import: the mount's data directory, which is not read; else NULL */
	int temp_fd;	  /* of an import: a directory for temporary files */
	const char *data; /* of an export: the mount's data directory */
	char node[FSD_SHOWN_SIZE];
	/* Copies one regular file to `place`, or leaves it out. Returns 0, or -ESTALE without a line if its name has changed. */
	int (*file)(struct copy *c, struct fsd_entry *e);
	/* Links `place` to the copy `first`. Returns as fsd_hard_link_store(); -ECANCELED if it has left the entry out. */
	int (*hard_link)(struct copy *c, struct fsd_entry *e, const struct fsd_sink *first);
	struct fsd_sink place;
	json_t *firsts; /* hard_links.h */
	struct fsd_batch
		*batch; /* of an import; it is flushed before one of `to_fds` opens or closes */
	char unmade
		[PATH_MAX]; /* the last directory of a batch that was left out, with its content */
	int from_fd;
	int root_fd;		/* of an import: the top of the mount */
	struct fsd_draft draft; /* of an import, once a file has needed it */
	bool has_draft;
	char draft_key[PATH_MAX]; /* `from`, however it was spelled */
	struct fsd_demand demand;
	int data_fd;	    /* the data directory, while that demand is added up */
	const char *folder; /* of struct fsd_mountinfo; `part` lies below it */
	struct fsd_part part;

	dev_t device, to_device;
	int to_fds[PATH_MAX / 2 +
		   1]; /* the destination's directories, by depth; -1: left to the batch */
	struct fsd_progress progress;

	unsigned databases, files, present, left_out, local_files, lists;
	unsigned unsound; /* of the databases */
	uint64_t bytes;	  /* copied */
};

/* ---- the walk ----------------------------------------------------------------------------------- */

/* Names what is not copied, and why. */
static __attribute__((format(printf, 3, 4))) void leave_out(struct copy *c, const char *path,
							    const char *format, ...)
{
	char why[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(why, sizeof(why), format, args);
	va_end(args);
	fsd_complain("left out %s: %s", path, why);
	c->left_out++;
}

/* The daemon's name for the `path` of an entry. It lasts until the next call. */
static const char *in_mount(const struct copy *c, const char *path)
{
	static char whole[2 * PATH_MAX];

	snprintf(whole, sizeof(whole), "%s%s%s", c->folder, c->part.below, path);
	return whole;
}

/* Opens the directory of the mount that is copied. Returns a descriptor, or a negative number after an error message. */
static int open_part(const struct copy *c, int root_fd)
{
	const char *path = in_mount(c, ".") + strlen(c->folder);
	const int fd = root_fd < 0 ? -1 : openat(root_fd, path, FSD_OPEN_DIRECTORY);

	if (fd < 0 && root_fd >= 0)
		fsd_complain("cannot open %s in the mount: %s", c->part.below, strerror(errno));
	return fd;
}

/* Does the copy skip this entry? An export skips what a backup does: sockets and pipes hold nothing, and exist on one node
 * only. */
static bool is_skipped(const struct copy *c, const struct fsd_entry *e)
{
	if (c->own_data)
		return fsd_importable_is_skipped(e, c->part.is_for_setup);
	return S_ISSOCK(e->st.st_mode) || S_ISFIFO(e->st.st_mode) ||
	       !strcmp(e->path, FSD_STATE_DIR) || !strcmp(e->path, FSD_TAR_LIST) ||
	       (c->part.is_for_setup && !strcmp(in_mount(c, e->path), FSD_LAYOUT_HIDDEN));
}

/* Narrows `st`, which describes the entry, for an imported copy: see acl.h. 0 or -errno. */
static int drop_acl(struct copy *c, const struct fsd_entry *e, struct stat *st)
{
	const int rv = c->own_data ? fsd_acl_narrow(e, st) : 0;

	/* Setup has warned already. */
	if (rv < 0 || !c->own_data || c->part.is_for_setup)
		return rv < 0 ? rv : 0;
	if ((rv || fsd_acl_is_inherited(e)) && c->lists++ < SHOWN)
		fsd_complain("%s loses its access control list, and gets the mode %03o: give its "
			     "users access with chown or chmod%s",
			     e->path, st->st_mode & ACCESSPERMS,
			     fsd_acl_is_inherited(e) ? "; the umask decides about its new files"
						     : "");
	return 0;
}

/* Prints a line if an imported file has become local. A directory does not tell whether its app.pid is meant for all nodes. */
static void tell_if_local(struct copy *c, const char *path)
{
	if (c->own_data && fsd_client_is_unreplicated(c->own_data, c->node, in_mount(c, path)) &&
	    c->local_files++ < SHOWN)
		fsd_complain("%s was imported as a local file, on this node only: to replicate it, "
			     "use --files=replicate, copy it to another name and rename the copy",
			     path);
}

/* Warns of an encrypted database to which the mount probably cannot commit. It is copied like any other file, because it can
 * still be read, and may be any file of random bytes. */
static void tell_if_unfit(const struct copy *c, const struct fsd_entry *e)
{
	if (c->own_data && wrep_is_unfit_encrypted_at(e->dir_fd, e->name))
		fsd_complain("%s " FSD_UNFIT_ENCRYPTED ", so commits to its copy will probably "
			     "fail: if a program writes to it, remove the copy and its side files, "
			     "convert it as docs/encryption.md describes, and import again",
			     e->path);
}

/* 1, 0 or -errno. */
static int is_side_file_of_database(const struct fsd_entry *e)
{
	return fsd_importable_is_side_file(e->dir_fd, e->name);
}

/* Is it a side file without its database, as after an interrupted move? SQLite would play it into the one at the
 * destination. */
static bool is_stray_side_file(const struct copy *c, const struct fsd_entry *e)
{
	return S_ISREG(e->st.st_mode) && fsd_importable_is_side_file(c->place.dir_fd, e->name) &&
	       !is_side_file_of_database(e);
}

static bool is_own_data(const struct copy *c, const struct stat *st)
{
	struct stat data;

	return c->own_data && !stat(c->own_data, &data) && data.st_dev == st->st_dev &&
	       data.st_ino == st->st_ino;
}

/* Opens the directory's copy. A mount or a data directory may lie beneath either of the two roots. Returns NULL, or why the
 * directory is left out. */
static const char *enter(struct copy *c, const struct fsd_entry *e)
{
	AUTO_CLOSE int fd = -1;
	struct stat st = e->st, to;
	int rv;

	if (e->st.st_dev != c->device)
		return "another file system is mounted there";
	if (is_own_data(c, &e->st))
		return "it is the data directory of this mount";
	rv = drop_acl(c, e, &st);
	fd = rv ? rv : fsd_sink_directory(&c->place, &st);
	if (fd < 0 || fstat(fd, &to))
		return strerror(fd < 0 ? -fd : errno);
	if (to.st_dev == c->device)
		return "its copy would be written over its own source";
	if (c->own_data && to.st_dev != c->to_device)
		return "another file system is mounted in its place in the mount";
	if (!c->own_data && fsd_is_data_directory(fd))
		return "its copy would be written into a node's data directory";
	fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = fd, .name = ".", .overwrites = !c->own_data},
			e);
	assert(e->depth + 1 < sizeof(c->to_fds) / sizeof(c->to_fds[0]));
	c->to_fds[e->depth + 1] = TAKE_FD(fd);
	return NULL;
}

/* Syncs a copied directory. Outside of a mount, new directories and links are not durable before this. */
static void sync_directory(struct copy *c, int fd, const char *path)
{
	if (!c->own_data && fsync(fd) && errno != EINVAL)
		leave_out(c, path, "%s", strerror(errno));
}

static void leave(void *copy, const struct fsd_entry *e)
{
	struct copy *c = copy;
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
		leave_out(c, e->path, NO_METADATA, strerror(-rv));
	sync_directory(c, fd, e->path);
}

/* Replaces the symbolic link of an earlier export, by one rename. 0 or -errno. */
static int replace_link(const struct fsd_sink *to, struct fsd_entry *e)
{
	const struct fsd_draft draft = {.file = {to->dir_fd, DRAFT, .overwrites = true}};

	return fsd_draft_finish(&draft, to, fsd_sink_store(&draft.file, e));
}

static int copy_link(struct copy *c, struct fsd_entry *e)
{
	int rv = fsd_entry_open(e);
	struct stat there;

	if (rv == -ESTALE)
		return rv;
	c->place.overwrites = !c->own_data &&
			      !fstatat(c->place.dir_fd, e->name, &there, AT_SYMLINK_NOFOLLOW) &&
			      S_ISLNK(there.st_mode);
	if (!rv)
		rv = c->place.overwrites ? replace_link(&c->place, e)
					 : fsd_sink_store(&c->place, e);
	if (rv)
		leave_out(c, e->path, "the link cannot be made: %s", strerror(-rv));
	else
		tell_if_local(c, e->path);
	c->files += !rv;
	return 0;
}

static int copy_file(struct copy *c, struct fsd_entry *e)
{
	const unsigned left_out = c->left_out;
	const int is_side = is_side_file_of_database(e);

	if (is_side < 0) {
		leave_out(c, e->path, "it may be the side file of a file that cannot be read: %s",
			  strerror(-is_side));
	} else if (!is_side) {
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

/* Does an import copy a database here? Each of its names gets its own copy, because in a mount a database with several names
 * is read-only. An unreadable file counts as one, because its own copy reports the error. */
static bool is_imported_database(const struct copy *c, const struct fsd_entry *e)
{
	return c->own_data && S_ISREG(e->st.st_mode) && wrep_is_database_at(e->dir_fd, e->name);
}

/* Links the entry to the copy of an earlier name, or leaves it out. False: it needs a copy of its own. */
static bool copy_hard_link(struct copy *c, struct fsd_entry *e)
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
		leave_out(c, e->path, "the hard link cannot be made: %s", strerror(-rv));
	c->progress.passed += S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0;
	return true;
}

/* Copies a regular file or a symbolic link, which may have other names. */
static int copy_name(struct copy *c, struct fsd_entry *e)
{
	const bool is_shared =
		e->st.st_nlink > 1 && !is_side_file_of_database(e) && !is_imported_database(c, e);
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
static int set_place(struct copy *c, const struct fsd_entry *e, int dir_fd)
{
	c->place = (struct fsd_sink){.dir_fd = dir_fd, .progress = &c->progress};
	snprintf(c->place.name, sizeof(c->place.name), "%s", e->name);
	if (fsd_leads_to(c->unmade, e->path))
		return -1;
	if (dir_fd < 0 && fsd_sink_find(&c->place, c->to_fds[0], e->path, false) < 0)
		leave_out(c, e->path, "%s", fsd_sink_why_not(c->place.dir_fd, false));
	return c->place.dir_fd;
}

/* Does the name exist? In doubt it does. */
static bool may_exist(int dir_fd, const char *name)
{
	return !faccessat(dir_fd, name, F_OK, AT_SYMLINK_NOFOLLOW) ||
	       (errno != ENOENT && errno != ENAMETOOLONG);
}

/* Adds the entry to the import's batch. False: it has to be copied alone. */
static bool add_to_batch(struct copy *c, struct fsd_entry *e)
{
	const int to_fd = c->to_fds[e->depth];
	struct stat narrowed = e->st;

	if (!c->batch || fsd_entry_open(e) || !fsd_batch_takes(c->batch, e) ||
	    fsd_acl_narrow(e, &narrowed))
		return false;
	if (S_ISDIR(e->st.st_mode))
		return (to_fd < 0 || !may_exist(to_fd, e->name)) && !is_own_data(c, &e->st) &&
		       !fsd_acl_is_inherited(e) && !fsd_batch_add(c->batch, e);
	return (uint64_t)e->st.st_size - fsd_holes_stored_bytes(&e->st) < BATCHED_HOLE_BYTES &&
	       !is_imported_database(c, e) && !fsd_batch_add(c->batch, e);
}

static int copy_entry(void *copy, struct fsd_entry *e)
{
	struct copy *c = copy;
	const char *why;

	if (is_skipped(c, e) || fsd_leads_to(c->unmade, e->path))
		return FSD_WALK_SKIP;
	why = c->own_data ? fsd_importable_obstacle(e, c->device, !c->part.below[0]) : NULL;
	if (why) {
		leave_out(c, e->path, "%s", why);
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
		leave_out(c, e->path,
			  "its database is missing beside it, and it would damage the one in %s: "
			  "move it away",
			  c->to);
		return 0;
	}
	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode))
		return copy_name(c, e);
	why = S_ISDIR(e->st.st_mode) ? enter(c, e) : "it is a device";
	if (why)
		leave_out(c, e->path, "%s", why);
	return why ? FSD_WALK_SKIP : 0;
}

static void fail(void *copy, const char *path, int error)
{
	struct copy *c = copy;

	if (!is_skipped(c, &(struct fsd_entry){.path = path}))
		leave_out(c, path[0] ? path : c->from, "%s",
			  error == ESTALE	  ? "it is replaced faster than it can be copied"
			  : error == ENAMETOOLONG ? "a path in it is too long"
						  : strerror(error));
}

/* Copies an entry of a batch through the mount. */
static void copy_unstored(struct copy *c, struct fsd_entry *e)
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
			leave_out(c, e->path, NO_METADATA, strerror(-rv));
	} else if ((made_fd = fsd_sink_directory(&c->place, &e->st)) < 0) {
		leave_out(c, e->path, "%s", strerror(-made_fd));
		snprintf(c->unmade, sizeof(c->unmade), "%s", e->path);
	}
}

static int finish_batched(void *copy, struct fsd_entry *e, bool is_stored)
{
	struct copy *c = copy;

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
		leave_out(c, e->path, "the copy differs from its source: " WRITER_ADVICE);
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

/* Ignores a failure of the counting walk, because the walk that copies reports the same one. */
static void ignore(void *ctx, const char *path, int error)
{
}

/* Notes the devices of both roots. 0, or -errno after an error message. */
static int check_roots(struct copy *c, int from_fd, int to_fd)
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

/* Copies the tree; call check_roots() first. Returns the command's exit code: 0 if nothing was left out. */
static int copy_all(struct copy *c, int from_fd, int to_fd)
{
	c->from_fd = from_fd;
	memset(c->to_fds, -1, sizeof(c->to_fds));
	c->to_fds[0] = to_fd;
	fsd_progress_init(&c->progress, c->part.is_for_setup);
	if (c->part.is_for_setup)
		fsd_progress_defer(&c->progress, c->own_data ? "importing" : "exporting");
	if (c->progress.shows)
		fsd_walk(&(struct fsd_walk){add_size, .fail = ignore, .ctx = &c->progress.total},
			 from_fd);
	fsd_walk(&(struct fsd_walk){copy_entry, leave, fail, .ctx = c}, from_fd);
	fsd_batch_flush(c->batch);
	json_decref(c->firsts);
	sync_directory(c, to_fd, c->from);
	fsd_progress_clear(&c->progress);
	if (c->local_files > SHOWN)
		fsd_complain("%u more files were imported as local files", c->local_files - SHOWN);
	if (c->lists > SHOWN)
		fsd_complain("%u more files have lost an access control list", c->lists - SHOWN);
	printf("%s %u database%s and %u other file%s, %" PRIu64
	       " MiB; %u were there already, %u left out\n",
	       c->own_data ? "imported" : "exported", c->databases, c->databases == 1 ? "" : "s",
	       c->files, c->files == 1 ? "" : "s", c->bytes >> 20, c->present, c->left_out);
	return fflush(stdout) || c->left_out || (c->unsound && !c->part.is_for_setup)
		       ? FSD_EXIT_FAILED
		       : 0;
}

/* ---- export ------------------------------------------------------------------------------------- */

/* Each copy shows a database between two transactions, while applications continue. It replaces an earlier copy atomically. */

static void show_position(void *progress, uint64_t bytes)
{
	fsd_progress_show(progress, bytes);
}

/* May the export replace an earlier copy of the entry? Not if a program uses that. False after an error message. */
static bool may_replace(struct copy *c, const struct fsd_entry *e, bool is_database)
{
	static const char *const sides[] = {"-wal", "-journal"};
	struct stat st;
	AUTO_CLOSE int fd = -1;
	char side[NAME_MAX + 16];

	if (!fstatat(c->place.dir_fd, e->name, &st, AT_SYMLINK_NOFOLLOW) && !S_ISREG(st.st_mode)) {
		leave_out(c, e->path, "%s has an entry of that name that is not a regular file",
			  c->to);
		return false;
	}
	fd = openat(c->place.dir_fd, e->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	if (fd < 0 ? errno != ENOENT : fstat(fd, &st)) {
		leave_out(c, e->path, "the file of that name in %s: %s", c->to, strerror(errno));
		return false;
	}
	if (fd >= 0 && is_database && st.st_size && !fsd_file_is_database(fd)) {
		leave_out(c, e->path, "%s has a file of that name that is not a database", c->to);
		return false;
	}
	for (int i = 0; i < 2 && is_database; i++) {
		snprintf(side, sizeof(side), "%s%s", e->name, sides[i]);
		if (!may_exist(c->place.dir_fd, side))
			continue;
		leave_out(c, e->path,
			  "%s/%s%s exists: stop the programs that use that copy, or "
			  "open it with sqlite3 once",
			  c->to, e->path, sides[i]);
		return false;
	}
	return true;
}

/* Copies a database through SQLite, which opens it by its name. 0; -ESTALE: it may have met another file there; -errno. */
static int copy_database(struct copy *c, const struct fsd_entry *e, char problem[WREP_PROBLEM_SIZE])
{
	char from[FSD_NAME_PATH_SIZE], to[FSD_NAME_PATH_SIZE];
	const int rv = wrep_copy_database(fsd_name_path(e->dir_fd, e->name, from),
					  fsd_name_path(c->place.dir_fd, DRAFT, to), show_position,
					  &c->progress, problem);
	struct stat now;

	if (!fsd_name_leads_to(e->dir_fd, e->name, &e->st) || fstat(e->fd, &now))
		return -ESTALE;
	/* A program may also have copied something else over it. */
	if (rv == -EUCLEAN && memcmp(&now.st_ctim, &e->st.st_ctim, sizeof(now.st_ctim)) != 0)
		return -ESTALE;
	return rv;
}

/* Raises `*mtime` to the time of the database's -wal, whose commits the copy has too. With the database's own time, rsync
 * would take the copy for the previous one. */
static void take_time_of_wal(const struct fsd_entry *e, struct timespec *mtime)
{
	char name[NAME_MAX + 16];
	struct stat wal;

	snprintf(name, sizeof(name), "%s-wal", e->name);
	if (fstatat(e->dir_fd, name, &wal, AT_SYMLINK_NOFOLLOW) || !wal.st_size)
		return;
	if (wal.st_mtim.tv_sec == mtime->tv_sec ? wal.st_mtim.tv_nsec > mtime->tv_nsec
						: wal.st_mtim.tv_sec > mtime->tv_sec)
		*mtime = wal.st_mtim;
}

static uint64_t size_with_wal(const struct fsd_entry *e)
{
	char name[NAME_MAX + 16];
	struct stat wal;

	snprintf(name, sizeof(name), "%s-wal", e->name);
	return (uint64_t)e->st.st_size +
	       (fstatat(e->dir_fd, name, &wal, AT_SYMLINK_NOFOLLOW) ? 0 : (uint64_t)wal.st_size);
}

/* SQLite's copy `fd` lacks the bytes behind the last page. Appends them, unless a commit may explain the difference in size.
 * 0 or -errno. */
static int copy_trailer(const struct fsd_entry *e, int fd)
{
	char name[NAME_MAX + 16], piece[1 << 16];
	struct stat copied, st;
	ssize_t len = 1;
	int rv = 0;

	if (fstat(fd, &copied))
		return -errno;
	snprintf(name, sizeof(name), "%s-wal", e->name);
	if (copied.st_size >= e->st.st_size ||
	    (!fstatat(e->dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) && st.st_size))
		return 0;
	for (off_t off = copied.st_size; off < e->st.st_size && len && !rv; off += len) {
		len = pread(e->fd, piece, sizeof(piece), off);
		rv = len < 0 ? -errno : rlog_write_all(fd, piece, (size_t)len, (uint64_t)off);
	}
	if (rv || fstat(e->fd, &st))
		return rv ? rv : -errno;
	return st.st_size != e->st.st_size && ftruncate(fd, copied.st_size) ? -errno : 0;
}

static bool has_side_file(const struct fsd_entry *e)
{
	char name[NAME_MAX + 16];

	for (int i = 0; i < FSD_SIDES; i++) {
		snprintf(name, sizeof(name), "%s%s", e->name, fsd_side_suffixes[i]);
		if (may_exist(e->dir_fd, name))
			return true;
	}
	return false;
}

/* Must SQLite copy the file `e`, whose content is in `fd`? It would refuse or shorten a regular file that only begins like a
 * database. 1, 0 or -errno. */
static int needs_sqlite(const struct copy *c, const struct fsd_entry *e, int fd)
{
	int is_regular;

	if (!fsd_file_is_database(fd))
		return 0;
	is_regular = has_side_file(e)
			     ? 0
			     : fsd_client_is_regular(c->data, c->node, in_mount(c, e->path));
	return is_regular < 0 ? is_regular : !is_regular;
}

/* The source of a regular file, which may grow faster than it is copied. */
struct growing {
	off_t done, end;
	bool has_moved_end;
};

/* Reads the next bytes of a file, but does not follow its growth for ever. The end moves once, because the content may have
 * been replaced since the file was opened. */
static ssize_t read_growing(struct fsd_entry *e, const void **bytes)
{
	struct growing *file = e->source;
	struct stat st;
	ssize_t len;

	if (file->done >= file->end) {
		if (file->has_moved_end)
			return 0;
		if (fstat(e->fd, &st))
			return -errno;
		file->end = st.st_size;
		file->has_moved_end = true;
	}
	len = fsd_entry_read_fd(e, bytes);
	file->done += len > 0 ? len : 0;
	return len;
}

static int copy_bytes(struct copy *c, const struct fsd_entry *e, int fd)
{
	struct growing file = {.end = e->st.st_size};
	struct fsd_entry bounded = *e;

	bounded.read = read_growing;
	bounded.source = &file;
	return fsd_sink_content(fd, &bounded, &c->progress);
}

enum content { REGULAR, DATABASE, DAMAGED_DATABASE };

/* Writes the exported copy of a file. 0; -ESTALE: the source has changed its kind, or its handle was revoked; -errno. */
static int write_copy(struct copy *c, struct fsd_entry *e, enum content content,
		      char problem[WREP_PROBLEM_SIZE])
{
	const bool is_database = content == DATABASE;
	const int dir_fd = c->place.dir_fd;
	struct stat copied = {0}, source = e->st;
	int fd, rv;

	if (is_database)
		take_time_of_wal(e, &source.st_mtim);
	unlinkat(dir_fd, DRAFT, 0);
	fd = openat(dir_fd, DRAFT, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return -errno;
	rv = is_database ? fsd_room_admit(fd, size_with_wal(e)) : 0;
	if (!rv)
		rv = is_database ? copy_database(c, e, problem) : copy_bytes(c, e, fd);
	if (!rv && is_database)
		rv = copy_trailer(e, fd);
	if (!rv && content == REGULAR &&
	    needs_sqlite(c, e, fd)) /* it was read without SQLite's locks */
		rv = -ESTALE;
	if (!rv)
		rv = fsd_sink_metadata(fd, &source);
	if (!rv && fstat(fd, &copied))
		rv = -errno;
	rv = rlog_draft_finish(dir_fd, DRAFT, e->name, fd, rv);
	if (!rv) {
		*(is_database ? &c->databases : &c->files) += 1;
		c->bytes += (uint64_t)copied.st_size;
	}
	return rv;
}

static int export_file(struct copy *c, struct fsd_entry *e)
{
	char problem[WREP_PROBLEM_SIZE] = "";
	int rv = fsd_entry_open(e);
	const int need = rv ? 0 : needs_sqlite(c, e, e->fd);
	const bool is_database = need > 0;

	if (need < 0)
		rv = need;
	if (!rv && may_replace(c, e, is_database)) {
		fsd_remove_on_signal(c->place.dir_fd, DRAFT);
		rv = write_copy(c, e, is_database ? DATABASE : REGULAR, problem);
		/* Setup has stopped the application, so without a -wal the bytes are all there is. */
		if (rv == -EUCLEAN && c->part.is_for_setup &&
		    size_with_wal(e) == (uint64_t)e->st.st_size) {
			fsd_complain("%s is copied unchanged, but SQLite reports a problem: %s",
				     e->path, problem);
			problem[0] = '\0';
			rv = write_copy(c, e, DAMAGED_DATABASE, problem);
		}
		fsd_remove_on_signal(-1, NULL);
	}
	if (rv == -EUCLEAN && problem[0])
		leave_out(c, e->path, "%s; 'dqlitefs backup' keeps the bytes of a damaged database",
			  problem);
	else if (rv && rv != -ESTALE)
		leave_out(c, e->path, "%s",
			  rv == -EBADMSG ? "it is damaged: export again, and if that "
					   "does not help, see the daemon log"
			  : problem[0]	 ? problem
					 : strerror(-rv));
	return rv == -ESTALE ? rv : 0;
}

static int export_hard_link(struct copy *c, struct fsd_entry *e, const struct fsd_sink *first)
{
	const struct fsd_sink draft = {c->place.dir_fd, DRAFT, .overwrites = true};
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(first->dir_fd, first->name, &st);
	int rv;

	if (S_ISREG(e->st.st_mode) && !may_replace(c, e, fsd_file_is_database(fd)))
		return -ECANCELED;
	if (S_ISLNK(e->st.st_mode) && !fstatat(draft.dir_fd, e->name, &st, AT_SYMLINK_NOFOLLOW) &&
	    !S_ISLNK(st.st_mode))
		return -EEXIST;
	rv = fsd_hard_link_store(&draft, first);
	if (rv >= 0)
		rv = renameat(draft.dir_fd, DRAFT, draft.dir_fd, e->name) ? -errno : 0;
	unlinkat(draft.dir_fd, DRAFT, 0);
	return rv;
}

static int is_any_name(void *unused, const char *name)
{
	return 1;
}

/* Exports the mount, and returns the command's exit code. Keeps an earlier copy, if an unfinished restore or import may need
 * it. */
static int export_all(struct copy *c, int from_fd, int to_fd)
{
	const struct fsd_staleness staleness = fsd_staleness_ask(c->data);
	const bool is_half_restored = fsd_restore_is_unfinished(c->from, c->data);
	int code;

	if (is_half_restored && fsd_each_name(to_fd, is_any_name, NULL)) {
		fsd_complain(FSD_HALF_RESTORED
			     ", and %s is unchanged: finish that command, give a new directory for "
			     "a rescue copy, or accept the files with 'dqlitefs app start %s "
			     "--force'",
			     c->to, FSD_SHELL_WORD(c->from));
		return FSD_EXIT_FAILED;
	}
	fsd_staleness_warn(&staleness);
	if (!fsd_staleness_may_export(&staleness, to_fd, c->to))
		return FSD_EXIT_FAILED;
	code = copy_all(c, from_fd, to_fd);
	if (!is_half_restored && !fsd_restore_is_unfinished(c->from, c->data))
		return code;
	fsd_complain(FSD_HALF_RESTORED
		     ": %s has them, but only as a rescue copy; keep your earlier backups",
		     c->to);
	return FSD_EXIT_FAILED;
}

/* Exports the mount, and warns if names have changed meanwhile. An export reads each file when it reaches it, so its files
 * may not match each other. Setup makes sure itself that nothing writes. */
static int export_and_compare(struct copy *c, int from_fd, int to_fd)
{
	const uint64_t names = c->part.is_for_setup ? 0 : fsd_name_digest(from_fd);
	const int code = export_all(c, from_fd, to_fd);

	if (!code && !c->part.is_for_setup && fsd_name_digest(from_fd) != names)
		fsd_complain(
			"warning: files were created, removed or replaced during the export, so "
			"its files may not match each other: 'dqlitefs backup' takes one moment");
	return code;
}

int fsd_export(const struct fsd_mountinfo *mount, const char *dir, struct fsd_part part)
{
	struct copy c = {.from = mount->mountpoint,
			 .to = dir,
			 .data = mount->source,
			 .folder = mount->folder,
			 .part = part,
			 .file = export_file,
			 .hard_link = export_hard_link};
	const bool is_new = access(dir, F_OK);
	AUTO_CLOSE const int root_fd = fsd_mount_root_open(mount);
	AUTO_CLOSE const int from_fd = open_part(&c, root_fd);
	AUTO_CLOSE const int to_fd = from_fd < 0 ? -1 : fsd_destination_open(dir, 0700, mount);
	struct stat st;

	if (to_fd < 0)
		return FSD_EXIT_FAILED;
	/* Before the files, because the repetition of an interrupted export finds the directory there. */
	if (is_new && !fsd_each_name(to_fd, is_any_name, NULL) && !fstat(from_fd, &st))
		fsd_saved_top_give(&(struct fsd_saved_top){true, st.st_uid, st.st_gid,
							   st.st_mode & ALLPERMS},
				   to_fd);
	if (part.is_for_setup)
		fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = to_fd, .name = "."},
				&(struct fsd_entry){.path = dir, .dir_fd = from_fd, .name = "."});
	fsd_client_node(c.data, c.node);
	/* Two exports would write one DRAFT. */
	if (!flock(to_fd, LOCK_EX | LOCK_NB) || errno != EWOULDBLOCK)
		return check_roots(&c, from_fd, to_fd) ? FSD_EXIT_FAILED
						       : export_and_compare(&c, from_fd, to_fd);
	fsd_complain("another command writes to %s: wait until it has ended, or give another "
		     "directory",
		     dir);
	return FSD_EXIT_FAILED;
}

/* ---- import ------------------------------------------------------------------------------------- */

/* A file gets its name when it is complete. The copy is read back and compared, and SQLite checks it. DIR is not changed.
 * copies.h describes how a database with a -wal or a -journal is read. */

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

static void check_copy(struct copy *c, const char *path, struct wrep_image *image)
{
	const int rv = is_equal(&c->place, image, SAME_BYTES);

	if (rv <= 0) {
		leave_out(c, path, "the copy differs from its source: %s",
			  rv ? strerror(-rv) : WRITER_ADVICE);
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
		tell_if_local(c, path);
	}
}

/* Has an interrupted import left the file `there` in the mount? Then replacing it loses nothing. */
static bool is_unfinished(const struct copy *c, const char *path, struct wrep_image *image,
			  const struct stat *there)
{
	if (!S_ISREG(there->st_mode) || (uint64_t)there->st_size >= wrep_image_size(image))
		return false;
	return !there->st_size ||
	       (wrep_image_is_database(image) &&
		fsd_client_is_regular(c->own_data, c->node, in_mount(c, path)) > 0 &&
		is_equal(&c->place, image, SAME_START) > 0);
}

/* Stores the open file at c->place. The draft is private, and the file has its own name there, because the name decides whether it
 * is local. Setup needs no draft: nothing uses its mount before all files are there. 0 or -errno. */
static int store_whole(struct copy *c, struct fsd_entry *e, bool replaces)
{
	struct fsd_sink to = c->place;
	int rv;

	if (c->part.is_for_setup || !e->st.st_size)
		return fsd_sink_store(&to, e);
	rv = c->has_draft ? 0 : fsd_draft_begin(&c->draft, c->root_fd, c->draft_key, true);
	if (rv)
		return rv;
	c->has_draft = true;
	c->draft.file.progress = to.progress;
	memcpy(c->draft.file.name, to.name, sizeof(to.name));
	to.overwrites = replaces;
	rv = fsd_sink_store(&c->draft.file, e);
	if (!rv && replaces && fsd_sink_may_be_open(c->own_data, in_mount(c, e->path)))
		rv = -EBUSY;
	return fsd_draft_finish(&c->draft, &to, rv);
}

/* Leaves a database out if the mount has a copied side file that SQLite would play into it. Returns whether it did. */
static bool leave_out_beside_side_file(struct copy *c, const struct fsd_entry *e)
{
	static const char *const sides[] = {"-wal", "-journal"};
	char path[PATH_MAX + 16];
	struct stat st;

	for (int i = 0; i < 2; i++) {
		snprintf(path, sizeof(path), "%s%s", e->path, sides[i]);
		if (fstatat(c->place.dir_fd, basename(path), &st, AT_SYMLINK_NOFOLLOW) ||
		    !S_ISREG(st.st_mode) || !st.st_size ||
		    fsd_client_is_unreplicated(c->own_data, c->node, in_mount(c, path)))
			continue;
		leave_out(c, e->path, "the mount has %s, which would damage it: move that away",
			  path);
		return true;
	}
	return false;
}

static void import_image(struct copy *c, const struct fsd_entry *e, struct wrep_image *image)
{
	struct image_reader reader = {.image = image};
	struct fsd_entry opened = {.path = e->path, .read = read_image, .source = &reader};
	const bool is_refused = wrep_image_is_cut(image) && !c->part.is_for_setup;
	struct stat there;
	int rv = fstatat(c->place.dir_fd, e->name, &there, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
	const bool exists = !rv;

	if (exists && !is_unfinished(c, e->path, image, &there)) {
		rv = is_equal(&c->place, image, SAME_CONTENT);
		if (rv > 0)
			c->present++;
		else
			leave_out(c, e->path, "the mount has another file of that name%s%s",
				  rv ? ": " : "", rv ? strerror(-rv) : "");
		return;
	}
	if (wrep_image_is_database(image) && leave_out_beside_side_file(c, e))
		return;
	if (exists || rv == -ENOENT)
		rv = is_refused ? -EIO : wrep_image_stat(image, &opened.st);
	if (!rv)
		rv = drop_acl(c, e, &opened.st);
	if (!rv)
		rv = store_whole(c, &opened, exists);
	if (!rv &&
	    wrep_image_is_database(image)) /* each node has given it the time of the commit */
		rv = fsd_sink_time(&c->place, opened.st.st_mtim);
	if (is_refused)
		leave_out(c, e->path,
			  "it is damaged, its end is missing: restore it from a backup, "
			  "or try the .recover command of sqlite3; if it is encrypted, that of "
			  "the cipher's own shell");
	else if (rv)
		leave_out(c, e->path, "%s", fsd_sink_why_not(rv, wrep_image_is_database(image)));
	else
		check_copy(c, e->path, image);
}

static int import_file(struct copy *c, struct fsd_entry *e)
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
		leave_out(c, e->path, "%s", fsd_importable_why_unreadable(rv, user));
	}
	return 0;
}

static int import_hard_link(struct copy *c, struct fsd_entry *e, const struct fsd_sink *first)
{
	const int rv = fsd_hard_link_store(&c->place, first);

	if (!rv)
		tell_if_local(c, e->path);
	return rv;
}

/* Opens the directory to import. For the mount point itself, that is the directory which the mount hides. */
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
		fd = fsd_safe_path_open(dir, NULL);
	}
	if (fd < 0 && fd != -ENOTUNIQ)
		fsd_complain(
			"cannot read the directory %s: %s: %s", dir, strerror(-fd),
			fd == -ENOTDIR
				? "give the directory that holds the files; 'dqlitefs restore' reads a backup"
				: "give the directory that holds the application's files");
	return fd;
}

static int is_of_another_user(void *dir_fd, const char *name)
{
	struct stat st;

	return !fstatat(*(const int *)dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) && st.st_uid;
}

/* Should the mount get this directory's owner and mode? Not if only root may write to it and it holds another user's files,
 * as after `tar -x` into a temporary directory: that mode could lock the application out. */
static bool is_applications_directory(int fd, const struct stat *st)
{
	return st->st_uid || st->st_gid || (st->st_mode & S_IWOTH) ||
	       !fsd_each_name(fd, is_of_another_user, &fd);
}

/* Gives a new mount or folder the attributes of the application's directory. Setup gives a folder its owner and mode. 0, or
 * -errno after an error message. */
static int import_top(struct copy *c, const struct fsd_mountinfo *mount, int from_fd, int to_fd)
{
	struct fsd_entry top = {.path = c->from, .dir_fd = from_fd, .name = "."};

	if (fstat(from_fd, &top.st) || fsd_each_name(to_fd, is_any_name, NULL))
		return 0;
	fsd_saved_top_of_data(from_fd, &top.st);
	if (c->part.below[0]) /* the top of a mount has none */
		fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = to_fd, .name = "."}, &top);
	if (c->part.below[0] || !is_applications_directory(from_fd, &top.st) ||
	    drop_acl(c, &top, &top.st))
		return 0;
	return fsd_saved_top_apply(&(struct fsd_saved_top){true, top.st.st_uid, top.st.st_gid,
							   top.st.st_mode & ALLPERMS},
				   mount, to_fd, false);
}

/* Adds an entry that the mount lacks to the demand for room. Its backing file shows that faster than the mount. */
static int add_demand(void *copy, struct fsd_entry *e)
{
	struct copy *c = copy;
	struct fsd_sink backing;

	if (is_skipped(c, e) || is_own_data(c, &e->st))
		return FSD_WALK_SKIP;
	AUTO_CLOSE const int dir_fd =
		fsd_sink_find(&backing, c->data_fd, in_mount(c, e->path), false);
	const bool is_new = dir_fd < 0 ? dir_fd == -ENOENT : !may_exist(dir_fd, backing.name);

	if (is_new && !is_side_file_of_database(e) && !fsd_hard_links_first(c->firsts, &e->st))
		fsd_demand_add(&c->demand,
			       S_ISREG(e->st.st_mode) ? fsd_holes_stored_bytes(&e->st) : 0, false);
	return fsd_hard_links_note(&c->firsts, e->path, &e->st);
}

/* Is it the draft of a killed import of the directory `from`? */
static bool is_left_draft(const void *from, const char *name)
{
	return fsd_draft_has_key(name, from);
}

/* Has the mount room for the directory? False after an error message. */
static bool has_room(struct copy *c, int from_fd)
{
	AUTO_CLOSE const int data_fd = open(c->own_data, O_PATH | O_CLOEXEC);

	c->data_fd = data_fd;
	c->demand.grown_bytes -=
		(int64_t)fsd_drafts_stored_bytes(c->own_data, is_left_draft, c->draft_key);
	fsd_walk(&(struct fsd_walk){add_demand, .fail = ignore, .ctx = c}, from_fd);
	json_decref(TAKE_POINTER(c->firsts));
	if (fsd_demand_fits(&c->demand, c->root_fd, c->own_data))
		return true;
	fsd_complain("nothing was changed");
	return false;
}

/* Imports the directory, and returns the command's exit code. */
static int import_all(struct copy *c, const struct fsd_mountinfo *mount, int from_fd, int to_fd)
{
	struct fsd_access access = {.mount = mount};
	int code;

	/* An empty source, as beneath the mount of the wrong node, is no reason to stop the application. */
	if (check_roots(c, from_fd, to_fd) ||
	    (!c->part.is_for_setup && fsd_each_name(from_fd, is_any_name, NULL) &&
	     (!has_room(c, from_fd) || fsd_access_begin(&access))))
		return FSD_EXIT_FAILED;
	fsd_drafts_remove(c->root_fd, is_left_draft, c->draft_key);
	c->batch = fsd_batch_new(mount, c->root_fd, finish_batched, c);
	fsd_batch_store_below(c->batch, c->part.below);
	code = import_top(c, mount, from_fd, to_fd) ? FSD_EXIT_FAILED : copy_all(c, from_fd, to_fd);
	fsd_batch_free(c->batch);
	if (c->has_draft)
		fsd_draft_end(&c->draft);
	return fsd_access_end(&access, code ? FSD_ACCESS_FAILED : FSD_ACCESS_DONE) ? FSD_EXIT_FAILED
										   : code;
}

int fsd_import(const char *dir, const struct fsd_mountinfo *mount, struct fsd_part part)
{
	const char *temp = fsd_temporary_directory();
	AUTO_CLOSE const int from_fd = open_source(dir, mount->mountpoint);
	AUTO_CLOSE const int root_fd = fsd_mount_root_open(mount);
	AUTO_CLOSE const int temp_fd = open(temp, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct copy c = {.from = dir,
			 .to = mount->mountpoint,
			 .own_data = mount->source,
			 .temp_fd = temp_fd,
			 .root_fd = root_fd,
			 .folder = mount->folder,
			 .part = part,
			 .file = import_file,
			 .hard_link = import_hard_link};
	AUTO_CLOSE const int to_fd = open_part(&c, root_fd);

	if (fsd_path_resolve(dir, c.draft_key))
		snprintf(c.draft_key, sizeof(c.draft_key), "%s", dir);
	fsd_client_node(mount->source, c.node);
	if (temp_fd < 0)
		fsd_complain("cannot open %s for temporary files: %s: set TMPDIR", temp,
			     strerror(errno));
	else if (from_fd >= 0 && fsd_directory_is_within(from_fd, mount->source))
		fsd_complain(
			"%s is in the data directory of this mount, so each file would be "
			"written over itself: import it into a node with another data directory",
			dir);
	else if (from_fd >= 0 && to_fd >= 0)
		return import_all(&c, mount, from_fd, to_fd);
	return FSD_EXIT_FAILED;
}
