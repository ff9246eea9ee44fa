/* See undo.h. */
#include "setup/undo.h"

#include <string.h>
#include "backup/backup.h"
#include "base/identity.h"
#include "client/client.h"
#include "client/health.h"
#include "daemon/data_disk.h"
#include "mount/users.h"
#include "raftlog.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/binds/bound.h"
#include "setup/data/directory.h"
#include "setup/data/old_data.h"
#include "setup/data/places.h"
#include "setup/data/removal.h"
#include "setup/data/unchanged.h"
#include "setup/remote_machines.h"
#include "setup/retry.h"
#include "setup/survey/checks.h"
#include "setup/survey/directory_users.h"
#include "setup/survey/network.h"
#include "setup/survey/shared_units.h"
#include "setup/units/application.h"
#include "setup/units/mount_only.h"
#include "setup/units/schedule.h"
#include "setup/units/services.h"
#include "supervise/base/kind.h"
#include "supervise/systemd/unit.h"
#include "supervise/workload.h"

#define SETTLE_MS 10000 /* for an election, and for the members' reports */
#define LOOK_US 100000

static const char *name_of(const struct fsd_job *job)
{
	return fsd_setup_application_name(&job->plan);
}

static size_t count_members(const json_t *status)
{
	return json_array_size(json_object_get(status, "members"));
}

static bool is_own(const json_t *status, const json_t *entry)
{
	return json_equal(json_object_get(entry, "node"), json_object_get(status, "node"));
}

/* ---- steps of every undo ------------------------------------------------------------------------ */

static bool start_node(struct fsd_job *job)
{
	const char *unit = fsd_service_unit(job, FSD_UNIT_NODE);

	return fsd_machine_unit_is_on(unit) || !fsd_job_announce(job, "start %s", unit) ||
	       fsd_machine_unit_turn_on(unit, false);
}

/* Stops the application and all services but the node. The archiver stops last, and so gets the application's last commits. */
static bool stop_services(struct fsd_job *job)
{
	return fsd_schedule_stop(job) && fsd_service_stop(job, FSD_UNIT_NOTIFY) &&
	       fsd_service_stop(job, FSD_UNIT_RUN) && fsd_setup_application_stop(job) &&
	       fsd_service_stop(job, FSD_UNIT_ADDRESS) && fsd_service_stop(job, FSD_UNIT_ARCHIVE);
}

static bool stop_node(struct fsd_job *job)
{
	return fsd_service_stop(job, FSD_UNIT_NODE);
}

/* Has this machine left with --force? Then it may have the only copy of the data. */
static bool has_left_by_force(const struct fsd_job *job)
{
	return job->request->is_forced && job->stage == FSD_STAGE_LEFT;
}

/* Moves the data directory aside, so that a later setup starts empty. Call it while the mount point still remembers it. */
static bool move_data_aside(struct fsd_job *job)
{
	const char *data = fsd_job_data(job);
	struct fsd_mountinfo mount;
	const bool is_disk = !fsd_mountinfo_at(data, &mount);
	const char *aside =
		is_disk ? fsd_old_data_name(data) : fsd_setup_free_name(data, ".before-undo");
	const char *advice = has_left_by_force(job)
				     ? ": keep it until you have checked another copy of the data"
				     : ", for you to delete";

	if (!fsd_setup_exists(fsd_setup_text("%s/" FSD_STATE_DIR, data)))
		return true;
	/* A rollback prepares a retry, but a full disk must not keep the application down. */
	if (is_disk && (!(job->is_rolling_back || job->request->restarts) ||
			(!job->request->is_dry_run && !fsd_old_data_move(data, aside)))) {
		fsd_setup_say("The data directory %s stays: empty it when you no longer need it.",
			      data);
		return true;
	}
	if (!fsd_job_announce(job, "move the data directory aside to %s%s", aside, advice))
		return true;
	if (!is_disk && !fsd_setup_rename(data, aside))
		return false;
	if (!fsd_setup_is_verbose())
		fsd_setup_say("The data directory is now %s%s.", aside, advice);
	return true;
}

/* In a rollback, moves aside the archive that this setup has begun, because the next cluster would find another's history there.
 * The other machines of a rollback leave with --restart, and only their warnings are shown. A failure stops no undo. */
static bool move_archive_aside(struct fsd_job *job)
{
	const char *archive = job->plan.of[FSD_PLAN_BEGUN_ARCHIVE], *aside;
	const bool is_wanted =
		job->is_rolling_back || (job->request->restarts && job->stage == FSD_STAGE_LEFT);

	job->plan.of[FSD_PLAN_BEGUN_ARCHIVE] = NULL; /* for a later setup, it is an old archive */
	if (!is_wanted || !archive || !fsd_setup_exists(archive) || fsd_directory_is_empty(archive))
		return true;
	aside = fsd_setup_free_name(archive, ".before-undo");
	if (!fsd_job_announce(job, "move the archive aside to %s", aside))
		return true;
	if (fsd_setup_rename(archive, aside))
		fsd_job_warn(job, fsd_setup_text("the archive that setup began is now %s.", aside));
	else
		fsd_job_warn(job, fsd_setup_text("empty %s before you run setup again.", archive));
	return true;
}

static bool free_mountpoint(struct fsd_job *job)
{
	return job->request->is_dry_run || !fsd_setup_exists(job->mountpoint) ||
	       fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("dqlitefs", "umount", "--force",
							       "--unprotect", job->mountpoint));
}

static bool put_in_place(struct fsd_job *job, const char *directory)
{
	return !directory || (!fsd_setup_exists(directory) && !job->request->is_dry_run) ||
	       !fsd_job_announce(job, "move %s to %s", directory, job->mountpoint) ||
	       fsd_setup_rename(directory, job->mountpoint);
}

static bool remove_files(struct fsd_job *job)
{
	static const char *const own[] = {"invitation", "secret", "secret.new", "trial"};

	for (enum fsd_service_id id = 0; id < FSD_UNITS; id++)
		if (!fsd_service_remove(job, id))
			return false;
	for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++) {
		const char *path = fsd_job_file(job, own[i]);

		if (fsd_setup_exists(path) && fsd_job_announce(job, "remove %s", path) &&
		    !fsd_setup_file_remove(path))
			return false;
	}
	return fsd_mount_only_unorder_engines(job) && fsd_service_unguard_node(job);
}

static bool remove_record(struct fsd_job *job)
{
	const char *path = fsd_job_file(job, "json");

	return !fsd_job_announce(job, "remove %s", path) || fsd_setup_file_remove(path);
}

static void conclude(const struct fsd_job *job, const char *text)
{
	fsd_setup_say("%s%s%s", fsd_setup_is_verbose() ? "\n" : "",
		      job->request->is_dry_run ? "Afterwards: " : "", text);
}

/* Says where the archive remains, which would cause `archive-shared` in the next cluster. The text covers all machines, because a
 * rollback does not show what the others print. */
static void mention_archive(const struct fsd_job *job)
{
	const char *archive = fsd_service_archive_directory(job);

	if (archive && fsd_setup_exists(archive))
		fsd_setup_say(
			"This cluster's archive is still in %s: move it away on every machine "
			"that has left,\nbefore you run setup there again.",
			archive);
}

/* An application that ends fails the undo only where it has the cluster's data. Elsewhere the undo may be a step of another
 * machine's command, which must continue. */
static void report_early_end(struct fsd_job *job, const char *cause, bool has_data)
{
	const char *line;

	if (!cause)
		return;
	line = fsd_setup_text(
		"%s did not keep running there (%s). See its log, and start it again.",
		name_of(job), cause);
	job->has_ended_early = has_data && !job->is_rolling_back;
	if (job->has_ended_early)
		fsd_setup_fail("the undo is complete, but %s", line);
	else
		fsd_setup_say("Warning: %s", line);
}

static bool has_run_whole(const struct fsd_job *job)
{
	return job->application.kind && fsd_plan_says(&job->plan, FSD_PLAN_WAS_RUNNING, "yes");
}

/* Starts what ran before setup. If that was only a part of the application, a failure is just a warning. */
static bool start_what_ran(struct fsd_job *job)
{
	if (has_run_whole(job))
		return fsd_setup_application_start(job);
	if (job->application.kind)
		FSD_EACH_MEMBER(member, &job->application)
			fsd_setup_application_resume_member(job, member);
	return true;
}

/* May anything run on this machine's own files once it has left? Imported directories stay empty. After --force, a restore may be
 * next. */
static bool may_use_own_files(const struct fsd_job *job)
{
	const char *const *of = job->plan.of;

	return !job->request->is_forced && of[FSD_PLAN_JOIN] && !of[FSD_PLAN_IMPORTED];
}

/* Gives a web server back to its other sites. What an earlier undo has held stays held. Returns the name of all that does. */
static const char *resume_shared_units(struct fsd_job *job)
{
	const char *held = NULL;

	if (!job->application.kind || !may_use_own_files(job) ||
	    !job->plan.of[FSD_PLAN_WAS_RUNNING])
		return name_of(job);
	FSD_EACH_MEMBER(member, &job->application) {
		const bool was_held = job->plan.of[FSD_PLAN_WAS_RETIRED] &&
				      !fsd_setup_application_member_ran(job, member);

		if (!was_held && fsd_shared_unit_is(job, member) && !fsd_workload_release(member))
			fsd_setup_application_resume_member(job, member);
		else
			held = held ? fsd_setup_text("%s + %s", held, member->id) : member->id;
	}
	return held ? held : name_of(job);
}

/* ---- the application has never used the mount --------------------------------------------------- */

static bool return_original(struct fsd_job *job)
{
	return put_in_place(job, job->plan.of[FSD_PLAN_ORIGINAL]);
}

static bool return_application(struct fsd_job *job)
{
	if (job->plan.of[FSD_PLAN_WAS_RETIRED]) {
		resume_shared_units(job);
		return fsd_job_enter(job, FSD_STAGE_RETIRED);
	}
	return fsd_setup_application_release(job) && start_what_ran(job) && remove_record(job);
}

static bool go_back(struct fsd_job *job)
{
	static fsd_step_fn *const steps[] = {
		stop_node,	  move_data_aside, free_mountpoint,    return_original,
		fsd_bound_return, remove_files,	   return_application, NULL,
	};
	static fsd_step_fn *const untouched[] = {remove_files, remove_record, NULL};
	const char *original = job->plan.of[FSD_PLAN_ORIGINAL];

	if (job->stage == FSD_STAGE_MOVING && !job->plan.of[FSD_PLAN_JOIN] && original &&
	    !fsd_setup_exists(original) && fsd_data_disk_has_node(fsd_job_data(job)))
		return fsd_setup_fail(
			"the original files are no longer in %s: move them back there", original);
	if (job->stage == FSD_STAGE_PLANNED
		    ? !fsd_job_walk(job, untouched)
		    : !fsd_job_enter(job, FSD_STAGE_RETURNING) || !fsd_job_walk(job, steps))
		return false;
	conclude(job, fsd_setup_text("%s and %s are as before setup.", fsd_places_name(job),
				     name_of(job)));
	if (has_run_whole(job) && job->stage == FSD_STAGE_RETURNING)
		report_early_end(job, fsd_setup_application_early_end(job),
				 !job->plan.of[FSD_PLAN_JOIN]);
	if (job->plan.of[FSD_PLAN_JOIN] && job->stage != FSD_STAGE_PLANNED)
		fsd_setup_say("This machine does not have the cluster's data. If '%s' on another "
			      "machine shows %s, remove it there.",
			      fsd_job_command(job, "member list"), job->plan.of[FSD_PLAN_LISTEN]);
	return true;
}

/* ---- other machines remain ---------------------------------------------------------------------- */

static bool hand_over(struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);

	return !fsd_says_at(status, "role", "leader") ||
	       !fsd_job_announce(job, "hand leadership over") ||
	       fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
			       FSD_STRV("dqlitefs", "transfer", job->mountpoint));
}

/* Makes the cluster forget an archive that only this machine writes. The others would warn of its archiver for ever. */
static bool forget_own_archive(struct fsd_job *job)
{
	const char *own = job->plan.of[FSD_PLAN_ARCHIVED];

	return !own || fsd_plan_says(&job->plan, FSD_PLAN_ARCHIVE, own) ||
	       fsd_service_forget_archive(job, NULL);
}

static bool remove_member(struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	char node[FSD_SHOWN_SIZE];

	return fsd_flag_at(status, "removed") ||
	       !fsd_job_announce(job, "remove this node from the cluster") ||
	       fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
			       FSD_STRV("dqlitefs", "member", "remove", job->mountpoint,
					fsd_client_text(status, "node", node)));
}

/* Puts a joined machine's original files back. The first machine's are an old state of the cluster's data, so they stay aside. */
static bool return_own_files(struct fsd_job *job)
{
	const char *original = job->plan.of[FSD_PLAN_ORIGINAL];

	if (!fsd_setup_is_mount_only(job))
		return !job->plan.of[FSD_PLAN_JOIN] || return_original(job);
	if (original && fsd_setup_exists(original))
		fsd_setup_say("The files from before setup are still in %s.", original);
	return fsd_mount_only_close_mountpoint(job);
}

/* Prints how to release a held unit without dqlitefs, because systemd skips it silently. A held container still starts by hand. */
static void tell_release_by_hand(const struct fsd_job *job)
{
	char command[FSD_RELEASE_COMMAND_SIZE];

	if (job->application.kind && !job->application.kind->is_container)
		fsd_setup_say("Or, if you have removed dqlitefs by then:\n  %s",
			      fsd_unit_release_command(&job->application, command));
}

static bool has_only_shared_units(struct fsd_job *job)
{
	if (!job->application.kind)
		return false;
	FSD_EACH_MEMBER(member, &job->application)
		if (!fsd_shared_unit_is(job, member))
			return false;
	return true;
}

/* Should the whole application be released? That allows a second instance on old files, so it needs a reason: a rollback,
 * --restart, or units that all serve something else too. The hold of an earlier undo outranks those. */
static bool returns_to_own_files(struct fsd_job *job)
{
	if (!may_use_own_files(job) || job->plan.of[FSD_PLAN_WAS_RETIRED])
		return false;
	if (job->is_rolling_back)
		return !fsd_setup_is_mount_only(job);
	return job->plan.of[FSD_PLAN_WAS_RUNNING] &&
	       (job->request->restarts || has_only_shared_units(job));
}

static bool resume_own_application(struct fsd_job *job)
{
	if (!fsd_setup_application_release(job) || !remove_record(job))
		return false;
	if (!job->request->is_dry_run)
		fsd_retry_save(job, &job->plan);
	conclude(
		job,
		"This machine has left the cluster, and has its own files from before setup again.");
	mention_archive(job);
	if (!start_what_ran(job))
		report_early_end(job, "it has not started", false);
	else if (has_run_whole(job)) {
		fsd_setup_say(
			"%s ran here before setup, so it is started again. It does not have the cluster's data.",
			name_of(job));
		report_early_end(job, fsd_setup_application_early_end(job), false);
	}
	return true;
}

/* Tells a machine that had a database of its own how to use that again. */
static void mention_own_files(struct fsd_job *job)
{
	if (may_use_own_files(job) && !job->request->is_dry_run &&
	    fsd_directory_has_database(fsd_places_replicated(job)))
		fsd_setup_say(
			"This machine's own files from before setup are back in %s.\n"
			"If setup began on the wrong machine, and they are the real data: undo the setup on all other machines, allow the start as shown above, start the application, and run setup here.",
			fsd_places_name(job));
}

static bool leave(struct fsd_job *job)
{
	static fsd_step_fn *const as_member[] = {fsd_schedule_stop,  hand_over,	    stop_services,
						 forget_own_archive, remove_member, NULL};
	static fsd_step_fn *const afterwards[] =
		{stop_services,	   stop_node,	    move_archive_aside,
		 move_data_aside,  free_mountpoint, return_own_files,
		 fsd_bound_return, remove_files,    NULL};
	const bool is_tiebreaker = fsd_job_is_tiebreaker(job);
	const bool is_alone = has_left_by_force(job); /* before the steps that tell the others */
	const char *others = fsd_remote_machines_names(job), *held;

	if (!fsd_directory_users_check_leaving(job))
		return false;
	if (job->stage != FSD_STAGE_LEFT &&
	    !(fsd_job_enter(job, FSD_STAGE_LEAVING) && fsd_job_walk(job, as_member) &&
	      fsd_job_enter(job, FSD_STAGE_LEFT)))
		return false;
	if (!fsd_job_walk(job, afterwards))
		return false;
	if (returns_to_own_files(job))
		return resume_own_application(job);
	held = resume_shared_units(job);
	if (!(is_tiebreaker ? remove_record(job) : fsd_job_enter(job, FSD_STAGE_RETIRED)))
		return false;
	if (is_alone)
		conclude(job, "This machine has left the cluster. Setup has not checked that "
			      "another machine has the data.");
	else
		conclude(job, "This machine has left the cluster. The application and its data are "
			      "on the other machines;\nthe last one on which you run --undo gets "
			      "the plain directory.");
	if (!is_alone && others && !job->plan.of[FSD_PLAN_JOIN])
		fsd_setup_say(
			"If you meant to end the cluster, and to keep the data on this machine:\n  %s --undo --machine %s",
			fsd_job_command(job, "setup"), fsd_setup_word(others));
	mention_archive(job);
	if (!is_tiebreaker && fsd_setup_is_mount_only(job))
		fsd_setup_say("To make %s an ordinary, empty directory here:\n  %s --undo --force",
			      job->mountpoint, fsd_job_command(job, "setup"));
	else if (!is_tiebreaker)
		fsd_setup_say(
			"Do not start %s here, because %s lacks that data. It no longer starts "
			"by itself.\nTo allow that again:\n  %s --undo --force",
			held, fsd_places_replicated(job)[0], fsd_job_command(job, "setup"));
	tell_release_by_hand(job);
	if (!is_tiebreaker && !fsd_setup_is_mount_only(job))
		mention_own_files(job);
	return true;
}

static bool release(struct fsd_job *job)
{
	if (!job->request->is_forced) {
		fsd_setup_say(
			"This machine has already left the cluster. To let %s start here again, "
			"without the cluster's data:\n  %s --undo --force",
			name_of(job), fsd_job_command(job, "setup"));
		tell_release_by_hand(job);
		return true;
	}
	if (fsd_setup_is_mount_only(job) && !free_mountpoint(job))
		return false;
	if (!remove_files(job) || !fsd_setup_application_release(job) || !remove_record(job))
		return false;
	conclude(job,
		 fsd_setup_text("%s may start here again, also at the next boot. It would be a "
				"second instance, with its own data in %s.",
				name_of(job), fsd_places_name(job)));
	return true;
}

/* ---- this is the last machine ------------------------------------------------------------------- */

static bool is_unused(const struct fsd_job *job)
{
	struct fsd_mountinfo mount;
	struct fsd_users users = {0};

	if (!fsd_mountinfo_at(job->mountpoint, &mount))
		fsd_users_find(mount.device, &users);
	if (!users.with_files.count)
		return true;
	fsd_result_blame(FSD_REASON_IN_USE);
	fsd_complain("%s is in use: stop %s", job->mountpoint, users.with_files.names);
	return false;
}

bool fsd_undo_is_unhindered(const struct fsd_job *job)
{
	return !fsd_setup_is_mount_only(job) || job->request->is_forced || is_unused(job);
}

static const char *export_of_mountpoint(struct fsd_job *job)
{
	const char **export = &job->plan.of[FSD_PLAN_EXPORT];

	if (!*export)
		*export = fsd_setup_free_name(job->mountpoint, FSD_EXPORT_SUFFIX);
	return *export;
}

static bool export_files(struct fsd_job *job)
{
	return fsd_places_is_common(job) ||
	       !fsd_job_announce(job, "export the files to %s", export_of_mountpoint(job)) ||
	       (fsd_job_save(job) && fsd_bound_export_part(job, "", export_of_mountpoint(job)));
}

static const char *export_of(struct fsd_job *job, const char *path)
{
	return strcmp(path, job->mountpoint) ? fsd_setup_text("%s" FSD_EXPORT_SUFFIX, path)
					     : export_of_mountpoint(job);
}

static bool remove_earlier_exports(struct fsd_job *job)
{
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		if (!fsd_removal_of_tree(export_of(job, path)))
			return false;
	return true;
}

/* Renames unchanged originals to the exports' names. Before FSD_STAGE_EXPORTED, a repeated undo would remove them there. */
static bool use_originals(struct fsd_job *job)
{
	if (!job->plan.of[FSD_PLAN_UNCHANGED])
		return true;
	FSD_EACH_STRING(path, fsd_places_replicated(job)) {
		const char *original = fsd_places_aside(job, path);

		if (original && fsd_setup_exists(original) &&
		    fsd_job_announce(job, "take %s, because nothing has changed since its import",
				     original) &&
		    !fsd_setup_rename(original, export_of(job, path)))
			return false;
	}
	fsd_setup_say("Nothing has changed since the import, so the original files return.");
	return true;
}

static bool has_room_for_export(struct fsd_job *job)
{
	const char *hidden = fsd_setup_text("%s/" FSD_LAYOUT_HIDDEN, job->mountpoint);
	AUTO_STRV const char **skipped =
		fsd_strv_concat(FSD_STRV(hidden), fsd_plan_list(&job->plan, FSD_PLAN_LEAVE));

	return fsd_bound_check_room(job) &&
	       (fsd_places_is_common(job) ||
		fsd_directory_can_be_copied(job->mountpoint, skipped,
					    fsd_setup_text("%s" FSD_EXPORT_SUFFIX,
							   job->mountpoint)));
}

/* Exports the files, and stops the node. Fails if anything is committed after the export has begun. */
static bool export_and_stop(struct fsd_job *job)
{
	json_auto_t *before = fsd_job_status(job);
	json_auto_t *after = NULL;
	bool is_unchanged;

	if (!job->request->is_dry_run && !is_unused(job))
		return false;
	is_unchanged = !job->request->is_dry_run && fsd_setup_is_unchanged(job);
	job->plan.of[FSD_PLAN_UNCHANGED] = is_unchanged ? "yes" : NULL;
	if (!is_unchanged && job->is_rolling_back && !has_room_for_export(job))
		return false;
	if (!is_unchanged && !(export_files(job) && fsd_bound_export(job)))
		return false;
	if (job->request->is_dry_run)
		return stop_node(job);
	after = fsd_job_status(job);
	if (!after || count_members(after) != 1 ||
	    !json_equal(json_object_get(before, "commit_index"),
			json_object_get(after, "commit_index")))
		return fsd_setup_fail("%s has changed during the export: stop the programs that "
				      "write there, such as scheduled jobs",
				      job->mountpoint);
	return is_unused(job) && stop_node(job) && (!is_unchanged || remove_earlier_exports(job));
}

static bool put_export_in_place(struct fsd_job *job)
{
	return put_in_place(job, job->plan.of[FSD_PLAN_EXPORT]);
}

/* Does the undo start the application at its end? A rollback starts only what ran before. */
static bool starts_application(const struct fsd_job *job)
{
	return job->application.kind &&
	       (!job->is_rolling_back || job->plan.of[FSD_PLAN_WAS_RUNNING]);
}

static bool start_application(struct fsd_job *job)
{
	return !starts_application(job) || fsd_setup_application_start(job);
}

static bool dissolve(struct fsd_job *job)
{
	static fsd_step_fn *const afterwards[] = {
		move_archive_aside,
		move_data_aside,
		free_mountpoint,
		put_export_in_place,
		fsd_bound_return,
		remove_files,
		fsd_setup_application_release,
		start_application,
		remove_record,
		NULL,
	};
	const char *early_end;

	if (job->stage != FSD_STAGE_EXPORTED &&
	    !(fsd_job_enter(job, FSD_STAGE_EXPORTING) && stop_services(job) &&
	      export_and_stop(job) && fsd_job_enter(job, FSD_STAGE_EXPORTED)))
		return false;
	if (!use_originals(job) || !fsd_job_walk(job, afterwards))
		return false;
	early_end = starts_application(job) ? fsd_setup_application_early_end(job) : NULL;
	conclude(job,
		 fsd_setup_text("%s %s with the current data%s.", fsd_places_name(job),
				job->plan.of[FSD_PLAN_DIRECTORIES] ? "are plain directories"
								   : "is a plain directory",
				starts_application(job) && !early_end
					? fsd_setup_text(", and %s is started on it", name_of(job))
					: ""));
	report_early_end(job, early_end, true);
	if (job->application.kind && job->plan.of[FSD_PLAN_JOIN])
		fsd_setup_say("Check that it also starts at boot on this machine.");
	if (job->plan.of[FSD_PLAN_ADDRESS] && !job->is_rolling_back)
		fsd_setup_say(
			"This machine no longer has the floating address %s. If clients should use "
			"this machine, give them its own address.",
			job->plan.of[FSD_PLAN_ADDRESS]);
	FSD_EACH_STRING(path, fsd_places_replicated(job)) {
		const char *original = fsd_places_aside(job, path);

		if (original && fsd_setup_exists(original))
			fsd_setup_say("The files from before setup are still in %s.", original);
	}
	mention_archive(job);
	return true;
}

/* ---- the choice --------------------------------------------------------------------------------- */

static const char *why_not_leave(const struct fsd_job *job, json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	const json_t *reports = json_object_get(status, "application");
	char text[FSD_SHOWN_SIZE];

	if (!json_is_object(json_object_get(status, "leader")) ||
	    json_is_string(json_object_get(status, "why_no_leader")))
		return fsd_setup_text(
			"this node reaches no majority, so its data may be old, and the application "
			"may run elsewhere: start the other machines. If they are gone for good, "
			"make this copy the only one, and undo again:\n  systemctl stop %s\n"
			"  dqlitefs recover --data %s --yes\nTo drop this copy instead, add --force",
			fsd_setup_word(fsd_service_unit(job, FSD_UNIT_NODE)),
			fsd_setup_word(fsd_job_data(job)));
	if (count_members(status) == 1)
		return fsd_job_is_tiebreaker(job)
			       ? "this tiebreaker has the last copy of the data: "
				 "let a server join first"
			       : NULL;
	if (job->is_rolling_back && !job->plan.of[FSD_PLAN_JOIN])
		return "other machines are still members, so the application stays in the cluster";
	FSD_EACH(member, members) {
		if (!is_own(status, member) && !fsd_flag_at(member, "connected"))
			return fsd_setup_text(
				"%s does not answer: start it, or if it is gone for good, "
				"run '%s %s'",
				fsd_client_text(member, "address", text),
				fsd_job_command(job, "member remove"), text);
	}
	for (size_t i = 0; fsd_setup_is_mount_only(job) && i < json_array_size(members); i++)
		if (!is_own(status, json_array_get(members, i)) &&
		    !fsd_flag_at(json_array_get(members, i), "tiebreaker"))
			return NULL;
	FSD_EACH(report, reports)
		if (!is_own(status, report) && !fsd_says_at(report, "state", "stopped"))
			return NULL;
	return fsd_job_is_tiebreaker(job)
		       ? NULL
		       : fsd_setup_text(
				 "no other machine can run the application, so this one must "
				 "be the last: run --undo on the others first (%s)",
				 fsd_network_others(fsd_job_members(status),
						    fsd_client_text(status, "address", text)));
}

/* Did the cluster ever admit this node? */
static bool has_joined(const struct fsd_job *job)
{
	struct fsd_identity identity;

	return job->plan.of[FSD_PLAN_JOIN] && fsd_job_identity(job, &identity) &&
	       identity.state == FSD_MEMBER;
}

static bool leave_alone(struct fsd_job *job)
{
	const bool has_data = fsd_data_disk_has_node(fsd_job_data(job));

	if (!fsd_job_enter(job, FSD_STAGE_LEFT) || !leave(job))
		return false;
	fsd_setup_say(
		"The other machines were not told. If they still run, remove this one there:\n"
		"  %s %s\nIf none is left, %s.",
		fsd_job_command(job, "member remove"), job->plan.of[FSD_PLAN_LISTEN],
		has_data ? "the only data is in the data directory that was kept here"
			 : "restore a backup, because this machine has lost its data");
	return true;
}

static bool may_dissolve(struct fsd_job *job)
{
	if (fsd_restore_is_unfinished(job->mountpoint, fsd_job_data(job)))
		return fsd_setup_fail(FSD_HALF_RESTORED
				      ": repeat that command, or accept the files as they are "
				      "with '%s --force'; then undo again",
				      fsd_job_command(job, "app start"));
	if (job->stage == FSD_STAGE_EXPORTING)
		return true;
	/* A rollback may need no room at all, which it knows only after the application has stopped. */
	return fsd_bound_check_export(job) && (job->is_rolling_back || has_room_for_export(job));
}

static bool leave_or_dissolve(struct fsd_job *job)
{
	const char *why =
		"the node does not answer: start it, or add --force to drop its data. If an option keeps it from starting, change that with setup first";
	const bool has_started = start_node(job);
	const uint64_t until_ms = rlog_clock_ms() + SETTLE_MS;

	while (has_started && rlog_clock_ms() < until_ms) {
		json_auto_t *status = fsd_job_status(job);

		if (fsd_flag_at(status, "removed"))
			return fsd_job_enter(job, FSD_STAGE_LEFT) && leave(job);
		if (!status && job->request->is_dry_run)
			break;
		why = status ? why_not_leave(job, status) : why;
		if (!why && count_members(status) > 1)
			return fsd_undo_is_unhindered(job) && leave(job);
		if (!why)
			return may_dissolve(job) && fsd_directory_users_check_export(job) &&
			       dissolve(job);
		usleep(LOOK_US);
	}
	if (job->stage == FSD_STAGE_MOVING) /* it has never had the cluster's data */
		return go_back(job);
	return job->request->is_forced ? leave_alone(job) : fsd_setup_fail("%s", why);
}

static bool end_addition(struct fsd_job *job)
{
	if (!fsd_bound_take_back(job))
		return false;
	conclude(
		job,
		fsd_setup_text(
			"The unfinished change has ended, and this machine replicates %s.\nRun '%s' to keep it like that, or add --undo to leave the cluster.",
			fsd_places_name(job), fsd_job_command(job, "setup")));
	return true;
}

bool fsd_undo(struct fsd_job *job)
{
	job->plan = job->record;
	if (!fsd_setup_application_find_if_any(job) || !fsd_service_check_daemon(job) ||
	    !fsd_checks_unused_since_move(job))
		return false;
	if (fsd_places_is_adding(job))
		return end_addition(job);
	switch (job->stage) {
	case FSD_STAGE_MOVING:
		return has_joined(job) ? leave_or_dissolve(job) : go_back(job);
	case FSD_STAGE_PLANNED:
	case FSD_STAGE_RETURNING:
		return go_back(job);
	case FSD_STAGE_LEFT:
		return leave(job);
	case FSD_STAGE_RETIRED:
		return release(job);
	case FSD_STAGE_EXPORTED:
		return dissolve(job);
	default:
		return leave_or_dissolve(job);
	}
}
