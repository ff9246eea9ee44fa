/* See node_change.h. */
#include "setup/survey/node_change.h"

#include <stdio.h>
#include <unistd.h>
#include "base/json.h"
#include "client/cli.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/survey/directory_users.h"
#include "setup/units/application.h"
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

bool fsd_node_change_check(struct fsd_job *job)
{
	json_auto_t *status = NULL;

	if (fsd_job_is_tiebreaker(job) || !fsd_service_node_is_outdated(job))
		return true;
	status = fsd_job_status(job);
	if (json_is_object(fsd_at(status, "leader")) && !fsd_string_at(status, "why_no_leader") &&
	    !try_reload(job))
		return false;
	if (job->reloads_node)
		return true;
	if (!fsd_job_is_single(job))
		fsd_job_warn(
			job,
			"a reload cannot apply this change, so the node restarts, and with it the programs that use the mount.");
	else if (!job->downtime)
		job->downtime = "each node restarts in turn, and the application moves or restarts";
	return fsd_directory_users_check_restart(job);
}
