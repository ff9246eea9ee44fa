/* The steps of `import`: open the source, check the room, stop the application, and copy all entries. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "backup/batch.h"
#include "backup/copy/entries.h"
#include "backup/copy/import_file.h"
#include "backup/copy/job.h"
#include "backup/demand.h"
#include "backup/draft.h"
#include "backup/tree/destination.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/name_digest.h"
#include "backup/tree/sink.h"
#include "backup/tree/staging.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "base/paths.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/safe_path.h"
#include "mount/beneath.h"
#include "mount/mountinfo.h"
#include "scope.h"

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
static int import_top(struct fsd_copy *c, const struct fsd_mountinfo *mount, int from_fd, int to_fd)
{
	struct fsd_entry top = {.path = c->from, .dir_fd = from_fd, .name = "."};

	if (fstat(from_fd, &top.st) || fsd_each_name(to_fd, fsd_copy_is_any_name, NULL))
		return 0;
	fsd_saved_top_of_data(from_fd, &top.st);
	if (c->part.below[0]) /* the top of a mount has none */
		fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = to_fd, .name = "."}, &top);
	if (c->part.below[0] || !is_applications_directory(from_fd, &top.st) ||
	    fsd_copy_narrow(c, &top, &top.st))
		return 0;
	const struct fsd_saved_top saved = fsd_saved_top_of_directory(from_fd, &top.st);

	return fsd_saved_top_apply(&saved, mount, to_fd, false);
}

/* Copies all entries, as private as they are. A program that renames files meanwhile could hide some from the walk. */
static int import_entries(struct fsd_copy *c, int from_fd, int to_fd)
{
	struct stat st;

	if (c->part.is_for_setup) /* which has stopped the application, and keeps the directory's place */
		return fsd_copy_all(c, from_fd, to_fd);
	if (!fstat(from_fd, &st)) {
		fsd_saved_top_of_data(from_fd, &st);
		if (is_applications_directory(from_fd, &st) && !(st.st_mode & S_IWOTH))
			c->top = fsd_saved_top_of_directory(from_fd, &st);
	}
	const uint64_t names = fsd_name_digest(from_fd);
	const int code = fsd_copy_all(c, from_fd, to_fd);

	if (code || fsd_name_digest(from_fd) == names)
		return code;
	fsd_complain(
		"files in %s were created, removed or replaced during the import, so the mount "
		"may lack some: stop the program that writes there, and import again",
		c->from);
	return FSD_EXIT_FAILED;
}

/* Adds an entry that the mount lacks to the demand for room. Its backing file shows that faster than the mount. */
static int add_demand(void *copy, struct fsd_entry *e)
{
	struct fsd_copy *c = copy;
	struct fsd_sink backing;

	if (fsd_copy_is_skipped(c, e) || fsd_copy_is_own_data(c, &e->st))
		return FSD_WALK_SKIP;
	AUTO_CLOSE const int dir_fd =
		fsd_sink_find(&backing, c->data_fd, fsd_copy_in_mount(c, e->path), false);
	const bool is_new =
		dir_fd < 0 ? dir_fd == -ENOENT : !fsd_copy_may_exist(dir_fd, backing.name);

	if (is_new && !fsd_copy_is_side_file_of_database(e) &&
	    !fsd_hard_links_first(c->firsts, &e->st))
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
static bool has_room(struct fsd_copy *c, int from_fd)
{
	AUTO_CLOSE const int data_fd = open(c->own_data, O_PATH | O_CLOEXEC);

	c->data_fd = data_fd;
	c->demand.grown_bytes -=
		(int64_t)fsd_drafts_stored_bytes(c->own_data, is_left_draft, c->draft_key);
	fsd_walk(&(struct fsd_walk){add_demand, .fail = fsd_copy_ignore_failure, .ctx = c},
		 from_fd);
	json_decref(TAKE_POINTER(c->firsts));
	if (fsd_demand_fits(&c->demand, c->root_fd, c->own_data))
		return true;
	fsd_complain("nothing was changed");
	return false;
}

/* Imports the directory, and returns the command's exit code. */
static int import_all(struct fsd_copy *c, const struct fsd_mountinfo *mount, int from_fd, int to_fd)
{
	struct fsd_access access = {.mount = mount};
	int code;

	/* An empty source, as beneath the mount of the wrong node, is no reason to stop the application. */
	if (fsd_copy_check_roots(c, from_fd, to_fd) ||
	    (!c->part.is_for_setup && fsd_each_name(from_fd, fsd_copy_is_any_name, NULL) &&
	     (!has_room(c, from_fd) || fsd_access_begin(&access))))
		return FSD_EXIT_FAILED;
	fsd_drafts_remove(c->root_fd, is_left_draft, c->draft_key);
	c->batch = fsd_batch_new(mount, c->root_fd, fsd_copy_finish_batched, c);
	fsd_batch_store_below(c->batch, c->part.below);
	code = import_top(c, mount, from_fd, to_fd) ? FSD_EXIT_FAILED
						    : import_entries(c, from_fd, to_fd);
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
	struct fsd_copy c = {.from = dir,
			     .to = mount->mountpoint,
			     .own_data = mount->source,
			     .temp_fd = temp_fd,
			     .root_fd = root_fd,
			     .folder = mount->folder,
			     .part = part,
			     .file = fsd_copy_import_file,
			     .hard_link = fsd_copy_import_hard_link};
	AUTO_CLOSE const int to_fd = fsd_copy_open_part(&c, root_fd);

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
