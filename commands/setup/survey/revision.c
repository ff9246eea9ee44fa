/* See revision.h. */
#include "setup/survey/revision.h"

#include <inttypes.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>
#include "client/client.h"
#include "daemon/app/shared_options.h"

#define LEADER_MS 15000
#define LOOK_US 100000
#define TYPED "typed" /* the values of FSD_PLAN_APPLYING */
#define INVITED "invited"

static uint64_t revision_of(const struct fsd_plan *plan)
{
	return plan->of[FSD_PLAN_REVISION] ? strtoull(plan->of[FSD_PLAN_REVISION], NULL, 10) : 0;
}

static const char *digest_of(const struct fsd_plan *plan)
{
	json_auto_t *object = fsd_plan_json(plan, FSD_KEY_SHARED);
	json_auto_t *digest = fsd_shared_options_digest(object);

	if (!digest)
		abort();
	return fsd_setup_text("%s", json_string_value(digest));
}

static json_t *ask(const struct fsd_job *job, const char *command)
{
	return fsd_client_ask(fsd_job_data(job), json_pack("{s:s}", "command", command));
}

/* Has the plan the cluster's current options? `known` is the node's answer to "options". False if that names none. */
static bool is_current(const json_t *known, const struct fsd_plan *plan)
{
	return fsd_says_at(known, "current.digest", digest_of(plan));
}

static bool is_outdated(const json_t *known, const struct fsd_plan *plan)
{
	return json_is_object(json_object_get(known, "current")) && !is_current(known, plan);
}

static bool is_recorded(const json_t *known, const struct fsd_plan *plan)
{
	return is_current(known, plan) && fsd_flag_at(known, "current.recorded");
}

bool fsd_revision_stays_without_leader(const struct fsd_job *job)
{
	for (const uint64_t until_ms = rlog_clock_ms() + LEADER_MS; rlog_clock_ms() < until_ms;
	     usleep(LOOK_US)) {
		json_auto_t *answer = ask(job, "catch_up");

		if (!json_is_false(json_object_get(answer, "current")))
			return false;
	}
	return true;
}

/* The revision by which the plan ranks: the cluster's if it has the current options, as after a change was taken back; else
 * its own. */
static uint64_t rank_of(const json_t *known, const struct fsd_plan *plan)
{
	return is_current(known, plan) ? fsd_number_at(known, "current.revision")
				       : revision_of(plan);
}

bool fsd_revision_outranks_invitation(const struct fsd_job *job)
{
	const struct fsd_plan *invited = &job->invitation.plan;
	json_auto_t *known = NULL;

	if (job->stage == FSD_STAGE_PLANNED)
		return false;
	json_decref(ask(job, "catch_up"));
	known = ask(job, "options");
	if (!is_current(known, invited))
		return revision_of(invited) < rank_of(known, &job->record);
	return is_current(known, &job->record) && revision_of(invited) < revision_of(&job->record);
}

static bool names_shared_option(const struct fsd_setup_request *request)
{
	FSD_EACH_KEY(key, FSD_KEY_COMMON)
		if (request->given.of[key])
			return true;
	return request->keeps_options;
}

static bool changes(const struct fsd_job *job, enum fsd_plan_key key)
{
	return !fsd_plan_says(&job->plan, key, job->record.of[key]);
}

/* Does the plan change the node's options or its address? Those may be why it has no leader. */
static bool changes_node(const struct fsd_job *job)
{
	return changes(job, FSD_PLAN_MOUNT_OPTION) || changes(job, FSD_PLAN_ELECTION_TIMEOUT) ||
	       changes(job, FSD_PLAN_LISTEN) || changes(job, FSD_PLAN_ADVERTISE);
}

static bool begin_typed(struct fsd_job *job)
{
	json_auto_t *known = NULL;

	if (job->stage == FSD_STAGE_MOVED && !changes_node(job) &&
	    fsd_revision_stays_without_leader(job))
		return fsd_setup_fail(
			"this node reaches no leader, so the cluster cannot record new options, and nothing was changed: start the other machines, or see '%s'",
			fsd_job_command(job, "status"));
	known = ask(job, "options");
	if (is_outdated(known, &job->record) && is_outdated(known, &job->plan) &&
	    !fsd_plan_says(&job->record, FSD_PLAN_APPLYING, TYPED))
		fsd_job_warn(
			job,
			"another machine had newer options than this one. This machine's options replace all of them.");
	if (fsd_job_has_new_options(job) || job->request->keeps_options ||
	    (fsd_flag_at(known, "can_record") ? !is_recorded(known, &job->plan) : !known))
		job->plan.of[FSD_PLAN_APPLYING] = TYPED;
	return true;
}

bool fsd_revision_begin(struct fsd_job *job)
{
	if (job->request->invitation) {
		FSD_EACH_KEY(key, FSD_KEY_AGREED)
			if (changes(job, key))
				job->plan.of[FSD_PLAN_APPLYING] = INVITED;
	} else if (job->stage == FSD_STAGE_PLANNED) {
		job->plan.of[FSD_PLAN_APPLYING] = TYPED;
	} else if (fsd_job_has_new_options(job) || names_shared_option(job->request)) {
		return begin_typed(job);
	}
	return true;
}

static bool fail_to_record(const struct fsd_job *job, const char *why)
{
	return fsd_setup_fail(
		"this machine has the new options, but the cluster has not recorded them (%s): run '%s' again when it has a leader",
		why, fsd_job_command(job, "setup"));
}

static bool record(const struct fsd_job *job, uint64_t revision)
{
	json_auto_t *answer =
		fsd_client_ask(fsd_job_data(job), json_pack("{s:s, s:I}", "command", "options",
							    "revision", (json_int_t)revision));
	char why[FSD_SHOWN_SIZE];

	if (!answer)
		return fail_to_record(job, "the node does not answer");
	return !json_object_get(answer, "error") ||
	       fail_to_record(job, fsd_client_text(answer, "error", why));
}

static bool publish_typed(struct fsd_job *job)
{
	/* No revision lies below the time of its change, so that a tour can be compared with it. */
	const uint64_t now = (uint64_t)time(NULL);
	json_auto_t *known = NULL;
	uint64_t revision;

	if (!fsd_job_announce(job, "make these options the cluster's current ones"))
		return true;
	if (fsd_revision_stays_without_leader(job))
		return fail_to_record(job, "this node reaches no leader");
	known = ask(job, "options");
	revision = MAX(revision_of(&job->plan), fsd_number_at(known, "highest_revision")) + 1;
	revision = MAX(revision, now);
	if ((!known || fsd_flag_at(known, "can_record")) && !record(job, revision))
		return false;
	job->plan.of[FSD_PLAN_REVISION] = fsd_setup_text("%" PRIu64, revision);
	job->has_published = true;
	return true;
}

/* Records the invitation's options in the cluster, unless they are there or outdated. */
static bool publish_invited(const struct fsd_job *job)
{
	json_auto_t *known = fsd_revision_stays_without_leader(job) ? NULL : ask(job, "options");
	const uint64_t current = fsd_number_at(known, "current.revision");

	if (!fsd_flag_at(known, "has_setting") || is_recorded(known, &job->plan) ||
	    (is_outdated(known, &job->plan) && revision_of(&job->plan) <= current))
		return true;
	return record(job, revision_of(&job->plan));
}

bool fsd_revision_publish(struct fsd_job *job)
{
	if (fsd_plan_says(&job->plan, FSD_PLAN_APPLYING, TYPED))
		return publish_typed(job);
	return !job->plan.of[FSD_PLAN_APPLYING] || job->request->is_dry_run || publish_invited(job);
}

bool fsd_revision_finish(struct fsd_job *job)
{
	json_auto_t *known = NULL;

	if (job->request->is_dry_run)
		return true;
	job->plan.of[FSD_PLAN_APPLYING] = NULL;
	if (!fsd_job_save(job))
		return false;
	known = ask(job, "options");
	job->is_outdated = is_outdated(known, &job->plan);
	return true;
}
