/* See await.h. */
#include "setup/units/await.h"

#include <string.h>
#include "base/application.h"
#include "client/client.h"
#include "client/health.h"
#include "conditions/conditions.h"
#include "conditions/predicates.h"
#include "raftlog.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/units/application.h"
#include "setup/units/mount_only.h"
#include "setup/units/services.h"

#define APPLICATION_MS 120000 /* not counting a start, which `run` limits */
#define LEADER_MS 20000
#define CONTACT_MS 5000
#define PROGRESS_MS 10000
#define ARCHIVE_MS 15000
#define FAILOVER_MS 10000
#define LOOK_US 100000
#define STEADY_LOOKS \
	10 /* without --health, "running" only means that the application has started */

static json_t *entry_of(const json_t *status, const char *name, const char *key,
			const json_t *value)
{
	const json_t *list = json_object_get(status, name);

	for (size_t i = 0; i < json_array_size(list); i++)
		if (json_equal(json_object_get(json_array_get(list, i), key), value))
			return json_array_get(list, i);
	return NULL;
}

static bool goes_on(uint64_t until_ms)
{
	return !fsd_interrupt_is_pending() && rlog_clock_ms() < until_ms;
}

bool fsd_await_node(struct fsd_job *job)
{
	uint64_t led_ms = rlog_clock_ms(), told_ms = led_ms;
	char line[FSD_SHOWN_SIZE] = "the node does not answer";

	if (job->plan.of[FSD_PLAN_JOIN])
		fsd_job_announce(job, "copy the cluster's data from %s",
				 job->plan.of[FSD_PLAN_JOIN]);
	if (job->request->is_dry_run)
		return true;
	for (; goes_on(led_ms + LEADER_MS); usleep(LOOK_US)) {
		json_auto_t *status = fsd_job_status(job);
		const enum fsd_health health = status ? fsd_health_of(status, line) : FSD_NO_LEADER;

		if (health == FSD_REMOVED || fsd_flag_at(status, "disk_full"))
			break;
		if (health == FSD_NO_LEADER || !json_is_object(json_object_get(status, "leader")))
			continue;
		if (health != FSD_NOT_READY)
			return job->plan.of[FSD_PLAN_JOIN] ||
			       fsd_machine_run(FSD_OUTPUT_SHOWN,
					       FSD_STRV("dqlitefs", "wait", job->mountpoint,
							"--leader"));
		led_ms = rlog_clock_ms();
		if (led_ms >= told_ms + PROGRESS_MS) {
			fsd_setup_say("  %s", line);
			told_ms = led_ms;
		}
	}
	return !fsd_interrupt_is_pending() &&
	       fsd_setup_fail("the node does not get ready: %s", line);
}

/* If the node has no leader: a member of the invitation that rejects it, or NULL. */
static const char *find_rejection(const struct fsd_job *job, const json_t *status)
{
	FSD_EACH_PART(member,
		      fsd_string_at(status, "why_no_leader") ? job->invitation.members : NULL, ",")
		if (fsd_array_has(fsd_at(status, "network.rejected_by"), member))
			return fsd_setup_text("%s", member);
	return NULL;
}

bool fsd_await_contact(struct fsd_job *job)
{
	const uint64_t until_ms = rlog_clock_ms() + CONTACT_MS;
	const char *data = fsd_job_data(job);

	for (; goes_on(until_ms); usleep(LOOK_US)) {
		json_auto_t *status = fsd_job_status(job);
		const char *rejection =
			job->request->invitation ? find_rejection(job, status) : NULL;

		if (fsd_flag_at(status, "removed"))
			return fsd_setup_fail(
				"this machine was removed from the cluster: run '%s --undo', and then join again with another member's invitation",
				fsd_job_command(job, "setup"));
		/* `recover` makes a new cluster, but the invitation keeps its ID. */
		if (rejection)
			return fsd_setup_fail(
				"the node at %s runs, but belongs to another cluster or has an incompatible version. "
				"If you have recovered the cluster there, this machine still has the "
				"previous cluster's data. Move that aside, and join again:\n"
				"  systemctl stop %s\n  mv %s %s",
				rejection, fsd_setup_word(fsd_service_unit(job, FSD_UNIT_NODE)),
				fsd_setup_word(data),
				fsd_setup_word(fsd_setup_free_name(data, ".old")));
		if (job->request->is_dry_run || json_is_object(json_object_get(status, "leader")))
			break;
	}
	return true;
}

static bool may_stand_by(const struct fsd_job *job, const json_t *status)
{
	return json_is_object(json_object_get(status, "maintenance")) ||
	       (fsd_job_is_single(job) && !fsd_says_at(status, "role", "leader") &&
		json_is_object(json_object_get(status, "leader")));
}

static const char *awaited_state(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);

	if (may_stand_by(job, status))
		return "can take over on this machine";
	return job->plan.of[FSD_PLAN_HEALTH] ? "is healthy" : "runs";
}

/* Does this change of options leave those of the node and of `run` alone? Then it can neither start nor stop the
 * application. False after an unfinished run, because those two may still have options that have never worked. */
static bool changes_only_others(const struct fsd_job *job)
{
	const char *const *recorded = job->record.of;

	return job->plan.of[FSD_PLAN_APPLYING] &&
	       (!recorded[FSD_PLAN_APPLYING] || fsd_job_has_new_options(job)) &&
	       fsd_plan_says(&job->plan, FSD_PLAN_NODE_SUM, recorded[FSD_PLAN_NODE_SUM]) &&
	       fsd_plan_says(&job->plan, FSD_PLAN_RUN_SUM, recorded[FSD_PLAN_RUN_SUM]);
}

/* Is no part down on that member, except the one that was down before this run? */
static bool has_its_parts(const struct fsd_job *job, const json_t *status, const json_t *member)
{
	const json_t *part = fsd_member_down_part(status, member);

	return !part || (job->down_part && fsd_says_at(part, "name", job->down_part));
}

bool fsd_await_application(struct fsd_job *job)
{
	const uint64_t latest_ms = rlog_clock_ms() + FSD_APP_START_MAX_MS;
	uint64_t until_ms = rlog_clock_ms() + APPLICATION_MS;
	const char *name = fsd_setup_application_name(&job->plan);
	const bool has_health = job->plan.of[FSD_PLAN_HEALTH];
	const unsigned needed = has_health || !job->has_changed ? 1 : STEADY_LOOKS;
	char why[FSD_SHOWN_SIZE] = "it has not become healthy in time";
	uint64_t first_failures = UINT64_MAX;

	if (job->request->is_dry_run || fsd_job_is_tiebreaker(job) || fsd_setup_is_mount_only(job))
		return true;
	if (job->was_down && changes_only_others(job)) {
		fsd_job_warn(
			job,
			fsd_setup_text(
				"%s was down before this change, so setup has not waited for it. See '%s'.",
				name, fsd_job_command(job, "status")));
		return true;
	}
	if (job->has_changed)
		fsd_job_announce(job, "wait until %s %s", name, awaited_state(job));
	for (unsigned steady = 0; goes_on(until_ms); usleep(LOOK_US)) {
		json_auto_t *status = fsd_job_status(job);
		json_t *own =
			entry_of(status, "application", "node", json_object_get(status, "node"));

		steady = fsd_says_at(own, "state", "running") && has_its_parts(job, status, own)
				 ? steady + 1
				 : 0;
		if (steady == needed ||
		    (fsd_says_at(own, "state", "standby") && may_stand_by(job, status)))
			return true;
		if (json_is_string(json_object_get(status, "why_no_leader")))
			fsd_client_text(status, "why_no_leader", why);
		if (fsd_says_at(own, "state", "starting") && until_ms < latest_ms &&
		    rlog_clock_ms() + PROGRESS_MS >= until_ms) {
			fsd_setup_say("  %s is still starting", name);
			until_ms += APPLICATION_MS;
		}
		if (first_failures == UINT64_MAX)
			first_failures = fsd_number_at(own, "failures");
		if (fsd_number_at(own, "failures") > first_failures + !has_health) {
			fsd_client_text(own, "last_failure", why);
			break;
		}
	}
	if (fsd_interrupt_is_pending())
		return false;
	fsd_machine_show_journal(fsd_service_unit(job, FSD_UNIT_RUN));
	if (has_health) /* for its output */
		fsd_setup_application_is_healthy(job);
	return fsd_setup_fail("%s does not run on the mount: %s", name, why);
}

bool fsd_await_archive(struct fsd_job *job)
{
	const uint64_t until_ms = rlog_clock_ms() + ARCHIVE_MS;
	const char *directory = job->plan.of[FSD_PLAN_ARCHIVED];
	json_auto_t *name = directory ? fsd_bytes_json(directory) : NULL;
	char problem[FSD_SHOWN_SIZE] = "its archiver does not start";
	bool runs = false;

	if (job->request->is_dry_run || !directory)
		return true;
	for (; goes_on(until_ms); usleep(LOOK_US)) {
		json_auto_t *status = fsd_job_status(job);
		json_t *own = entry_of(status, "archives", "directory", name);

		runs = fsd_flag_at(own, "running");
		if (runs && fsd_string_at(own, "problem") && !fsd_archive_is_only_shared(own)) {
			fsd_client_text(own, "problem", problem);
			runs = false;
		}
		if (runs && fsd_number_at(own, "until"))
			return true;
	}
	if (fsd_interrupt_is_pending())
		return false;
	if (runs) {
		fsd_setup_say(
			"The archive's first backup is not complete yet: '%s' shows when it is.",
			fsd_job_command(job, "status"));
		return true;
	}
	fsd_machine_show_journal(fsd_service_unit(job, FSD_UNIT_ARCHIVE));
	return fsd_setup_fail("the archive in %s does not work: %s", directory, problem);
}

bool fsd_await_lacks_failover(const struct fsd_job *job, json_t *status, char *why)
{
	const json_t *blocker;

	if (!status || !fsd_setup_is_mount_only(job))
		return fsd_failover_is_missing(status, job->mountpoint, why);
	fsd_conditions_judge(status, job->mountpoint);
	blocker = fsd_conditions_blocker(status);
	if (blocker)
		fsd_condition_line(status, blocker, why);
	return blocker;
}

bool fsd_await_failover(struct fsd_job *job)
{
	const uint64_t until_ms = rlog_clock_ms() + FAILOVER_MS;
	char why[FSD_SHOWN_SIZE];

	while (!job->request->is_dry_run && job->has_changed && goes_on(until_ms)) {
		json_auto_t *status = fsd_job_status(job);

		if (json_array_size(json_object_get(status, "members")) < 3 ||
		    !fsd_await_lacks_failover(job, status, why))
			break;
		/* Otherwise a proof from before the change would decide, as after --leave of a file that differs. */
		if (!fsd_job_is_first(job))
			json_decref(fsd_client_ask(fsd_job_data(job),
						   json_pack("{s:s}", "command", "prove")));
		usleep(LOOK_US);
	}
	return true;
}
