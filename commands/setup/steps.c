/* See steps.h. The order keeps one copy current at every moment, also across a power cut:
 *
 * - The application is held before its directory moves, so it never starts on a missing or an empty one.
 * - The original moves in one rename, to a name that the record already has.
 * - `run` is enabled only after the record says that the import is complete, so no import follows a write.
 * - The invitation comes last, so no machine joins a cluster that an undo would simply drop, or gets options that have failed.
 */
#include "setup/steps.h"

#include <string.h>
#include "base/json.h"
#include "base/text.h"
#include "daemon/data_disk.h"
#include "setup/base/files.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/binds/bound.h"
#include "setup/binds/state.h"
#include "setup/binds/volumes.h"
#include "setup/data/copy.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/data/removal.h"
#include "setup/survey/checks.h"
#include "setup/survey/directory_users.h"
#include "setup/survey/revision.h"
#include "setup/units/application.h"
#include "setup/units/await.h"
#include "setup/units/members.h"
#include "setup/units/mount_only.h"
#include "setup/units/schedule.h"
#include "setup/units/services.h"

static bool is_moved(const struct fsd_job *job)
{
	return job->stage >= FSD_STAGE_MOVED;
}

/* ---- while the application still runs ----------------------------------------------------------- */

/* Writes the invitation's secret, or a new one. An existing node keeps its own, which may have been rotated since. */
static bool write_secret(struct fsd_job *job)
{
	const char *path = fsd_job_file(job, "secret"), *invited = job->invitation.secret;
	const char *draft = fsd_job_file(job, "secret.new"), *present = fsd_setup_file_read(path);

	if (!present && errno != ENOENT)
		return fsd_setup_fail(
			"cannot read the cluster's secret %s (%s): if it is damaged, move it away",
			path, fsd_text_strerror(-errno));
	if (present && (invited ? fsd_data_disk_has_node(fsd_job_data(job)) && is_moved(job)
				: job->stage != FSD_STAGE_PLANNED))
		return true;
	if (present && invited && !strcmp(present, invited))
		return true;
	if (!invited && (is_moved(job) || job->plan.of[FSD_PLAN_JOIN]))
		return fsd_setup_fail("cannot read the cluster's secret %s: copy it from another "
				      "machine, or give --join",
				      path);
	if (!fsd_job_announce(job, "write the cluster's secret to %s", path))
		return true;
	if (invited)
		return fsd_setup_file_write(path, invited);
	return fsd_setup_file_remove(draft) &&
	       fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("dqlitefs", "secret", draft)) &&
	       fsd_setup_rename(draft, path);
}

static bool make_mountpoint(struct fsd_job *job)
{
	if (fsd_setup_exists(job->mountpoint) ||
	    !fsd_job_announce(job, "create %s", job->mountpoint))
		return true;
	return fsd_setup_make_parents(fsd_setup_text("%s/", job->mountpoint));
}

static bool configure_node(struct fsd_job *job)
{
	const char *lines = fsd_service_lines(job, FSD_UNIT_NODE);
	const char *conf = fsd_service_conf(job, FSD_UNIT_NODE);
	const char *trial = fsd_job_file(job, "trial"), *text;
	bool is_good;

	if (job->request->is_dry_run ||
	    fsd_plan_says(&job->plan, FSD_PLAN_NODE_SUM, fsd_setup_conf_checksum(lines)))
		return fsd_service_configure(job, FSD_UNIT_NODE);
	/* A wrong option must not reach the file from which the node starts at the next boot. */
	text = fsd_service_text(job, FSD_UNIT_NODE);
	is_good = text && fsd_setup_file_write(trial, text) &&
		  fsd_machine_run(FSD_OUTPUT_SHOWN, FSD_STRV("dqlitefs", "mount", job->mountpoint,
							     "--check", "--config", trial));
	if (!fsd_setup_file_remove(trial) || !is_good)
		return fsd_setup_fail("the node would not start with these options, so %s is "
				      "unchanged",
				      conf);
	return fsd_service_configure(job, FSD_UNIT_NODE);
}

static bool record_if_new(struct fsd_job *job)
{
	return job->stage != FSD_STAGE_PLANNED || job->plan.of[FSD_PLAN_WAS_RETIRED] ||
	       fsd_job_save(job);
}

/* ---- the move ----------------------------------------------------------------------------------- */

static bool stop_application(struct fsd_job *job)
{
	/* A first machine that joins again has no files of its own on which an undo could start the application. */
	if (is_moved(job) && job->plan.of[FSD_PLAN_JOIN] && !job->record.of[FSD_PLAN_JOIN])
		job->plan.of[FSD_PLAN_WAS_RUNNING] = NULL;
	if (is_moved(job))
		return true;
	if (job->stage == FSD_STAGE_PLANNED) {
		fsd_setup_application_note_running(job);
		if (!fsd_job_enter(job, FSD_STAGE_MOVING))
			return false;
	}
	return fsd_setup_application_hold(job) && fsd_setup_application_stop(job);
}

static bool move_original_aside(struct fsd_job *job)
{
	const char **original = &job->plan.of[FSD_PLAN_ORIGINAL];

	if (is_moved(job) || fsd_places_is_common(job) ||
	    (*original && fsd_setup_exists(*original)))
		return true;
	if (job->plan.of[FSD_PLAN_JOIN] &&
	    (!fsd_setup_exists(job->mountpoint) || fsd_directory_is_empty(job->mountpoint) ||
	     fsd_data_disk_has_node(fsd_job_data(job))))
		return true;
	if (fsd_data_disk_has_node(fsd_job_data(job)))
		return fsd_setup_fail("the original files are no longer in %s, and their import "
				      "has not finished: move them back there",
				      *original);
	*original = fsd_setup_free_name(job->mountpoint, FSD_ASIDE_SUFFIX);
	if (!fsd_job_announce(job, "move %s aside to %s", job->mountpoint, *original))
		return true;
	return fsd_job_save(job) && fsd_setup_rename(job->mountpoint, *original);
}

static bool explain_silent_node(const struct fsd_job *job)
{
	if (fsd_interrupt_is_pending())
		return false;
	if (is_moved(job))
		return !fsd_data_disk_has_node(fsd_job_data(job)) &&
		       fsd_setup_fail(
			       "if this machine's disk is lost, run setup with --join and the invitation of another member");
	return job->plan.of[FSD_PLAN_JOIN] &&
	       fsd_setup_fail("check that every firewall admits TCP from %s to %s",
			      job->plan.of[FSD_PLAN_JOIN], job->plan.of[FSD_PLAN_LISTEN]);
}

static bool start_node(struct fsd_job *job)
{
	const bool has_data = is_moved(job) && fsd_data_disk_has_node(fsd_job_data(job));

	if (!fsd_service_apply(job, FSD_UNIT_NODE) || !(has_data || fsd_await_node(job)))
		return explain_silent_node(job);
	return !has_data || fsd_await_contact(job);
}

static bool import_original(struct fsd_job *job)
{
	const char *original = job->plan.of[FSD_PLAN_ORIGINAL];

	if (!is_moved(job) && original && !job->plan.of[FSD_PLAN_JOIN] &&
	    fsd_job_announce(job, "import %s", original)) {
		job->has_imported = true;
		fsd_removal_of_sockets(original);
		if (!fsd_setup_copy(job, "", original, true) ||
		    !fsd_directory_make_like(job->mountpoint, original))
			return false;
	}
	return true;
}

/* ---- on the mount ------------------------------------------------------------------------------- */

static bool start_address(struct fsd_job *job)
{
	return fsd_service_apply(job, FSD_UNIT_ADDRESS);
}

static bool start_supervisor(struct fsd_job *job)
{
	return fsd_service_apply(job, FSD_UNIT_RUN);
}

static bool start_archiver(struct fsd_job *job)
{
	const char *archive = fsd_service_archive_directory(job);

	if (archive && !job->request->is_dry_run &&
	    (!fsd_setup_exists(archive) || fsd_directory_is_empty(archive))) {
		job->plan.of[FSD_PLAN_BEGUN_ARCHIVE] = archive;
		if (!fsd_setup_make_parents(archive) || !fsd_job_save(job))
			return false;
	}
	return fsd_service_apply(job, FSD_UNIT_ARCHIVE) && fsd_service_forget_archive(job, archive);
}

static bool start_notifier(struct fsd_job *job)
{
	return fsd_service_apply(job, FSD_UNIT_NOTIFY);
}

static bool guard_new_node(struct fsd_job *job)
{
	/* A dry run of a later stage has shown that already. */
	return (job->request->is_dry_run && fsd_plan_says(&job->record, FSD_PLAN_STAGE, "moved")) ||
	       fsd_service_guard_node(job);
}

bool fsd_steps_write_invitation(struct fsd_job *job)
{
	const char *path = fsd_job_file(job, "invitation"), *present = fsd_setup_file_read(path);
	json_auto_t *status = fsd_job_status(job);
	const struct fsd_invitation invitation = {job->plan, fsd_job_members(status),
						  fsd_setup_file_read(fsd_job_file(job, "secret"))};
	const char *text =
		status && invitation.secret
			? fsd_invitation_text(&invitation, fsd_number_at(status, "format.needed"))
			: NULL;

	if ((text && present && !strcmp(text, present)) ||
	    !fsd_job_announce(job, "write the invitation to %s", path))
		return true;
	return text ? fsd_setup_file_write(path, text)
		    : fsd_setup_fail("the node does not answer: see 'systemctl status %s'",
				     fsd_setup_word(fsd_service_unit(job, FSD_UNIT_NODE)));
}

static bool make_mountpoint_again(struct fsd_job *job)
{
	return job->request->is_dry_run || make_mountpoint(job);
}

/* Waits until a failover would work, unless the machines' options differ: waiting does not end that. */
static bool await_failover(struct fsd_job *job)
{
	return job->has_published || job->is_outdated || fsd_await_failover(job);
}

bool fsd_steps_build(struct fsd_job *job)
{
	static fsd_step_fn *const steps[] = {
		/* while the application still runs */
		fsd_setup_application_try_claim,
		record_if_new,
		write_secret,
		fsd_setup_volumes_create,
		make_mountpoint,
		configure_node,
		fsd_mount_only_order_engines,
		/* the move */
		fsd_members_release_dropped,
		fsd_mount_only_change_application,
		stop_application,
		fsd_bound_pause,
		fsd_job_save,
		fsd_directory_users_check_again,
		move_original_aside,
		make_mountpoint_again,
		fsd_bound_move_aside,
		fsd_service_guard_node,
		fsd_directory_users_stop,
		start_node,
		import_original,
		fsd_bound_import,
		fsd_bound_finish_move,
		/* on the mount */
		fsd_mount_only_drop_empty_original,
		fsd_directory_users_start,
		start_address,
		start_supervisor,
		fsd_bound_resume,
		start_archiver,
		start_notifier,
		guard_new_node,
		fsd_await_application,
		fsd_await_archive,
		fsd_schedule_apply,
		fsd_revision_publish,
		fsd_steps_write_invitation,
		fsd_revision_finish,
		fsd_checks_other_histories,
		fsd_setup_state_renew,
		await_failover,
		NULL,
	};

	return fsd_job_walk(job, steps);
}
