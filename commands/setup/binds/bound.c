/* Moves directories into the mount, and binds them to their paths. See bound.h. */
#include "setup/binds/bound.h"

#include <fcntl.h>
#include <libgen.h>
#include <string.h>
#include <sys/stat.h>
#include "base/json.h"
#include "base/paths.h"
#include "base/selinux.h"
#include "client/bindings.h"
#include "client/cli.h"
#include "client/maintenance.h"
#include "client/sources.h"
#include "mount/beneath.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/data/copy.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/data/removal.h"
#include "setup/data/restored.h"
#include "setup/units/application.h"

static bool make_folder_of(const struct fsd_binding *b)
{
	return fsd_setup_make_directory(dirname(fsd_setup_text("%s", b->source)), 0700) &&
	       fsd_bound_check_folder(b);
}

/* Makes the directory of an export, with the SELinux label of `source`. Its files inherit that. */
static bool make_export(const char *draft, const char *source)
{
	AUTO_CLOSE int fd = -1;

	if (!fsd_setup_make_directory(draft, 0700))
		return false;
	fd = fsd_path_open(draft, O_RDONLY | O_DIRECTORY);
	fsd_selinux_copy_label(source, fd);
	return true;
}

bool fsd_bound_export_part(const struct fsd_job *job, const char *below, const char *draft)
{
	const char *source = fsd_setup_text("%s/%s", job->mountpoint, below);

	/* An earlier attempt may have files that the application has removed since. */
	return fsd_removal_of_tree(draft) && make_export(draft, source) &&
	       fsd_setup_copy(job, below, draft, false) && fsd_directory_make_like(draft, source);
}

/* ---- the application of a cluster that runs already --------------------------------------------- */

bool fsd_bound_pause(struct fsd_job *job)
{
	bool must_stop;
	unsigned reasons;

	if (job->stage != FSD_STAGE_MOVED || !*fsd_places_pending(job))
		return true;
	must_stop = fsd_setup_application_runs(job);
	FSD_EACH_BINDING(b, job)
		must_stop |= !b->is_ready && fsd_places_imports(job, b);
	if (job->plan.of[FSD_PLAN_RUN_SUM]) /* a new `run` forgets that its proof has failed */
		job->plan.of[FSD_PLAN_RUN_SUM] = "unknown";
	if (!must_stop || !job->application.kind ||
	    !fsd_job_announce(job, "stop the application on all machines"))
		return true;
	if (fsd_maintenance_get(job->mountpoint, FSD_MAINTENANCE_OPERATOR, &reasons))
		return false;
	if (!(reasons & FSD_MAINTENANCE_OPERATOR))
		job->plan.of[FSD_PLAN_PAUSED] = "yes";
	return fsd_job_save(job) &&
	       !fsd_maintenance_begin(job->mountpoint, FSD_MAINTENANCE_OPERATOR, NULL) &&
	       fsd_setup_application_stop(job);
}

bool fsd_bound_resume(struct fsd_job *job)
{
	if (!job->plan.of[FSD_PLAN_PAUSED] || !fsd_job_announce(job, "resume the application"))
		return true;
	if (fsd_maintenance_end(job->mountpoint, FSD_MAINTENANCE_OPERATOR, NULL))
		return false;
	job->plan.of[FSD_PLAN_PAUSED] = NULL;
	return fsd_job_save(job);
}

/* ---- this machine's files ----------------------------------------------------------------------- */

static bool make_placeholder(struct fsd_job *job, const char *path)
{
	AUTO_CLOSE int fd = -1;
	int rv;

	if (!fsd_setup_make_directory(path, 0555))
		return false;
	fd = fsd_path_open(path, O_RDONLY | O_DIRECTORY);
	rv = fd < 0 ? -errno : fsd_beneath_protect(fd);
	if (rv && rv != -EALREADY)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"cannot protect %s (%s), so root can write there while the node is stopped.",
				path, strerror(-rv)));
	fsync(fd);
	return true;
}

/* Moves a directory aside, and leaves a placeholder. Even an empty or a missing one moves, so that the two are never confused. */
static bool move_directory(struct fsd_job *job, const char *path)
{
	const char *aside = fsd_places_aside(job, path);

	if (!aside) {
		aside = fsd_setup_free_name(path, FSD_ASIDE_SUFFIX);
		fsd_plan_add(&job->plan, FSD_PLAN_ASIDE, FSD_STRV(aside));
	}
	if (!fsd_setup_exists(aside) && fsd_job_announce(job, "move %s aside to %s", path, aside) &&
	    !(fsd_job_save(job) && fsd_setup_make_parents(fsd_setup_text("%s/", path)) &&
	      fsd_setup_rename(path, aside)))
		return false;
	return job->request->is_dry_run || make_placeholder(job, path);
}

static bool move_left_folder(struct fsd_job *job, const struct fsd_binding *b)
{
	const char *around = fsd_places_around(job, b->path),
		   *aside = fsd_places_aside(job, around);
	const char *folder = aside ? fsd_setup_text("%s%s", aside, b->path + strlen(around)) : NULL;

	return !fsd_job_announce(job, "keep %s on this machine, in %s", b->path, b->source) ||
	       fsd_places_is_moved(job, around) || !folder || !fsd_setup_exists(folder) ||
	       (make_folder_of(b) && fsd_setup_rename(folder, b->source));
}

bool fsd_bound_move_aside(struct fsd_job *job)
{
	FSD_EACH_BINDING(b, job)
		if (!b->is_ready &&
		    !(b->is_left ? move_left_folder(job, b) : move_directory(job, b->path)))
			return false;
	return true;
}

/* ---- the cluster's files ------------------------------------------------------------------------ */

/* Imports `files` into `draft`. Restored files are read through a descriptor, in case their user swaps a folder on the way. */
static bool fill_draft(const struct fsd_job *job, const char *draft, const char *files,
		       bool are_restored)
{
	AUTO_CLOSE const int fd = are_restored ? fsd_restored_open(files) : -1;

	if (are_restored && fd < 0)
		return false;
	if (are_restored)
		files = fsd_setup_text("/proc/self/fd/%d", fd);
	return fsd_setup_copy(job, draft + strlen(job->mountpoint) + 1, files, true) &&
	       fsd_directory_make_like(draft, files);
}

/* Refuses a draft in another user's folder. The mount point's owner can replace that folder only while it is empty. */
static bool is_in_roots_folder(const char *draft)
{
	const char *folder = dirname(fsd_setup_text("%s", draft));
	AUTO_CLOSE const int fd = fsd_path_open(folder, O_PATH | O_DIRECTORY | O_NOFOLLOW);
	struct stat st;

	return (fd >= 0 && !fstat(fd, &st) && fsd_sources_are_roots(&st) &&
		!fstatat(fd, strrchr(draft, '/') + 1, &st, AT_SYMLINK_NOFOLLOW)) ||
	       fsd_setup_fail("another user has replaced %s: remove it, and repeat this command",
			      folder);
}

/* Makes this node the leader again, if only a leader can write. A new mount option restarts the node, and another one is elected. */
static bool regain_leadership(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);

	if (job->stage != FSD_STAGE_MOVED || !fsd_job_is_single(job) ||
	    fsd_flag_at(status, "leads"))
		return true;
	if (!fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("dqlitefs", "wait", job->mountpoint)))
		return false;
	if (fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("dqlitefs", "transfer", job->mountpoint,
							    "--to", fsd_text_at(status, "node"))))
		return true;
	/* The import needs no clients. */
	json_decref(status);
	status = fsd_job_status(job);
	return fsd_flag_at(status, "leads");
}

/* Imports a directory. A first setup always imports again: the original is current until its end, and may have been used. */
static bool import_directory(struct fsd_job *job, const struct fsd_binding *b)
{
	const char *draft = fsd_setup_text("%s" FSD_LAYOUT_DRAFT, b->source);
	const char *restored = fsd_restored_find(job, b->path);
	const char *files = restored ? restored : fsd_places_aside(job, b->path);

	if ((job->stage == FSD_STAGE_MOVED && fsd_places_is_in_cluster(job, b)) ||
	    !fsd_job_announce(job, "import %s", files))
		return true;
	job->has_imported = true;
	if (job->stage == FSD_STAGE_MOVING && !fsd_removal_of_tree(b->source))
		return false;
	return regain_leadership(job) && make_folder_of(b) && fsd_removal_of_tree(draft) &&
	       fsd_setup_make_directory(draft, 0700) && is_in_roots_folder(draft) &&
	       fill_draft(job, draft, files, restored) && fsd_setup_rename(draft, b->source);
}

/* Moves the files of a left folder from the cluster to this machine. The folder stays: the other machines bind theirs onto it. */
static bool take_out_of_mount(struct fsd_job *job, const struct fsd_binding *b)
{
	const char *draft = fsd_setup_text("%s" FSD_LAYOUT_DRAFT, b->source);
	const char *below = fsd_places_below(job, b->path);
	const char *folder = fsd_setup_text("%s/%s", job->mountpoint, below);

	if (!fsd_places_is_moved(job, fsd_places_around(job, b->path)) ||
	    !fsd_setup_exists(folder) ||
	    !fsd_job_announce(job, "move the files of %s out of the cluster", b->path))
		return true;
	if (!regain_leadership(job))
		return false;
	/* Only a copy that is known to exist allows the removal. A new one cannot replace an earlier one that has files. */
	if (access(b->source, F_OK) &&
	    !(make_folder_of(b) && fsd_bound_export_part(job, below, draft) &&
	      fsd_setup_rename(draft, b->source)))
		return false;
	return fsd_removal_of_content(folder);
}

bool fsd_bound_import(struct fsd_job *job)
{
	FSD_EACH_BINDING(b, job)
		if (!b->is_ready && fsd_places_imports(job, b) &&
		    !(b->is_left ? take_out_of_mount(job, b) : import_directory(job, b)))
			return false;
	return true;
}

bool fsd_bound_finish_move(struct fsd_job *job)
{
	const char *const *pending = fsd_places_pending(job);
	char error[FSD_ERRMSG_SIZE];
	int rv;

	FSD_EACH_BINDING(b, job)
		if (!b->is_ready)
			fsd_job_announce(job, "bind %s to %s", b->source, b->path);
	fsd_plan_add(&job->plan, FSD_PLAN_BOUND, pending);
	/* One write of the record makes the mount current for all directories. */
	if ((*pending || job->stage != FSD_STAGE_MOVED) && !fsd_job_enter(job, FSD_STAGE_MOVED))
		return false;
	if (job->request->is_dry_run || !fsd_places_bindings(job)->path[0])
		return true;
	rv = fsd_bindings_ensure(job->mountpoint, error);
	if (!rv || (rv == -EAGAIN && !*pending)) /* this run may be meant to mend the node */
		return true;
	fsd_complain("%s", error);
	return false;
}
