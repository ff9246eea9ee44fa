/* See rollback.h. */
#include "setup/rollback.h"

#include "client/client.h"
#include "conditions/inquiry.h"
#include "setup/base/files.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/binds/bound.h"
#include "setup/data/places.h"
#include "setup/remote_machines.h"
#include "setup/retry.h"
#include "setup/steps.h"
#include "setup/undo.h"
#include "setup/units/application.h"
#include "setup/units/members.h"
#include "setup/units/mount_only.h"
#include "setup/units/services.h"

static struct {
	struct fsd_plan plan; /* before the steps have added their progress */
	bool is_untouched;    /* the machine had no unfinished setup */
	bool is_first;	      /* no earlier run has ended with the application on the mount */
	bool can_revert;
	const char *const *running; /* the units or containers that the run adds, and that ran */
} before;

static bool serves(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);

	if (!json_is_object(json_object_get(status, "leader")))
		return false;
	FSD_EACH(report, json_object_get(status, "application"))
		if (fsd_says_at(report, "state", "running"))
			return true;
	return fsd_mount_only_is_recorded(job) ||
	       json_is_object(json_object_get(status, "maintenance"));
}

static const char *down_part_of(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	const json_t *part = fsd_member_down_part(status, json_object_get(status, "leader"));

	return part ? fsd_setup_text("%s", fsd_text_at(part, "name")) : NULL;
}

void fsd_rollback_prepare(struct fsd_job *job)
{
	before.plan = job->plan;
	before.is_untouched = job->stage == FSD_STAGE_PLANNED;
	before.is_first = fsd_job_is_first(job);
	job->is_all_or_nothing = before.is_untouched;
	if (before.is_first || job->request->is_dry_run)
		return;
	job->was_down = !serves(job);
	job->down_part = down_part_of(job);
	/* After an operator has moved the node, the record's address no longer works. */
	before.can_revert = !job->was_down && !fsd_job_edited_listen(job);
	before.running = fsd_members_added_and_running(job);
}

/* ---- a first setup ------------------------------------------------------------------------------ */

/* Starts the application on the mount again, after an undo that could not export its writes. The mount is still current. */
static void resume_on_mount(struct fsd_job *job)
{
	fsd_setup_fail(
		"the files stay in the cluster, so setup starts the application there again");
	job->is_rolling_back = false;
	if (fsd_job_enter(job, FSD_STAGE_MOVED))
		fsd_steps_build(job);
}

static bool undo_here(struct fsd_job *job)
{
	const struct fsd_setup_request *typed = job->request;
	static struct fsd_setup_request request;

	request = *typed;
	request.undoes = true;
	job->request = &request;
	fsd_setup_application_forget(job);
	if (fsd_job_open(job, job->mountpoint) && fsd_undo(job))
		return true;
	job->request = typed;
	if (job->stage == FSD_STAGE_EXPORTING)
		resume_on_mount(job);
	return false;
}

/* If the cluster has two members and no leader, recovers it with this node as its only member. That loses nothing, because each
 * commit of a cluster of two is on both disks. */
static bool outlive_second_member(struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);

	if (json_array_size(json_object_get(status, "members")) != 2 ||
	    json_is_object(json_object_get(status, "leader")))
		return true;
	fsd_setup_say(
		"The second machine is lost, so this one continues alone. Its undo will need --force.");
	return fsd_service_stop(job, FSD_UNIT_RUN) && fsd_service_stop(job, FSD_UNIT_NODE) &&
	       fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("dqlitefs", "recover", "--data",
							       fsd_job_data(job), "--yes"));
}

static bool undo_all(struct fsd_job *job)
{
	const bool was_retired = job->plan.of[FSD_PLAN_WAS_RETIRED];
	const bool are_others_back = fsd_remote_machines_roll_back(job);

	if (job->stage == FSD_STAGE_PLANNED &&
	    (was_retired || !fsd_setup_exists(fsd_job_file(job, "json"))))
		return true;
	job->is_done_here = false;
	if (!(are_others_back || outlive_second_member(job)) || !undo_here(job))
		return false;
	job->is_done_here = true;
	if (!was_retired && fsd_retry_save(job, &before.plan) && !before.plan.of[FSD_PLAN_JOIN])
		fsd_setup_say(
			"To try again with the same options, or with some changed:\n  dqlitefs setup %s",
			fsd_setup_word(*fsd_places_replicated(job)));
	return are_others_back;
}

/* ---- a change of options ------------------------------------------------------------------------ */

/* Can a rollback restore this option? Not those about directories: one whose files have moved into the cluster stays there. */
static bool is_revertible(enum fsd_plan_key key)
{
	if (key == FSD_PLAN_DIRECTORIES || key == FSD_PLAN_LEAVE || key == FSD_PLAN_LINK)
		return false;
	return fsd_plan_is(key, FSD_KEY_AGREED | FSD_KEY_LOCAL | FSD_KEY_PENDING);
}

static bool has_changed_options(const struct fsd_job *job)
{
	FSD_EACH_KEY(key, FSD_KEY_AGREED | FSD_KEY_LOCAL)
		if (!fsd_plan_says(&job->plan, key, job->record.of[key]))
			return true;
	return false;
}

/* Makes the failed plan the record, and the previous options the plan. Options that the cluster has recorded meanwhile can only be
 * replaced by a further revision. */
static void swap_options(struct fsd_job *job)
{
	const struct fsd_plan previous = job->record;
	const char **of = job->plan.of;

	job->record = job->plan;
	for (enum fsd_plan_key key = 0; key < FSD_PLAN_KEYS; key++)
		if (is_revertible(key))
			of[key] = previous.of[key];
	if (job->has_published)
		of[FSD_PLAN_APPLYING] = before.plan.of[FSD_PLAN_APPLYING];
	else
		of[FSD_PLAN_REVISION] = previous.of[FSD_PLAN_REVISION];
}

static bool revert(struct fsd_job *job)
{
	const char *added = job->record.of[FSD_PLAN_DIRECTORIES];

	/* If that is refused, the steps finish the addition, which also resumes the application. */
	if (fsd_places_is_adding(job))
		fsd_bound_take_back(job);
	added = fsd_plan_says(&job->plan, FSD_PLAN_DIRECTORIES, added) ? NULL
								       : fsd_places_name(job);
	swap_options(job);
	if (added)
		job->plan.of[FSD_PLAN_HARDENING] = job->record.of[FSD_PLAN_HARDENING];
	if (added &&
	    !job->request->given.of[FSD_PLAN_MOUNT_OPTION]) /* its files have needed them */
		job->plan.of[FSD_PLAN_MOUNT_OPTION] = job->record.of[FSD_PLAN_MOUNT_OPTION];
	fsd_setup_application_forget(job);
	for (enum fsd_service_id id = 0; id < FSD_UNITS; id++) /* systemd limits repeated starts */
		fsd_machine_run(FSD_OUTPUT_DROPPED, FSD_STRV("systemctl", "reset-failed", "--",
							     fsd_service_unit(job, id)));
	job->is_done_here = false;
	if (!fsd_setup_application_find(job) || !fsd_steps_build(job) ||
	    !fsd_members_start(job, before.running))
		return false;
	job->is_done_here = true;
	if (!fsd_remote_machines_revert(job))
		return false;
	fsd_setup_say("The previous options are in effect again.");
	if (added)
		fsd_setup_say(
			"The cluster keeps replicating %s. '%s' shows which machines lack a directory.",
			added, fsd_job_command(job, "status"));
	return true;
}

/* ---- the choice --------------------------------------------------------------------------------- */

static bool goes_back(const struct fsd_job *job)
{
	if (job->request->is_dry_run || !job->has_changed)
		return false;
	if (before.is_first)
		return before.is_untouched || !job->is_done_here;
	return before.can_revert && has_changed_options(job) &&
	       (!job->is_done_here || fsd_interrupt_is_pending() ||
		fsd_remote_machines_have_failed());
}

void fsd_rollback(struct fsd_job *job)
{
	const bool is_interrupted = fsd_interrupt_is_pending(), is_wanted = goes_back(job);

	fsd_interrupt_ignore();
	if (is_interrupted || is_wanted)
		fsd_setup_fail("setup %s%s%s%s", is_interrupted ? "was interrupted" : "has failed",
			       job->step ? " at the step: " : "", job->step ? job->step : "",
			       is_wanted ? "\nIt takes its changes back now." : "");
	if (is_wanted) {
		job->is_rolling_back = true;
		job->is_rolled_back = before.is_first ? undo_all(job) : revert(job);
		if (!job->is_rolled_back)
			fsd_setup_fail("setup could not take all of its changes back");
	}
	fsd_result_blame(is_interrupted ? FSD_REASON_INTERRUPTED : NULL);
	fsd_result_set("rolled_back", json_boolean(job->is_rolled_back));
}
