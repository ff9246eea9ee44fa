/* See php_sessions.h. All sites of a machine share one directory, and only the leader could write to a replicated one. So it
 * is offered only for a unit that all sites move with. The application's own unit gets the advice to use another directory. */
#include "setup/survey/php_sessions.h"

#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/binds/bound.h"
#include "setup/data/places.h"
#include "setup/survey/shared_units.h"

#define SETTING "session.save_path"

/* The distribution's value of that setting: Debian's, or the Red Hat family's. */
static const char *sessions(void)
{
	return fsd_setup_exists("/var/lib/php/sessions") ? "/var/lib/php/sessions"
							 : "/var/lib/php/session";
}

/* Looks at the unit's command, and at the files under /etc that the command names. */
static bool sets_own_path(const struct fsd_workload *member)
{
	FSD_EACH_PART(word, fsd_machine_unit_property(member->service, "ExecStart"), " =\n") {
		const char *text = strncmp(word, "/etc/", 5) ? word : fsd_setup_file_read(word);

		if (text && strstr(text, SETTING))
			return true;
	}
	return false;
}

static bool offer_directory(struct fsd_job *job)
{
	const char *answer = "";

	if (!job->request->is_dry_run && fsd_setup_can_ask())
		answer = fsd_setup_ask(fsd_setup_text(
			"Replicate PHP's sessions in %s, so that a failover logs nobody out? [y/N]",
			sessions()));
	if (answer[0] && !strncasecmp(answer, "yes", strlen(answer))) {
		fsd_plan_add(&job->plan, FSD_PLAN_DIRECTORIES, FSD_STRV(sessions()));
		return fsd_bound_check(job);
	}
	if (!answer[0])
		fsd_job_warn(
			job,
			fsd_setup_text(
				"a failover ends PHP's sessions, which logs their users out. To replicate them, add: --directory %s",
				sessions()));
	return true;
}

bool fsd_php_sessions_offer(struct fsd_job *job)
{
	if (!job->request->given.of[FSD_PLAN_SERVICE] || !job->application.kind ||
	    job->request->invitation || job->stage == FSD_STAGE_MOVING ||
	    !fsd_setup_exists(sessions()) || fsd_places_around(job, sessions()) ||
	    fsd_plan_has(&job->plan, FSD_PLAN_LEAVE, sessions()))
		return true;
	FSD_EACH_MEMBER(member, &job->application) {
		if (!fsd_shared_unit_runs_php(member) || sets_own_path(member))
			continue;
		if (fsd_shared_unit_is(job, member))
			return offer_directory(job);
		fsd_job_warn(
			job,
			fsd_setup_text(
				"a failover ends PHP's sessions, which logs their users out. To replicate them, set " SETTING
				"\nof %s to a folder in %s.",
				member->service, *fsd_places_replicated(job)));
		break;
	}
	return true;
}
