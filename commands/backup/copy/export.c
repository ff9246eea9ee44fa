/* The steps of `export`: open and lock the destination, spare an earlier copy that may be better, get a temporary copy of the node's
 * files (node_copy.h), and copy all entries from there. If that copy lies in the destination, its files only get their final names.
 * Setup has stopped the application, so it reads the mount itself. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>
#include "backup/backup.h"
#include "backup/copy/entries.h"
#include "backup/copy/export_file.h"
#include "backup/copy/job.h"
#include "backup/node_copy.h"
#include "backup/staleness.h"
#include "backup/tree/destination.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/sink.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "base/escape.h"
#include "base/identity.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "copies.h"
#include "mount/mountinfo.h"
#include "raftlog.h"
#include "scope.h"

#define LOCAL_FILES FSD_STATE_DIR "/local" /* walrepl/local/local.h */
#define MANY_FILES \
	64 /* fewer are synced one by one, because syncfs() also writes other programs' data */

/* Adds a local file to the temporary copy, unless a replicated file hides it, or its directory is newer than the copy. */
static int add_local_file(void *copy, struct fsd_entry *e)
{
	struct fsd_sink to = {.keeps_directory_time = true};
	int rv;

	if (!S_ISREG(e->st.st_mode) && !S_ISLNK(e->st.st_mode))
		return 0;
	AUTO_CLOSE const int dir_fd =
		fsd_sink_find(&to, ((const struct fsd_node_copy *)copy)->fd, e->path, false);

	if (dir_fd < 0 || fsd_copy_may_exist(dir_fd, to.name))
		return dir_fd >= 0 || fsd_has_vanished(-dir_fd) ? 0 : dir_fd;
	rv = fsd_entry_open(e);
	if (!rv)
		rv = fsd_sink_store(&to, e);
	if (!rv)
		fsd_sink_xattrs(&to, e);
	return rv;
}

/* 0, or -errno after an error message. */
static int add_local_files(struct fsd_node_copy *copy)
{
	char path[2 * PATH_MAX + sizeof(LOCAL_FILES)];

	snprintf(path, sizeof(path), "%s/" LOCAL_FILES "/%s", copy->mount->source,
		 copy->mount->folder);
	AUTO_CLOSE const int fd = open(path, FSD_OPEN_DIRECTORY);

	if (fd < 0 && errno == ENOENT)
		return 0;
	return fsd_walk(&(struct fsd_walk){add_local_file, .ctx = copy, .root = path}, fd);
}

/* Gives an entry of the temporary copy the owner that the mount shows, and the mode that keeps it as private. */
static int adapt(void *copy, struct fsd_entry *e)
{
	struct fsd_copy *c = copy;
	struct stat st = e->st;

	if (fsd_hard_links_first(c->firsts, &st))
		return 0;
	fsd_owners_to_local(&c->copy->owners, &st);
	if (!fsd_copy_keep_private(c, e, &st) && st.st_uid == e->st.st_uid &&
	    st.st_gid == e->st.st_gid)
		return 0;
	/* In this order, because a new owner clears the set-user-ID bit. */
	if (fchownat(e->dir_fd, e->name, st.st_uid, st.st_gid, AT_SYMLINK_NOFOLLOW) ||
	    (!S_ISLNK(st.st_mode) && fchmodat(e->dir_fd, e->name, st.st_mode & ALLPERMS, 0)))
		return -errno;
	return fsd_hard_links_note(&c->firsts, e->path, &st);
}

/* Makes the temporary copy look like the mount, and syncs it if many of its files will stay. 0, or -errno after an error message. */
static int complete_copy(struct fsd_copy *c, struct fsd_node_copy *copy)
{
	int rv = add_local_files(copy);

	if (!rv && (c->top.is_known || copy->owners.users.count || copy->owners.groups.count))
		rv = fsd_walk(&(struct fsd_walk){adapt, .ctx = c, .root = c->from}, copy->fd);
	json_decref(TAKE_POINTER(c->firsts));
	c->shares_syncs = copy->prefers_spare && copy->is_in_spare && copy->files >= MANY_FILES;
	/* On ext4 without a journal, syncfs() writes metadata after its flush of the disk's cache. */
	if (!rv && c->shares_syncs && (syncfs(copy->spare_fd) || fsync(copy->spare_fd))) {
		rv = -errno;
		fsd_complain("cannot write to %s: %s", c->to, strerror(-rv));
	}
	return rv;
}

static bool refuses_half_restored(const struct fsd_copy *c, bool is_half_restored, bool is_used)
{
	if (is_half_restored && is_used)
		fsd_complain(FSD_HALF_RESTORED
			     ", and %s is unchanged: finish that command, give a new directory for "
			     "a rescue copy, or accept the files with 'dqlitefs app start %s "
			     "--force'",
			     c->to, FSD_SHELL_WORD(c->from));
	return is_half_restored && is_used;
}

/* Reads the mount itself, as setup does. That still works on a node whose disk is full, or whose Raft log is lost. */
static int rescue(struct fsd_copy *c, int from_fd, int to_fd)
{
	fsd_copy_all(c, from_fd, to_fd);
	fsd_complain(
		"%s is only a rescue copy: its files were read one by one, and may not match each other",
		c->to);
	return FSD_EXIT_FAILED;
}

/* Exports one moment of the node, and returns the command's exit code. `is_used`: the destination has files. */
static int export_moment(struct fsd_copy *c, struct fsd_node_copy *copy, int from_fd, int to_fd,
			 bool is_used)
{
	int code = FSD_EXIT_FAILED;

	fsd_progress_init(&c->progress, false);
	if (fsd_node_copy_make(copy))
		return is_used ? code : rescue(c, from_fd, to_fd);
	fsd_progress_clear(&c->progress);
	c->copy = copy;
	c->to_fds[0] = to_fd;
	c->left_out = (unsigned)json_object_size(copy->damaged);
	if (!refuses_half_restored(c, copy->is_half_restored, is_used) && !complete_copy(c, copy))
		code = fsd_copy_all(c, copy->fd, to_fd);
	c->copy = NULL;
	fsd_node_copy_end(copy);
	fsync(to_fd); /* or a power cut could bring the temporary copy back */
	return code;
}

/* That copy has a Raft log. It also has all folders, and the destination's disk must get only those that are exported. */
static bool suits_temporary_copy(const struct fsd_copy *c, int to_fd)
{
	char errmsg[RLOG_ERRMSG_SIZE];

	return !c->folder[0] && wrep_syncfs_is_trusted(to_fd) && !rlog_sectors_check(to_fd, errmsg);
}

/* Exports the mount, and returns the command's exit code. Keeps an earlier copy, if an unfinished restore or import may need
 * it. */
static int export_all(struct fsd_copy *c, int from_fd, int to_fd)
{
	const struct fsd_staleness staleness = fsd_staleness_ask(c->data);
	const bool is_half_restored = fsd_restore_is_unfinished(c->from, c->data);
	const bool is_used = fsd_each_name(to_fd, fsd_copy_is_any_name, NULL);
	struct fsd_node_copy copy = {c->mount, .spare_fd = to_fd,
				     .prefers_spare = suits_temporary_copy(c, to_fd),
				     .is_stale = staleness.is_stale, .progress = &c->progress};
	int code;

	if (refuses_half_restored(c, is_half_restored, is_used) ||
	    !fsd_staleness_may_export(&staleness, to_fd, c->to))
		return FSD_EXIT_FAILED;
	code = c->part.is_for_setup ? fsd_copy_all(c, from_fd, to_fd)
				    : export_moment(c, &copy, from_fd, to_fd, is_used);
	fsd_repairs_clear(&c->repairs);
	if (code && !c->databases && !c->files)
		return code;
	fsd_staleness_report(&staleness, c->to);
	/* Setup has its own rules for a stale node. */
	if (!is_half_restored && !copy.is_half_restored)
		return staleness.is_stale && !c->part.is_for_setup ? FSD_EXIT_FAILED : code;
	fsd_complain(FSD_HALF_RESTORED
		     ": %s has them, but only as a rescue copy; keep your earlier backups",
		     c->to);
	return FSD_EXIT_FAILED;
}

/* Makes an empty destination as private as the mount. Any other may have a second use, so its new entries become private instead.
 * 0, or -errno after an error message. */
static int prepare_top(struct fsd_copy *c, int from_fd, int to_fd, bool is_new)
{
	struct stat st;

	if (fstat(from_fd, &st)) {
		fsd_complain("cannot read %s: %s", c->from, strerror(errno));
		return -EIO;
	}
	struct fsd_saved_top top = fsd_saved_top_of_directory(from_fd, &st);
	const bool is_empty = !fsd_each_name(to_fd, fsd_copy_is_any_name, NULL);

	if (c->part.is_for_setup) /* the directory takes the place of the mount */
		top.denied_above = 0;
	/* Before the files, because the repetition of an interrupted export finds the directory there. */
	if (is_new && is_empty)
		fsd_saved_top_give(&top, to_fd);
	if (c->part.is_for_setup)
		return 0;
	if (is_empty)
		return fsd_saved_top_protect(&top, to_fd);
	if (fsd_saved_top_excess(&top, to_fd, top.gid))
		c->top = top;
	return 0;
}

int fsd_export(const struct fsd_mountinfo *mount, const char *dir, struct fsd_part part)
{
	struct fsd_copy c = {.from = mount->mountpoint,
			     .to = dir,
			     .mount = mount,
			     .data = mount->source,
			     .folder = mount->folder,
			     .part = part,
			     .repairs.data = mount->source,
			     .damaged = fsd_copy_export_damaged,
			     .file = fsd_copy_export_file,
			     .hard_link = fsd_copy_export_hard_link};
	const bool is_new = access(dir, F_OK);
	AUTO_CLOSE const int root_fd = fsd_mount_root_open(mount);
	AUTO_CLOSE const int from_fd = fsd_copy_open_part(&c, root_fd);
	AUTO_CLOSE const int to_fd = from_fd < 0 ? -1 : fsd_destination_open(dir, 0700, mount);

	if (to_fd < 0 || prepare_top(&c, from_fd, to_fd, is_new))
		return FSD_EXIT_FAILED;
	if (part.is_for_setup)
		fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = to_fd, .name = "."},
				&(struct fsd_entry){.path = dir, .dir_fd = from_fd, .name = "."});
	c.root_fd = root_fd;
	fsd_client_node(c.data, c.node);
	/* Two exports would write one FSD_EXPORT_DRAFT. */
	if (!flock(to_fd, LOCK_EX | LOCK_NB) || errno != EWOULDBLOCK)
		return fsd_copy_check_roots(&c, from_fd, to_fd) ? FSD_EXIT_FAILED
								: export_all(&c, from_fd, to_fd);
	fsd_complain("another command writes to %s: wait until it has ended, or give another "
		     "directory",
		     dir);
	return FSD_EXIT_FAILED;
}
