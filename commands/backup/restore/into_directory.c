/* See into_directory.h. */
#include "backup/restore/into_directory.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "backup/backup.h"
#include "backup/point_in_time.h"
#include "backup/restore/doubts.h"
#include "backup/restore/judge.h"
#include "backup/restore/members.h"
#include "backup/restore/reading.h"
#include "backup/restore/store.h"
#include "backup/restore/summary.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/sink.h"
#include "backup/tree/staging.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "client/cli.h"
#include "client/progress.h"
#include "mount/beneath.h"
#include "scope.h"

/* Has a node been mounted on this directory? Its next mount would hide the restored files. */
static bool remembers_node(const char *dir)
{
	AUTO_CLOSE const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	char note[XATTR_SIZE_MAX] = "";

	return fd >= 0 && !fsd_beneath_read_note(fd, note, sizeof(note)) && note[0];
}

/* Stores a member of a backup in the private directory r->mount_fd. */
static int unpack_member(void *restore, struct fsd_entry *e)
{
	struct fsd_restore *r = restore;
	const struct fsd_member *m = fsd_restore_member_from(r, e);
	struct fsd_sink to = {0}, first;
	int rv;

	if (!m)
		return 0;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, r->mount_fd, m->path, true);
	AUTO_CLOSE const int first_fd =
		fsd_restore_is_linked(r, m)
			? fsd_sink_find(&first, r->mount_fd, m->first_name, false)
			: -1;

	if (dir_fd < 0)
		rv = dir_fd;
	else if (fsd_restore_is_linked(r, m))
		rv = first_fd < 0 ? first_fd : fsd_hard_link_store(&to, &first);
	else if (!(rv = fsd_sink_store(&to, e)))
		fsd_sink_xattrs(&to, e);
	if (rv < 0) {
		fsd_complain("cannot restore %s: %s%s", m->path, strerror(-rv),
			     rv == -EPERM && geteuid() ? ": run this as root, or use 'tar -xf'"
						       : "");
		return FSD_WALK_STOP;
	}
	if (m->is_database && !fsd_restore_is_linked(r, m))
		r->unsound += !fsd_sink_check_database(&to, m->path, "restored");
	if (!S_ISDIR(m->type))
		*(m->is_database && !fsd_restore_is_linked(r, m) ? &r->databases : &r->files) += 1;
	return 0;
}

/* Fills r->directory with all members of a backup, or leaves it empty. Returns 0, or something else after an error message. */
static int unpack_backup(struct fsd_restore *r)
{
	struct fsd_staging staging;
	int rv;

	fsd_restore_find_obstacles(r, false);
	if (r->obstacles || fsd_staging_begin(&staging, r->directory))
		return FSD_EXIT_FAILED;
	r->mount_fd = staging.fd;
	staging.top = fsd_saved_top_of_list(fsd_tar_list(r->tar));
	fsd_saved_top_give(&staging.top, staging.fd); /* for the directories that have no member */
	rv = fsd_restore_read_source(r, "restoring", unpack_member) || fsd_restore_set_times(r);
	if (rv)
		fsd_complain("nothing was restored");
	if (fsd_staging_end(&staging, !rv) || rv)
		return FSD_EXIT_FAILED;
	fsd_restore_warn_of_flaws(r);
	r->is_rescue_copy = fsd_flag_at(fsd_tar_list(r->tar), FSD_TAR_HALF_RESTORED);
	return 0;
}

/* Fills r->directory with a moment of an archive, or leaves it empty. Returns 0, or something else after an error message. */
static int unpack_archive(struct fsd_restore *r, const struct fsd_restore_request *request)
{
	struct fsd_restored restored;

	if (fsd_restore_moment(request, r->directory, &restored))
		return FSD_EXIT_FAILED;
	fsd_progress_clear(r->progress);
	r->is_rescue_copy = fsd_restore_is_half_restored(&restored);
	r->omitted = restored.omitted;
	r->unsound += fsd_restore_warn_of_flaws(r);
	json_decref(TAKE_POINTER(r->omitted));
	r->databases = (unsigned)restored.databases;
	r->files = (unsigned)restored.files;
	fsd_restore_moment_text(&restored, r->taken);
	return 0;
}

int fsd_restore_into_directory(struct fsd_restore *r, const struct fsd_restore_options *a,
			       bool is_archive)
{
	if (remembers_node(a->target)) {
		fsd_complain("%s is the mount point of a node that is not mounted: mount it with "
			     "'dqlitefs mount' first, or give another directory",
			     a->target);
		return FSD_EXIT_FAILED;
	}
	/* A mistyped mount point must not pass for a restored cluster. Earlier releases accept an archive with --force. */
	if (a->is_exact || (a->mode == FSD_RESTORE_FORCE && !is_archive)) {
		fsd_complain("%s is not a dqlitefs mount: give the mount point, or leave out %s to "
			     "restore into an empty directory",
			     a->target, a->is_exact ? "--exact" : "--force");
		return FSD_EXIT_FAILED;
	}
	r->directory = a->target;
	r->force = false; /* the directory is empty */
	if (is_archive ? unpack_archive(r, &a->request)
		       : fsd_restore_use_backup(r, a->request.from.dir, unpack_backup))
		return FSD_EXIT_FAILED;
	if (r->is_rescue_copy) {
		fsd_complain("%s has those files, but only as a rescue copy", a->target);
		return FSD_EXIT_FAILED;
	}
	if (a->mode == FSD_RESTORE_FORCE)
		fsd_complain("%s is not a dqlitefs mount, so no cluster has got these files",
			     a->target);
	return fsd_restore_print_summary("restored", r->databases, r->files, r->taken) ||
	       r->unsound;
}
