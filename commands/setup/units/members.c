/* See members.h. */
#include "setup/units/members.h"

#include <errno.h>
#include <stdio.h>
#include "setup/base/machine.h"
#include "setup/units/application.h"
#include "setup/units/services.h"
#include "supervise/workload.h"

static enum fsd_plan_key key_of(const struct fsd_plan *plan)
{
	return plan->of[FSD_PLAN_CONTAINER] ? FSD_PLAN_CONTAINER : FSD_PLAN_SERVICE;
}

/* Returns the strings of `list` that are not `unwanted`, as a list that lasts as long as the process. */
static const char *const *without(const char *const *list, const char *const *unwanted)
{
	return fsd_setup_list(fsd_strv_difference(list, unwanted));
}

/* The typed names, spelled as in the record if that has them. */
static const char *const *as_recorded(const char *const *typed, const char *const *recorded)
{
	const char **names = NULL;

	FSD_EACH_STRING(name, typed) {
		const char *full = fsd_setup_text("%s.service", name);

		fsd_strv_add_once(&names, fsd_strv_contains(recorded, full) ? full : name);
	}
	return fsd_setup_list(names);
}

bool fsd_members_merge(struct fsd_job *job)
{
	const enum fsd_plan_key key = key_of(&job->plan);
	const char *const *recorded = fsd_plan_list(&job->record, key);
	const char *const *typed = as_recorded(fsd_plan_list(&job->request->given, key), recorded);
	const char *const *dropped = as_recorded(job->request->dropped, recorded);

	if (*typed) {
		fsd_plan_set_list(&job->plan, key, *without(recorded, typed) ? recorded : NULL);
		fsd_plan_add(&job->plan, key, typed);
	}
	if (!*dropped)
		return true;
	if (job->request->invitation)
		return fsd_setup_fail("--drop takes the directory instead of --join");
	if (*without(dropped, recorded))
		return fsd_setup_fail("--drop %s: that is no part of %s, so leave the option out",
				      *without(dropped, recorded),
				      fsd_setup_application_name(&job->record));
	FSD_EACH_STRING(name, dropped)
		fsd_plan_remove(&job->plan, key, name);
	return job->plan.of[key] ||
	       fsd_setup_fail("--drop would leave no application: run '%s --undo' instead",
			      fsd_job_command(job, "setup"));
}

/* A workload of the plan's kind, which is not found yet. */
static struct fsd_workload workload_of(const struct fsd_job *job, const char *const *names)
{
	return (struct fsd_workload){.kind = key_of(&job->plan) == FSD_PLAN_SERVICE
						     ? &fsd_kind_unit
						     : &fsd_kind_container,
				     .name = fsd_setup_join(names, "\n"),
				     .engine = job->application.engine,
				     .announce = job->application.announce,
				     .is_dry_run = job->request->is_dry_run,
				     .skips_missing = true};
}

static int stop_and_release(struct fsd_workload *w)
{
	int rv = fsd_workload_find(w);

	if (rv)
		return rv == -ENOENT ? 0 : rv;
	rv = fsd_workload_stop(w);
	return rv ? rv : fsd_workload_release(w);
}

bool fsd_members_release_dropped(struct fsd_job *job)
{
	const enum fsd_plan_key key = key_of(&job->plan);
	const char *unit = fsd_service_unit(job, FSD_UNIT_RUN);
	struct fsd_workload w = workload_of(job, without(fsd_plan_list(&job->record, key),
							 fsd_plan_list(&job->plan, key)));
	int rv;

	if (!w.name[0] || !job->application.kind)
		return true;
	/* The supervisor would hold them again. */
	if (fsd_job_announce(job, "stop %s", unit) &&
	    !fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("systemctl", "stop", unit)))
		return false;
	rv = stop_and_release(&w);
	fsd_workload_close(&w);
	return !rv || fsd_setup_fail("%s", w.error);
}

const char *const *fsd_members_added_and_running(const struct fsd_job *job)
{
	const enum fsd_plan_key key = key_of(&job->plan);
	const char **running = NULL;

	FSD_EACH_STRING(name,
			without(fsd_plan_list(&job->plan, key), fsd_plan_list(&job->record, key))) {
		struct fsd_workload w = workload_of(job, FSD_STRV(name));

		if (job->application.kind && job->record.of[key] && !fsd_workload_find(&w) &&
		    fsd_workload_is_running(&w) > 0)
			fsd_strv_add(&running, name);
		fsd_workload_close(&w);
	}
	return fsd_setup_list(running);
}

bool fsd_members_start(const struct fsd_job *job, const char *const *names)
{
	struct fsd_workload w = workload_of(job, names);
	bool is_started;

	if (!w.name[0])
		return true;
	snprintf(w.mountpoint, sizeof(w.mountpoint), "%s", job->mountpoint);
	is_started = !fsd_workload_find(&w) && !fsd_workload_start(&w);
	fsd_workload_close(&w);
	return is_started || fsd_setup_fail("%s", w.error);
}

const char *fsd_members_options(enum fsd_plan_key key, const char *const *names)
{
	const char *options = "";

	FSD_EACH_STRING(name, names)
		options = fsd_setup_text("%s --%s %s", options, fsd_plan_name(key),
					 fsd_setup_word(name));
	return options;
}
