/* See tour.h. */
#include "setup/tour.h"

#include <string.h>
#include "client/client.h"
#include "conditions/inquiry.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/units/application.h"
#include "setup/units/await.h"

void fsd_setup_tour_plan(struct fsd_job *job)
{
	const char *const *of = job->plan.of;

	if (fsd_job_is_first(job) && of[FSD_PLAN_MACHINE] && !of[FSD_PLAN_NO_DRILL] &&
	    fsd_job_is_single(job))
		job->tour = FSD_TOUR_PLANNED;
}

/* Runs the tour, whose errors go to stderr. Returns NULL if it has passed, and otherwise the reason. */
static const char *run_tour(const struct fsd_job *job)
{
	const char *output;
	const bool has_passed =
		fsd_machine_run_interruptibly(FSD_STRV("dqlitefs", "drill", job->mountpoint,
						       "--all", "--json"),
					      &output);
	json_auto_t *result = json_loads(output, 0, NULL);
	char reason[FSD_SHOWN_SIZE];

	if (has_passed)
		return NULL;
	return fsd_text_at(result, "reason")[0]
		       ? fsd_setup_text("%s", fsd_client_text(result, "reason", reason))
		       : "it has ended without a result";
}

static enum fsd_setup_tour outcome_of_tour(struct fsd_job *job)
{
	const char *reason = fsd_interrupt_is_pending() ? "" : run_tour(job);
	const char *drill = fsd_job_command(job, "drill");

	if (!reason)
		return FSD_TOUR_PASSED;
	if (fsd_interrupt_is_pending()) {
		fsd_result_blame(FSD_REASON_INTERRUPTED);
		fsd_setup_fail(
			"the tour was interrupted, and the setup stays. Repeat the tour:\n  %s --all",
			drill);
		return FSD_TOUR_INTERRUPTED;
	}
	fsd_setup_fail(
		"the tour has failed: %s\nThe setup stays. Remove the cause, and repeat the tour:\n  %s --all",
		reason, drill);
	return FSD_TOUR_FAILED;
}

bool fsd_setup_tour_make(struct fsd_job *job)
{
	static const char *const names[] = {[FSD_TOUR_PLANNED] = "planned",
					    [FSD_TOUR_PASSED] = "passed",
					    [FSD_TOUR_FAILED] = "failed",
					    [FSD_TOUR_INTERRUPTED] = "interrupted"};

	if (!job->tour)
		return true;
	if (fsd_job_announce(job, "start %s on each standby, and move it back",
			     fsd_setup_application_name(&job->plan)))
		job->tour = outcome_of_tour(job);
	if (job->tour == FSD_TOUR_PASSED) /* the last standby may not have reported its stop yet */
		fsd_await_failover(job);
	fsd_result_set("tour", json_string(names[job->tour]));
	return job->tour == FSD_TOUR_PASSED || job->request->is_dry_run;
}
