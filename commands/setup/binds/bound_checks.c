/* Checks the directories that are to be bound, before anything moves. See bound.h. */
#include <libgen.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/paths.h"
#include "client/client.h"
#include "client/sources.h"
#include "client/units.h"
#include "setup/base/files.h"
#include "setup/binds/bound.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/data/restored.h"

#define PATH_BYTES_MAX 220 /* with a suffix, it becomes one name */

static bool overlap(const char *a, const char *b)
{
	return a && b && (fsd_path_within(a, b) || fsd_path_within(b, a));
}

static bool check_path(const struct fsd_job *job, const struct fsd_binding *b)
{
	char path[PATH_MAX];

	if (strlen(b->path) > PATH_BYTES_MAX)
		return fsd_setup_fail(
			"the path %s is too long: move the directory, and leave a symbolic link in its place",
			b->path);
	if (!fsd_path_resolve(b->path, path) && strcmp(path, b->path) != 0)
		return fsd_setup_fail(
			"%s leads over a symbolic link here, but not on the first machine: make it a directory",
			b->path);
	FSD_EACH_BINDING(other, job) {
		if (other->is_left != b->is_left || !strcmp(other->path, b->path))
			continue;
		if (overlap(b->path, other->path))
			return fsd_setup_fail("%s and %s lie in each other: give only one of them",
					      b->path, other->path);
		if (!strcmp(b->source, other->source))
			return fsd_setup_fail(
				"%s and %s would both be kept in %s: rename one of them", b->path,
				other->path, b->source);
	}
	return true;
}

bool fsd_bound_check_folder(const struct fsd_binding *b)
{
	const char *folder = dirname(fsd_setup_text("%s", b->source));
	struct stat st;

	return lstat(folder, &st) || fsd_sources_are_roots(&st) ||
	       fsd_setup_fail(
		       "%s is to hold the files of %s, but is no directory that only root can change: remove it, or if setup has made it, give it the owner root and the mode 700",
		       folder, b->path);
}

/* Checks the folder of the binding's source, unless the machine follows an invitation, whose sender has checked it. */
static bool check_source(const struct fsd_job *job, const struct fsd_binding *b)
{
	return (!b->is_left && job->request->invitation) || fsd_bound_check_folder(b);
}

static bool check_directory(const struct fsd_job *job, const struct fsd_binding *b)
{
	const char *const own[] = {job->mountpoint, fsd_job_data(job),
				   job->plan.of[FSD_PLAN_ARCHIVE]};
	const char *aside = fsd_places_aside(job, b->path);
	char owner[PATH_MAX];

	for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
		if (overlap(b->path, own[i]))
			return fsd_setup_fail(
				"%s and %s must not lie in each other: give another directory",
				b->path, own[i]);
	if (b->is_ready)
		return true;
	snprintf(owner, sizeof(owner), "%s", b->path);
	if ((fsd_layout_find(owner, false) || fsd_units_is_set_up(owner)) &&
	    strcmp(owner, job->mountpoint) != 0)
		return fsd_setup_fail(
			"%s belongs to another cluster: give first a directory that is set up already, or run 'dqlitefs setup %s --undo'",
			b->path, fsd_setup_word(b->path));
	if (aside && !fsd_setup_exists(aside) && fsd_places_imports(job, b) &&
	    fsd_places_is_in_cluster(job, b))
		return fsd_setup_fail(
			"the original files are no longer in %s, and setup has not finished: move them back there",
			aside);
	if (!aside || !fsd_setup_exists(aside))
		return fsd_directory_can_be_replaced(b->path);
	return !fsd_setup_exists(b->path) || fsd_path_is_empty(b->path) ||
	       fsd_setup_fail(
		       "%s has got files since setup moved it to %s: put the current ones in the latter, and leave the former empty",
		       b->path, aside);
}

static bool is_new(const struct fsd_job *job, const struct fsd_binding *b)
{
	return !b->is_ready &&
	       !fsd_plan_has(&job->record, b->is_left ? FSD_PLAN_LEAVE : FSD_PLAN_DIRECTORIES,
			     b->path);
}

/* Does this run add the replicated directory that contains the left path `b`? A path that was left while it lay outside may
 * be a file. */
static bool comes_inside(const struct fsd_job *job, const struct fsd_binding *b)
{
	const char *around = fsd_places_around(job, b->path);

	return strcmp(around, job->mountpoint) != 0 &&
	       !fsd_plan_has(&job->record, FSD_PLAN_DIRECTORIES, around);
}

static bool check_left_folder(const struct fsd_job *job, const struct fsd_binding *b)
{
	struct fsd_mountinfo mount;
	struct stat st;

	if (!is_new(job, b) && !comes_inside(job, b))
		return true;
	if (lstat(b->path, &st))
		return job->request->invitation ||
		       fsd_restored_find(job, fsd_places_around(job, b->path)) ||
		       fsd_setup_exists(dirname(fsd_setup_text("%s", b->path))) ||
		       fsd_setup_fail("%s does not exist: correct --leave, or create that folder",
				      b->path);
	if (!S_ISDIR(st.st_mode))
		return fsd_setup_fail(
			"%s is no folder: keep single files on each machine with --mount-option %s",
			b->path,
			fsd_setup_word(fsd_setup_text("local=%s", strrchr(b->path, '/') + 1)));
	if (!fsd_mountinfo_at(b->path, &mount))
		return fsd_setup_fail(
			"another file system is mounted at %s: unmount it, and mount it at %s after setup",
			b->path, b->source);
	return !fsd_setup_exists(b->source) ||
	       fsd_setup_fail("%s is to hold the files of %s, but exists already: move it away",
			      b->source, b->path);
}

/* ---- where the data comes from ------------------------------------------------------------------ */

/* Refuses unless every member reports its options. */
static bool check_members(const struct fsd_job *job, const json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	char text[FSD_SHOWN_SIZE];

	FSD_EACH(member, members) {
		if (!json_object_get(json_object_get(json_object_get(status, "facts"),
						     fsd_client_text(member, "node", text)),
				     "options"))
			return fsd_setup_fail(
				"%s does not answer, so it could start the application without the new directory: start it, and see '%s'",
				fsd_client_text(member, "address", text),
				fsd_job_command(job, "status"));
	}
	return true;
}

static bool check_cluster(const struct fsd_job *job, const struct fsd_binding *b)
{
	json_auto_t *status =
		fsd_client_ask(fsd_job_data(job), json_pack("{s:s}", "command", "status"));
	char own[FSD_SHOWN_SIZE];

	if (!status)
		return fsd_setup_fail(
			"the node does not answer: start it, and repeat this command");
	if (!fsd_job_is_single(job) || fsd_says_at(status, "role", "leader"))
		return b->is_left || check_members(job, status);
	if (!fsd_places_aside(job, b->path) && !(b->is_left && fsd_setup_exists(b->source)))
		return fsd_setup_fail(
			"all machines get the leader's files of %s: if this machine has the right ones, run '%s --to %s', and repeat this command here; otherwise repeat it on the leader",
			b->path, fsd_job_command(job, "transfer"),
			fsd_client_text(status, "address", own));
	return fsd_setup_fail(
		"this machine must lead to finish with %s: run '%s --to %s', and repeat this command",
		b->path, fsd_job_command(job, "transfer"), fsd_client_text(status, "address", own));
}

/* Refuses or warns if a new directory may get the wrong machine's files. After a failover, a forgotten directory has its real
 * files on the first machine. That machine's dry run, which precedes a change through ssh, can still prevent the import. */
static bool check_other_copies(struct fsd_job *job, const struct fsd_binding *b)
{
	const bool is_first = !job->plan.of[FSD_PLAN_JOIN];
	const bool is_there = fsd_places_is_in_cluster(job, b);

	if (job->stage != FSD_STAGE_MOVED || b->is_left || !is_new(job, b))
		return true;
	if (!job->request->invitation && !is_there) {
		if (!is_first)
			fsd_job_warn(
				job,
				fsd_setup_text(
					"all machines get this machine's files of %s, but the application began on another one.\n"
					"Look at the files that the others move aside, before you delete them.",
					b->path));
		return true;
	}
	if (!fsd_setup_exists(b->path) || fsd_path_is_empty(b->path))
		return true;
	if (is_first && !is_there)
		return fsd_setup_fail(
			"the application began on this machine, and the leader's files would replace those in %s: to keep them, run '%s --to %s', and add the directory here; otherwise move them away",
			b->path, fsd_job_command(job, "transfer"),
			job->plan.of[job->plan.of[FSD_PLAN_ADVERTISE] ? FSD_PLAN_ADVERTISE
								      : FSD_PLAN_LISTEN]);
	fsd_job_warn(
		job,
		fsd_setup_text(
			"this machine's files of %s are moved aside. If the application needs them, copy them to the leader.",
			b->path));
	return true;
}

static bool choose_origin(struct fsd_job *job, const struct fsd_binding *b)
{
	const bool is_there = !b->is_left && fsd_places_is_in_cluster(job, b);

	if (b->is_ready || is_there)
		return true;
	if (is_new(job, b) && !job->request->invitation) {
		if (job->stage == FSD_STAGE_MOVING)
			return fsd_setup_fail(
				"setup has not finished: run '%s' first, and add %s afterwards",
				fsd_job_command(job, "setup"), b->path);
		if (!b->is_left && !fsd_setup_exists(b->path) && !fsd_restored_find(job, b->path))
			return fsd_setup_fail(
				"%s does not exist: give a directory with the application's data, or create it. If the data is on another machine, run setup there",
				b->path);
		fsd_plan_add(&job->plan, FSD_PLAN_IMPORTED, FSD_STRV(b->path));
	}
	if (job->stage != FSD_STAGE_MOVED || !fsd_places_imports(job, b))
		return true;
	return check_cluster(job, b);
}

static bool check_lists(const struct fsd_job *job)
{
	const struct fsd_plan *given = &job->request->given;

	if (fsd_job_is_tiebreaker(job) &&
	    (given->of[FSD_PLAN_DIRECTORIES] || given->of[FSD_PLAN_LEAVE]))
		return fsd_setup_fail(
			"a tiebreaker has no files of the application: give the directories on the leader");
	FSD_EACH_STRING(path, fsd_plan_list(&job->plan, FSD_PLAN_BOUND))
		if (!fsd_plan_has(&job->plan, FSD_PLAN_DIRECTORIES, path) &&
		    !fsd_plan_has(&job->plan, FSD_PLAN_LEAVE, path))
			return fsd_setup_fail(
				"the invitation lacks %s: run '%s --keep-options' here, and pass this machine's invitation to the others",
				path, fsd_job_command(job, "setup"));
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		if (fsd_plan_has(given, FSD_PLAN_LEAVE, path))
			return fsd_setup_fail(
				"%s is replicated as a whole: give --leave a folder inside it",
				path);
	return true;
}

static bool check_links(const struct fsd_job *job)
{
	char target[PATH_MAX];

	if (!job->request->invitation || fsd_job_is_tiebreaker(job) ||
	    !fsd_job_sets(job, FSD_PLAN_LINK))
		return true;
	FSD_EACH_STRING(link, fsd_plan_list(&job->plan, FSD_PLAN_LINK))
		if (fsd_path_resolve(link, target) ||
		    !fsd_strv_contains(fsd_places_replicated(job), target))
			return fsd_setup_fail(
				"on the first machine %s leads to %s, but not here, so the application could miss the mount: create the same symbolic link, and its target",
				link,
				job->plan.of[FSD_PLAN_DIRECTORIES]
					? "a replicated directory"
					: job->plan.of[FSD_PLAN_DIRECTORY]);
	return true;
}

/* Warns if the mount option local= names a folder. It matches the names of files, so it does nothing for those in a folder. */
static void warn_of_local_folders(struct fsd_job *job, const char *option)
{
	char *rest = fsd_setup_text("%s", option);

	if (strcmp(strsep(&rest, "="), "local") != 0)
		return;
	FSD_EACH_PART(name, rest, ", ")
		FSD_EACH_STRING(top, fsd_places_replicated(job)) {
			const char *path = fsd_setup_text("%s/%s", top, name);

			if (!access(fsd_setup_text("%s/.", path), F_OK))
				fsd_job_warn(
					job,
					fsd_setup_text(
						"local=%s does not apply to the files in that folder. Use: --leave %s",
						name, fsd_setup_word(path)));
		}
}

bool fsd_bound_check(struct fsd_job *job)
{
	FSD_EACH_STRING(option, fsd_plan_list(&job->request->given, FSD_PLAN_MOUNT_OPTION))
		warn_of_local_folders(job, option);
	if (!check_lists(job) || !check_links(job) || !fsd_restored_check(job))
		return false;
	FSD_EACH_BINDING(b, job)
		if ((!b->is_ready && !(check_path(job, b) && check_source(job, b))) ||
		    !(b->is_left ? check_left_folder(job, b) : check_directory(job, b)) ||
		    !choose_origin(job, b) || !check_other_copies(job, b))
			return false;
	return true;
}
