/* See schedule.h. */
#include "setup/units/schedule.h"

#include <string.h>
#include <sys/param.h>
#include <time.h>
#include "conditions/inquiry.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/units/services.h"

/* Enough to find the weekend among hourly times, and the change of the clocks among daily ones. */
#define ITERATIONS "--iterations=1000"
#define GRACE_MAX_S 3600 /* for the tour itself */

/* The longest pause between the schedule's next times, in seconds. 0 after an error message. */
static time_t longest_pause_s(const char *schedule)
{
	const char *output, *format;
	time_t previous = 0, longest = 0;

	if (!fsd_machine_capture(FSD_STRV("systemd-analyze", "calendar", ITERATIONS, "--",
					  schedule),
				 &output)) {
		fsd_setup_fail(
			"--drill %s: systemd does not accept that schedule (%.*s). Give one such as 'Sun 04:00', or see 'man systemd.time'",
			fsd_setup_word(schedule), (int)strcspn(output, "\n"), output);
		return 0;
	}
	/* Each time is repeated in UTC, unless the machine's zone, of whatever name, has that time all year. */
	format = strstr(output, "(in UTC)") ? ": %a %Y-%m-%d %H:%M:%S UTC"
					    : ": %a %Y-%m-%d %H:%M:%S";
	output = strstr(output, "Next elapse");
	for (const char *at = output; at && (at = strstr(at, ": ")); at++) {
		struct tm fields = {0};

		if (!strptime(at, format, &fields))
			continue;
		if (previous)
			longest = MAX(longest, timegm(&fields) - previous);
		previous = timegm(&fields);
	}
	if (!longest)
		fsd_setup_fail("--drill %s does not repeat: give a schedule such as 'Sun 04:00'",
			       fsd_setup_word(schedule));
	return longest;
}

bool fsd_schedule_check(struct fsd_job *job)
{
	if (fsd_job_sets(job, FSD_PLAN_URL) && !fsd_job_is_tiebreaker(job) &&
	    !fsd_machine_ask(FSD_STRV("curl", "--version"))[0])
		return fsd_setup_fail("--url needs curl on every server: install it here");
	return !fsd_job_sets(job, FSD_PLAN_DRILL) || longest_pause_s(job->plan.of[FSD_PLAN_DRILL]);
}

bool fsd_schedule_stop(struct fsd_job *job)
{
	const char *tour = fsd_service_of(job, FSD_UNIT_DRILL);

	if (!fsd_service_stop(job, FSD_UNIT_DRILL))
		return false;
	if (job->request->is_dry_run || !job->plan.of[FSD_PLAN_DRILL_SUM])
		return true;
	return fsd_machine_unit_stop(tour);
}

bool fsd_schedule_apply(struct fsd_job *job)
{
	const char *lines = fsd_service_lines(job, FSD_UNIT_DRILL);
	const char **of = job->plan.of;
	time_t pause_s;

	if (!lines) {
		of[FSD_PLAN_DRILL_SINCE] = of[FSD_PLAN_DRILL_WITHIN] = NULL;
		return fsd_schedule_stop(job) && fsd_service_remove(job, FSD_UNIT_DRILL);
	}
	if (fsd_plan_says(&job->plan, FSD_PLAN_DRILL_SUM, fsd_setup_conf_checksum(lines)))
		return fsd_service_apply(job, FSD_UNIT_DRILL);
	pause_s = longest_pause_s(of[FSD_PLAN_DRILL]);
	of[FSD_PLAN_DRILL_SINCE] = fsd_setup_text("%lld", (long long)time(NULL));
	of[FSD_PLAN_DRILL_WITHIN] =
		fsd_setup_text("%lld", (long long)pause_s + MIN(pause_s, GRACE_MAX_S));
	/* A running timer would fire at once if the new schedule has a time since that timer's start. */
	return pause_s && fsd_service_stop(job, FSD_UNIT_DRILL) &&
	       fsd_service_apply(job, FSD_UNIT_DRILL);
}
