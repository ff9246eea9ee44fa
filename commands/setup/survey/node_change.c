/* See node_change.h. */
#include "setup/survey/node_change.h"

#include <stdio.h>
#include <unistd.h>
#include "client/cli.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/survey/directory_users.h"
#include "setup/survey/revision.h"
#include "setup/units/services.h"

/* Asks the daemon whether it could reload with the plan's options. False after an error message if it refuses them. */
static bool try_reload(struct fsd_job *job)
{
	const char *trial = fsd_setup_text("/run/dqlitefs-setup.%d.conf", getpid());
	const char *text = fsd_service_text(job, FSD_UNIT_NODE), *output;
	int code;

	if (!text || !fsd_setup_file_write(trial, text))
		return false;
	code = fsd_machine_exit_code(FSD_STRV("dqlitefs", "reload", job->mountpoint, "--check",
					      "--config", trial),
				     &output);
	unlink(trial);
	job->reloads_node = !code;
	if (!code || code == FSD_EXIT_NEEDS_RESTART)
		return true;
	fputs(output, stderr);
	return fsd_setup_fail("the node does not take these options, so %s is unchanged",
			      fsd_service_conf(job, FSD_UNIT_NODE));
}

static void warn_of_restart(struct fsd_job *job, const char *cause)
{
	fsd_job_warn(
		job,
		fsd_setup_text(
			"%s, so the node restarts, and with it the programs that use the mount.",
			cause));
}

bool fsd_node_change_check(struct fsd_job *job)
{
	if (fsd_job_is_tiebreaker(job) || !fsd_service_node_is_outdated(job))
		return true;
	if (fsd_job_is_single(job)) {
		if (!job->downtime)
			job->downtime =
				"the node restarts, and the application moves or restarts with it";
	} else if (fsd_revision_stays_without_leader(job)) {
		warn_of_restart(job, "the cluster has no leader");
	} else if (!try_reload(job)) {
		return false;
	} else if (!job->reloads_node) {
		warn_of_restart(job, "a reload cannot apply this change");
	}
	return job->reloads_node || fsd_directory_users_check_restart(job);
}
