/* See undo_scope.h. */
#include "setup/undo_scope.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/base/ssh.h"
#include "setup/data/places.h"
#include "setup/remote_machines.h"
#include "setup/units/application.h"
#include "setup/units/mount_only.h"

#define INVITATION "/run/dqlitefs-setup.invitation"

static const char *named_machines(const struct fsd_setup_request *r)
{
	const char *servers = r->given.of[FSD_PLAN_MACHINE];

	return servers && servers[0] ? servers : r->given.of[FSD_PLAN_TIEBREAKER];
}

/* Should the operator be asked what to undo? Not on a tiebreaker, which cannot keep the application, and so can only leave. */
static bool has_choice(const struct fsd_job *job)
{
	const struct fsd_setup_request *r = job->request;

	return !r->given.of[FSD_PLAN_MACHINE] && !named_machines(r) && !r->is_forced &&
	       !r->is_json && fsd_setup_can_ask() && job->stage == FSD_STAGE_MOVED &&
	       !fsd_job_is_tiebreaker(job) && !fsd_places_is_adding(job);
}

bool fsd_undo_scope_ask(const struct fsd_job *job, struct fsd_setup_request *request)
{
	const char *others = has_choice(job) ? fsd_remote_machines_names(job) : NULL, *answer;
	const char *outcome = fsd_setup_is_mount_only(job)
				      ? "The files will be"
				      : fsd_setup_text("Afterwards, %s runs",
						       fsd_setup_application_name(&job->plan));

	if (!others)
		return true;
	fprintf(stderr,
		"This machine shares %s with %s. What should the undo do?\n"
		"  end     End the whole cluster. %s on this machine, with the current data in a plain directory.\n"
		"  leave   Only this machine leaves. %s in the rest of the cluster, on %s.\n",
		fsd_places_name(job), others, outcome, outcome, others);
	answer = fsd_setup_ask("Type end or leave:");
	if (!strcasecmp(answer, "end"))
		request->given.of[FSD_PLAN_MACHINE] = others;
	return !strcasecmp(answer, "end") || !strcasecmp(answer, "leave") ||
	       fsd_setup_fail("the answer was neither 'end' nor 'leave', so nothing was changed");
}

bool fsd_undo_scope_needs_rejoin(const struct fsd_job *job)
{
	return job->request->undoes && job->stage == FSD_STAGE_RETIRED &&
	       named_machines(job->request);
}

/* Reads the invitation from the first named machine that has it. Returns the text, or NULL after the errors of each. */
static const char *fetch_invitation(const struct fsd_job *job)
{
	const char *const *names =
		fsd_setup_list(fsd_strv_split(named_machines(job->request), ","));
	const char *text = NULL, *errors = "";

	for (const char *name; !text && (name = *names++);) {
		struct fsd_ssh ssh = {.destination = name};

		if (fsd_ssh_open(&ssh) && !ssh.is_this_machine &&
		    fsd_ssh_read(&ssh, fsd_job_file(job, "invitation")))
			text = ssh.output;
		else if (!ssh.is_this_machine)
			errors = fsd_setup_text("%s  %s: %s", errors, name, ssh.errors);
		fsd_ssh_close(&ssh);
	}
	if (!text)
		fputs(errors, stderr);
	return text;
}

/* Joins the cluster that this machine has left again, with the addresses and the disk that it had. */
static bool join(const struct fsd_job *job)
{
	AUTO_STRV const char **words =
		fsd_strv_copy(FSD_STRV("dqlitefs", "setup", "--join", INVITATION));
	struct fsd_invitation invitation;

	if (!fsd_invitation_read(INVITATION, &invitation))
		return false;
	if (!fsd_plan_says(&job->record, FSD_PLAN_ID, invitation.plan.of[FSD_PLAN_ID]))
		return fsd_setup_fail(
			"the named machines belong to another cluster than the one that this machine has left, so nothing was changed: check their names");
	FSD_EACH_KEY(key, FSD_KEY_ANY)
		if (job->record.of[key] &&
		    (fsd_plan_is(key, FSD_KEY_ENDPOINT) || key == FSD_PLAN_DATA))
			fsd_strv_addf(&words, "--%s=%s", fsd_plan_name(key), job->record.of[key]);
	return job->request->is_dry_run || fsd_machine_run(FSD_OUTPUT_ON_FAILURE, words) ||
	       fsd_setup_fail(
		       "this machine could not join again: remove the cause above, and repeat this command");
}

bool fsd_undo_scope_rejoin(struct fsd_job *job)
{
	const char *text = fetch_invitation(job);
	bool has_joined;

	if (!text)
		return fsd_setup_fail(
			"this machine has already left the cluster, and cannot read the invitation of a named machine, so nothing was changed: "
			"join by hand, and repeat this command; or run it on the machine that is to keep the data");
	fsd_setup_say(
		"This machine has left the cluster. It joins again first, to get the current data.");
	has_joined = fsd_setup_file_write(INVITATION, text) && join(job);
	return fsd_setup_file_remove(INVITATION) && has_joined &&
	       fsd_job_open(job, job->mountpoint);
}
