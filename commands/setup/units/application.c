/* See application.h. */
#include "setup/units/application.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/child.h"
#include "base/escape.h"
#include "base/parse.h"
#include "base/paths.h"
#include "client/cli.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/data/directory.h"
#include "setup/data/owners.h"
#include "supervise/base/proof.h"
#include "supervise/containers/binds.h"
#include "supervise/containers/engine.h"
#include "supervise/run/claim.h"
#include "supervise/run/health.h"
#include "supervise/workload.h"

/* Runs its arguments in the directory and with the variables that systemd gives to `run`. systemctl quotes those for bash. */
#define AS_IN_UNIT \
	"cd /; set -a; eval \"$(systemctl show-environment)\"; HOME=~root USER=root LOGNAME=root; exec -- \"$@\""
#define EARLY_US 1000000

static struct fsd_job *announcing; /* the workload's callback has no argument */

enum fsd_plan_key fsd_setup_application_key(const struct fsd_plan *plan)
{
	FSD_EACH_KEY(key, FSD_KEY_APPLICATION)
		if (plan->of[key])
			return key;
	return FSD_PLAN_KEYS;
}

/* Returns the lines with " + " between them. */
static const char *in_one_line(const char *lines)
{
	AUTO_STRV const char **names = fsd_strv_split(lines, "\n");

	return fsd_setup_join(names, " + ");
}

const char *fsd_setup_application_name(const struct fsd_plan *plan)
{
	if (plan->of[FSD_PLAN_CONTAINER])
		return fsd_setup_text("the container %s",
				      in_one_line(plan->of[FSD_PLAN_CONTAINER]));
	if (plan->of[FSD_PLAN_COMPOSE])
		return fsd_setup_text("the Compose project %s", plan->of[FSD_PLAN_COMPOSE]);
	return plan->of[FSD_PLAN_SERVICE] ? in_one_line(plan->of[FSD_PLAN_SERVICE])
					  : "the application";
}

static void announce(const char *step)
{
	fsd_job_announce(announcing, "%s", step);
}

static void warn(const char *text)
{
	AUTO_FREE char *shown = fsd_escaped(FSD_FOR_PEOPLE, text);

	fsd_job_warn(announcing, shown ? shown : "out of memory");
}

static int read_traits(struct fsd_job *job)
{
	struct fsd_workload *w = &job->application;

	FSD_EACH_STRING(trait, fsd_plan_list(&job->plan, FSD_PLAN_TRAITS)) {
		char *value = fsd_setup_text("%s", trait);
		const char *name = strsep(&value, "=");
		const char *remedy = fsd_trait_add(&w->traits, name, value ? value : "");

		if (remedy)
			return fsd_fail(w->error, -EINVAL, "cannot use the application's %s: %s",
					name, remedy);
	}
	/* An undo cannot accept a changed bind, so any bind of the directory will do. */
	if (job->request->undoes)
		json_object_del(w->traits, FSD_TRAIT_BIND);
	return 0;
}

static bool write_traits(struct fsd_job *job)
{
	AUTO_STRV const char **lines = NULL;
	const char *name;
	json_t *values;

	json_object_foreach(job->application.traits, name, values)
	{
		FSD_EACH_TEXT(value, values) {
			const char *line = fsd_setup_text("%s=%s", name, value);

			if (!fsd_plan_is_text(line))
				return fsd_setup_fail(
					"the application's %s has a control character, or is no UTF-8: rename it",
					name);
			fsd_strv_add(&lines, line);
		}
	}
	fsd_plan_set_list(&job->plan, FSD_PLAN_TRAITS, lines);
	return true;
}

void fsd_setup_application_show(const struct fsd_job *job)
{
	const char *name;
	json_t *values;

	FSD_EACH_MEMBER(member, &job->application)
		if (member->membership == FSD_PART_OF_TARGET)
			fsd_setup_say("%-16s %s", "part", member->id);
	json_object_foreach(job->application.traits, name, values)
	{
		FSD_EACH_TEXT(value, values)
			fsd_setup_say("%-16s %s", name, value);
	}
}

/* Keeps the recorded Compose path and traits: 0.5.0 has recorded the target of a link, and its invitations have no traits. */
static void keep_recorded(struct fsd_job *job)
{
	const char **of = job->plan.of;
	char path[PATH_MAX];

	if (of[FSD_PLAN_COMPOSE] && !fsd_path_resolve(of[FSD_PLAN_COMPOSE], path) &&
	    fsd_plan_says(&job->record, FSD_PLAN_COMPOSE, path))
		of[FSD_PLAN_COMPOSE] = job->record.of[FSD_PLAN_COMPOSE];
	if (!of[FSD_PLAN_TRAITS])
		of[FSD_PLAN_TRAITS] = job->record.of[FSD_PLAN_TRAITS];
}

static int find(struct fsd_job *job)
{
	const enum fsd_plan_key key = fsd_setup_application_key(&job->plan);
	struct fsd_workload *w = &job->application;

	if (key == FSD_PLAN_KEYS || fsd_job_is_tiebreaker(job))
		return 0;
	announcing = job;
	w->kind = key == FSD_PLAN_SERVICE     ? &fsd_kind_unit
		  : key == FSD_PLAN_CONTAINER ? &fsd_kind_container
					      : &fsd_kind_compose;
	w->name = job->plan.of[key];
	w->engine = job->plan.of[FSD_PLAN_ENGINE];
	w->announce = announce;
	w->is_dry_run = job->request->is_dry_run;
	w->warn = warn;
	w->is_in_setup = true;
	w->skips_missing = job->request->undoes;
	snprintf(w->mountpoint, sizeof(w->mountpoint), "%s", job->mountpoint);
	return read_traits(job) ? -EINVAL : fsd_workload_find(w);
}

static bool succeeds(const struct fsd_job *job, int rv)
{
	if (rv)
		fsd_complain("%s", job->application.error);
	return !rv;
}

static const char *user_of(const struct fsd_workload *w)
{
	return w->user == FSD_UNKNOWN_USER || w->has_dynamic_user
		       ? NULL
		       : fsd_setup_text("%u", (unsigned)w->user);
}

bool fsd_setup_application_find(struct fsd_job *job)
{
	const struct fsd_workload *w = &job->application;

	keep_recorded(job);
	if (!succeeds(job, find(job)))
		return job->plan.of[FSD_PLAN_JOIN] &&
		       fsd_setup_fail("install the application on this machine as on the first, "
				      "or join with --role=tiebreaker to run none here");
	if (!w->kind)
		return true;
	if (!fsd_plan_is_text(w->id))
		return fsd_setup_fail("the application's name has a control character, or is no "
				      "UTF-8: rename it");
	fsd_plan_set_list(&job->plan, fsd_setup_application_key(&job->plan),
			  w->members ? w->names : FSD_STRV(w->id));
	job->plan.of[FSD_PLAN_ENGINE] = w->engine ? fsd_setup_text("%s", w->engine) : NULL;
	if (job->stage == FSD_STAGE_PLANNED && !job->plan.of[FSD_PLAN_JOIN])
		job->plan.of[FSD_PLAN_USER] = user_of(w);
	return true;
}

void fsd_setup_application_forget(struct fsd_job *job)
{
	if (job->application.kind)
		fsd_workload_close(&job->application);
	job->application = (struct fsd_workload){0};
}

bool fsd_setup_application_find_if_any(struct fsd_job *job)
{
	const int rv = find(job);

	if (rv != -ENOENT)
		return succeeds(job, rv);
	fsd_complain("going on without the application: %s", job->application.error);
	fsd_setup_application_forget(job);
	return true;
}

/* Records in the plan's traits how the containers run. In a later setup, stopped ones only correct the binds, because they
 * do not show the services in use. */
static bool survey(struct fsd_job *job)
{
	struct fsd_workload *w = &job->application;

	if (job->stage == FSD_STAGE_PLANNED || fsd_job_sets(job, FSD_PLAN_CONTAINER) ||
	    fsd_setup_application_key(&job->record) == FSD_PLAN_KEYS ||
	    fsd_setup_application_runs(job))
		return succeeds(job, fsd_workload_survey(w)) && write_traits(job);
	if (json_array_size(fsd_engine_containers(w)) &&
	    fsd_binds_check(w, fsd_engine_containers(w), "")) {
		warn("this machine's containers have other binds than before. Those above count from now on.");
		json_object_set_new(w->traits, FSD_TRAIT_BIND,
				    fsd_binds_of(w, fsd_engine_containers(w)));
	}
	return write_traits(job);
}

/* Surveys and checks the containers, but only if the command names them, adds directories, or follows an invitation. While setup
 * moves the directory, or the node is down, the project's files may be out of reach. */
static bool check_containers(struct fsd_job *job)
{
	const bool is_named = fsd_setup_application_key(&job->request->given) != FSD_PLAN_KEYS ||
			      job->request->dropped;
	const bool surveys =
		is_named || (!job->request->invitation && fsd_job_sets(job, FSD_PLAN_DIRECTORIES));

	if ((job->stage == FSD_STAGE_MOVING && !fsd_job_sets(job, FSD_PLAN_CONTAINER)) ||
	    (!surveys && !job->request->invitation))
		return true;
	return (!surveys || survey(job)) && succeeds(job, fsd_workload_check(&job->application));
}

static bool is_engine(const struct fsd_workload *w)
{
	return !strcmp(w->service, "docker.service") || !strcmp(w->service, "podman.service") ||
	       !strcmp(w->service, "containerd.service");
}

/* Warns if this machine could not start the application. The node is still of use as a voter, and its `run` notices the remedy. */
static void warn_if_unfit(struct fsd_workload *w)
{
	struct fsd_fingerprint unused = {0};

	w->warn = NULL; /* the check has warned already */
	if (fsd_workload_prove(w, &unused))
		warn(fsd_setup_text("this machine cannot take over yet, because %s", w->error));
	w->warn = warn;
}

bool fsd_setup_application_check(struct fsd_job *job)
{
	const struct fsd_workload *w = &job->application;
	const char *wanted = fsd_setup_owners_user(job);

	FSD_EACH_MEMBER(member, w)
		if (is_engine(member) && fsd_job_sets(job, FSD_PLAN_SERVICE))
			return fsd_setup_fail("%s is a container engine: name the application with "
					      "--container or --compose",
					      member->service);
	if (w->kind && w->kind->is_container && !check_containers(job))
		return false;
	if (!w->kind || job->stage >= FSD_STAGE_MOVED)
		return true;
	if (wanted && user_of(w) && strcmp(wanted, user_of(w)) != 0)
		return fsd_setup_fail(
			"%s runs as user %s here, but as %s on the first machine, so it "
			"could not use its files: give its user the ID %s here, for "
			"example with 'usermod --uid'",
			fsd_setup_application_name(&job->plan), user_of(w),
			job->plan.of[FSD_PLAN_USER], wanted);
	if (job->request->invitation)
		warn_if_unfit(&job->application);
	return true;
}

bool fsd_setup_application_runs(struct fsd_job *job)
{
	return job->application.kind && fsd_workload_is_running(&job->application) > 0;
}

void fsd_setup_application_note_running(struct fsd_job *job)
{
	const char *names = " ";
	bool is_whole = true;

	job->plan.of[FSD_PLAN_WAS_RUNNING] = fsd_setup_application_runs(job) ? "yes" : NULL;
	if (!job->plan.of[FSD_PLAN_WAS_RUNNING] || !job->plan.of[FSD_PLAN_JOIN] ||
	    job->application.kind->is_container)
		return;
	FSD_EACH_MEMBER(member, &job->application) {
		if (fsd_workload_is_running(member))
			names = fsd_setup_text("%s%s ", names, member->id);
		else
			is_whole = false;
	}
	if (!is_whole)
		job->plan.of[FSD_PLAN_WAS_RUNNING] = names;
}

bool fsd_setup_application_member_ran(const struct fsd_job *job, const struct fsd_workload *member)
{
	const char *names = job->plan.of[FSD_PLAN_WAS_RUNNING];

	return names &&
	       (!strcmp(names, "yes") || strstr(names, fsd_setup_text(" %s ", member->id)));
}

void fsd_setup_application_resume_member(struct fsd_job *job, struct fsd_workload *member)
{
	if (!fsd_setup_application_member_ran(job, member))
		return;
	if (fsd_workload_start(member))
		fsd_setup_say(
			"Warning: %s ran here before setup, and has not started again. See its log:\n"
			"configuration that was copied from another machine may need the cluster's files.",
			member->id);
	else
		fsd_setup_say(
			"%s ran here before setup, so it is started again. It does not have the cluster's data.",
			member->id);
}

bool fsd_setup_application_check_tiebreaker(struct fsd_job *job)
{
	static struct fsd_job server;
	bool runs;

	if (job->stage != FSD_STAGE_PLANNED || !fsd_job_is_tiebreaker(job) ||
	    !fsd_setup_exists(job->mountpoint) || fsd_directory_is_empty(job->mountpoint))
		return true;
	server = (struct fsd_job){.request = job->request,
				  .mountpoint = job->mountpoint,
				  .plan = job->plan};
	server.plan.of[FSD_PLAN_ROLE] = NULL;
	runs = !find(&server) && fsd_setup_application_runs(&server);
	if (server.application.kind)
		fsd_workload_close(&server.application);
	return !runs ||
	       fsd_setup_fail(
		       "%s runs here on the files in %s, and a tiebreaker runs no application: stop it, and keep it from starting at boot",
		       fsd_setup_application_name(&job->plan), job->mountpoint);
}

const char *fsd_setup_application_early_end(struct fsd_job *job)
{
	struct fsd_instance_state observed;

	if (!job->application.kind || job->request->is_dry_run)
		return NULL;
	usleep(EARLY_US);
	if (fsd_workload_look(&job->application, &observed) || observed.phase < FSD_PHASE_STOPPING)
		return NULL;
	return fsd_setup_text("%s", observed.cause[0] ? observed.cause : "it has stopped");
}

/* Runs a command as `run` would. Returns NULL after a success. Otherwise prints its output, and completes "the command ...". */
static const char *try_as_in_unit(const char *const *command, const char *input,
				  uint64_t timeout_ms)
{
	AUTO_STRV const char **words =
		fsd_strv_concat(FSD_STRV("env", "-i", "bash", "-c", AS_IN_UNIT, "bash"), command);
	FSD_AUTO_CHILD struct fsd_child child = {.argv = words,
						 .input = input,
						 .errors_fd = STDOUT_FILENO,
						 .timeout_ms = timeout_ms,
						 .death_signal = SIGKILL,
						 .has_own_session = true};
	int rv = fsd_child_start(&child);

	fsd_interrupt_tie(child.pid);
	if (!rv)
		rv = fsd_child_wait(&child);
	fsd_interrupt_tie(0);
	if (!rv)
		return NULL;
	fputs(child.output, stderr);
	return fsd_setup_text("%s", child.failure);
}

bool fsd_setup_application_is_healthy(const struct fsd_job *job)
{
	const char *timeout = job->plan.of[FSD_PLAN_HEALTH_TIMEOUT], *why;
	AUTO_STRV const char **check = fsd_run_health_parse(job->plan.of[FSD_PLAN_HEALTH]);
	uint64_t timeout_ms;
	bool is_healthy;

	if (!timeout || fsd_duration_parse(timeout, FSD_SECOND_MS, &timeout_ms, &why) ||
	    !timeout_ms)
		timeout_ms = FSD_HEALTH_TIMEOUT_MS;
	is_healthy = check && !try_as_in_unit(check, NULL, timeout_ms);
	fsd_result_blame(is_healthy ? NULL : FSD_REASON_HEALTH);
	return is_healthy;
}

bool fsd_setup_application_try_claim(struct fsd_job *job)
{
	json_auto_t *status = fsd_job_sets(job, FSD_PLAN_CLAIM) ? fsd_job_status(job) : NULL;
	const bool leads = status ? fsd_is_same_node(status, fsd_at(status, "leader"))
				  : job->stage == FSD_STAGE_PLANNED && !job->plan.of[FSD_PLAN_JOIN];
	const char *failure;

	if (!fsd_job_sets(job, FSD_PLAN_CLAIM) || !leads || fsd_job_is_tiebreaker(job) ||
	    job->is_rolling_back || job->request->invitation ||
	    !fsd_job_announce(job, "run the --claim command, which brings the clients here"))
		return true;
	failure =
		try_as_in_unit(FSD_CLAIM_WORDS, job->plan.of[FSD_PLAN_CLAIM], FSD_CLAIM_TIMEOUT_MS);
	return !failure ||
	       fsd_setup_fail(
		       "the --claim command %s. It must succeed within %d s, in / and without your shell's variables, also if the clients are here already",
		       failure, FSD_CLAIM_TIMEOUT_MS / 1000);
}

static bool change(struct fsd_job *job, int (*how)(struct fsd_workload *w))
{
	if (!job->application.kind)
		return true;
	if (!succeeds(job, how(&job->application)))
		return false;
	if (!job->request->is_dry_run)
		fsd_machine_sync();
	return true;
}

bool fsd_setup_application_hold(struct fsd_job *job)
{
	return change(job, fsd_workload_hold);
}

bool fsd_setup_application_stop(struct fsd_job *job)
{
	return change(job, fsd_workload_stop);
}

bool fsd_setup_application_release(struct fsd_job *job)
{
	return change(job, fsd_workload_release);
}

bool fsd_setup_application_start(struct fsd_job *job)
{
	return change(job, fsd_workload_start);
}
