/* See members.h. */
#include "setup/members.h"

#include <errno.h>
#include <stdio.h>
#include "setup/application.h"
#include "setup/machine.h"
#include "setup/places.h"
#include "setup/services.h"

static enum fsd_plan_key key_of(const struct fsd_plan *plan)
{
	return plan->of[FSD_PLAN_CONTAINER] ? FSD_PLAN_CONTAINER : FSD_PLAN_SERVICE;
}

static const char *without(const char *lines, const char *unwanted)
{
	const char *rest = NULL;

	for (const char *const *line = fsd_places_split(lines); *line; line++)
		if (!fsd_places_has(unwanted, *line))
			rest = fsd_places_join(rest, *line);
	return rest;
}

/* The typed names, spelled as in the record if that has them. */
static const char *as_recorded(const char *typed, const char *recorded)
{
	const char *lines = NULL;

	for (const char *const *name = fsd_places_split(typed); *name; name++) {
		const char *full = fsd_setup_text("%s.service", *name);

		lines = fsd_places_join(lines, fsd_places_has(recorded, full) ? full : *name);
	}
	return lines;
}

bool fsd_members_merge(struct fsd_job *job)
{
	const enum fsd_plan_key key = key_of(&job->plan);
	const char *recorded = job->record.of[key], **wanted = &job->plan.of[key];
	const char *typed = as_recorded(job->request->given.of[key], recorded);
	const char *dropped = as_recorded(job->request->dropped, recorded);

	if (typed)
		*wanted = without(recorded, typed) ? fsd_places_join(recorded, typed) : typed;
	if (!dropped)
		return true;
	if (job->request->invitation)
		return fsd_setup_fail("--drop takes the directory instead of --join");
	if (without(dropped, recorded))
		return fsd_setup_fail("--drop %s: that is no part of %s, so leave the option out",
				      *fsd_places_split(without(dropped, recorded)),
				      fsd_setup_application_name(&job->record));
	*wanted = without(*wanted, dropped);
	return *wanted ||
	       fsd_setup_fail("--drop would leave no application: run '%s --undo' instead",
			      fsd_job_command(job, "setup"));
}

/* A workload of the plan's kind, which is not found yet. */
static struct fsd_workload workload_of(const struct fsd_job *job, const char *names)
{
	return (struct fsd_workload){.kind = key_of(&job->plan) == FSD_PLAN_SERVICE
						     ? &fsd_kind_unit
						     : &fsd_kind_container,
				     .name = names,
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
	struct fsd_workload w = workload_of(job, without(job->record.of[key], job->plan.of[key]));
	int rv;

	if (!w.name || !job->application.kind)
		return true;
	/* The supervisor would hold them again. */
	if (fsd_job_announce(job, "stop %s", unit) &&
	    !fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_WORDS("systemctl", "stop", unit)))
		return false;
	rv = stop_and_release(&w);
	fsd_workload_close(&w);
	return !rv || fsd_setup_fail("%s", w.error);
}

const char *fsd_members_added_and_running(const struct fsd_job *job)
{
	const enum fsd_plan_key key = key_of(&job->plan);
	const char *added = without(job->plan.of[key], job->record.of[key]), *running = NULL;

	for (const char *const *name = fsd_places_split(added); *name; name++) {
		struct fsd_workload w = workload_of(job, *name);

		if (job->application.kind && !fsd_workload_find(&w) &&
		    fsd_workload_is_running(&w) > 0)
			running = fsd_places_join(running, *name);
		fsd_workload_close(&w);
	}
	return running;
}

bool fsd_members_start(const struct fsd_job *job, const char *lines)
{
	struct fsd_workload w = workload_of(job, lines);
	bool is_started;

	if (!lines)
		return true;
	snprintf(w.mountpoint, sizeof(w.mountpoint), "%s", job->mountpoint);
	is_started = !fsd_workload_find(&w) && !fsd_workload_start(&w);
	fsd_workload_close(&w);
	return is_started || fsd_setup_fail("%s", w.error);
}

const char *fsd_members_options(enum fsd_plan_key key, const char *lines)
{
	const char *options = "";

	for (const char *const *name = fsd_places_split(lines); *name; name++)
		options = fsd_setup_text("%s --%s %s", options, fsd_plan_name(key),
					 fsd_setup_word(*name));
	return options;
}
