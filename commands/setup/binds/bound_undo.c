/* Returns the bound directories and the left folders to their paths, for an undo. See bound.h.
 *
 * Each export lies beside its directory, so one rename puts it in place on any file system. */
#include <fcntl.h>
#include <libgen.h>
#include <string.h>
#include "base/paths.h"
#include "client/bindings.h"
#include "client/cli.h"
#include "client/sources.h"
#include "mount/beneath.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/binds/bound.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/data/removal.h"
#include "setup/units/mount_only.h"

static const char *export_of(const struct fsd_binding *b)
{
	return fsd_setup_text("%s" FSD_EXPORT_SUFFIX, b->path);
}

/* Refuses a source that another user could have replaced. The export takes the place of the bind, so it needs the same trust. */
static bool check_source(const struct fsd_binding *b)
{
	AUTO_CLOSE const int fd = fsd_sources_open(b);
	const char *folder = dirname(fsd_setup_text("%s", b->source));

	if (fd == FSD_SOURCES_REFUSED || fd == -ELOOP || fd == -ENOTDIR)
		return fsd_setup_fail(FSD_SOURCES_REFUSAL, folder, b->path);
	return true;
}

bool fsd_bound_check_export(struct fsd_job *job)
{
	char error[FSD_ERRMSG_SIZE];

	if (fsd_bindings_check_known(job->mountpoint, error)) {
		fsd_complain("%s", error);
		return false;
	}
	FSD_EACH_BINDING(b, job)
		if (!b->is_left && !check_source(b))
			return false;
	return true;
}

bool fsd_bound_check_room(struct fsd_job *job)
{
	FSD_EACH_BINDING(b, job)
		if (!b->is_left && !fsd_directory_can_be_copied(b->source, NULL, export_of(b)))
			return false;
	return true;
}

bool fsd_bound_export(struct fsd_job *job)
{
	FSD_EACH_BINDING(b, job)
		if (!b->is_left && fsd_job_announce(job, "export the files to %s", export_of(b)) &&
		    !fsd_bound_export_part(job, fsd_places_below(job, b->path), export_of(b)))
			return false;
	return true;
}

/* Moves `files` to `path`, in place of the placeholder. `files` may be NULL, or in place already. */
static bool return_directory(struct fsd_job *job, const char *path, const char *files)
{
	AUTO_CLOSE const int fd =
		job->request->is_dry_run ? -1 : fsd_path_open(path, O_RDONLY | O_DIRECTORY);

	if (fd >= 0)
		fsd_beneath_unprotect(fd);
	return !files || (!fsd_setup_exists(files) && !job->request->is_dry_run) ||
	       !fsd_job_announce(job, "move %s to %s", files, path) ||
	       fsd_setup_rename(files, path);
}

static bool is_without_links(const char *path)
{
	char real[PATH_MAX];

	return !fsd_path_resolve(path, real) && !strcmp(real, path);
}

/* Moves this machine's files of a left folder back, or says where they stay. The cluster has files there too if a machine ran
 * without the bind, or an older backup was restored. */
static bool return_left_folder(struct fsd_job *job, const struct fsd_binding *b)
{
	const bool is_closed = job->stage == FSD_STAGE_LEFT && fsd_setup_is_mount_only(job);
	const bool has_place = job->request->is_dry_run ||
			       (fsd_setup_exists(b->path)
					? fsd_path_is_empty(b->path)
					: fsd_setup_exists(dirname(fsd_setup_text("%s", b->path))));

	if (fsd_setup_exists(b->source) &&
	    (is_closed || !has_place || !is_without_links(b->path) || !is_without_links(b->source)))
		fsd_setup_say("This machine's files of %s stay in %s.", b->path, b->source);
	else if (!return_directory(job, b->path, b->source))
		return false;
	if (!job->request->is_dry_run)
		rmdir(dirname(fsd_setup_text("%s", b->source))); /* if it is empty now */
	return true;
}

/* The files that return to a bound directory, or NULL. An imported original is outdated, so it stays aside. */
static const char *files_for(const struct fsd_job *job, const struct fsd_binding *b)
{
	if (job->stage == FSD_STAGE_EXPORTED)
		return export_of(b);
	return job->stage == FSD_STAGE_LEFT && fsd_places_imports(job, b)
		       ? NULL
		       : fsd_places_aside(job, b->path);
}

bool fsd_bound_return(struct fsd_job *job)
{
	if (!job->request->is_dry_run)
		fsd_bindings_detach(job->mountpoint);
	FSD_EACH_BINDING(b, job)
		if (!(b->is_left ? return_left_folder(job, b)
				 : return_directory(job, b->path, files_for(job, b))))
			return false;
	if (!job->request->is_dry_run && fsd_places_is_common(job)) {
		rmdir(job->mountpoint);
		rmdir(FSD_COMMON_MOUNTS);
	}
	return true;
}

/* ---- an addition that has not finished ---------------------------------------------------------- */

static bool has_changed_cluster(const struct fsd_job *job, const struct fsd_binding *b)
{
	if (!fsd_places_imports(job, b))
		return false;
	return b->is_left ? fsd_places_is_moved(job, fsd_places_around(job, b->path)) &&
				    fsd_setup_exists(b->source)
			  : fsd_places_is_in_cluster(job, b);
}

static void forget(struct fsd_job *job, const struct fsd_binding *b)
{
	const enum fsd_plan_key key = b->is_left ? FSD_PLAN_LEAVE : FSD_PLAN_DIRECTORIES;
	char target[PATH_MAX];

	fsd_plan_remove(&job->plan, FSD_PLAN_ASIDE, fsd_places_aside(job, b->path));
	fsd_plan_remove(&job->plan, FSD_PLAN_IMPORTED, b->path);
	fsd_plan_remove(&job->plan, key, b->path);
	FSD_EACH_STRING(link, fsd_plan_list(&job->plan, FSD_PLAN_LINK))
		if (!fsd_path_resolve(link, target) && !strcmp(target, b->path))
			fsd_plan_remove(&job->plan, FSD_PLAN_LINK, link);
}

bool fsd_bound_take_back(struct fsd_job *job)
{
	FSD_EACH_BINDING(b, job)
		if (!b->is_ready && has_changed_cluster(job, b) && !job->request->is_forced)
			return fsd_setup_fail(
				"the files of %s have moved already: run '%s' to finish that first",
				b->path, fsd_job_command(job, "setup"));
	FSD_EACH_BINDING(b, job) {
		if (b->is_ready)
			continue;
		if (!(b->is_left ? return_left_folder(job, b)
				 : return_directory(job, b->path, fsd_places_aside(job, b->path))))
			return false;
		if (!job->request->is_dry_run) /* a draft that stays only takes room */
			fsd_removal_of_tree(fsd_setup_text("%s" FSD_LAYOUT_DRAFT, b->source));
		forget(job, b);
	}
	return fsd_job_save(job) && (fsd_bound_resume(job) || job->request->is_forced);
}
