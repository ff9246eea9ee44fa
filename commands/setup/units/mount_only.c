/* See mount_only.h. */
#include "setup/units/mount_only.h"

#include <libgen.h>
#include <string.h>
#include "mount/beneath.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/units/application.h"
#include "setup/units/services.h"

/* Only an order: the machine's other containers must not depend on this node. */
static const char order[] =
	"[Unit]\n"
	"Before=docker.service containerd.service crio.service podman.service podman-restart.service\n"
	"Before=nomad.service kubelet.service k3s.service k3s-agent.service\n"
	"Before=remote-fs.target\n";

bool fsd_setup_is_mount_only(const struct fsd_job *job)
{
	return fsd_setup_application_key(&job->plan) == FSD_PLAN_KEYS;
}

static bool has_only_a_mount(const struct fsd_job *job)
{
	return fsd_setup_is_mount_only(job) && !fsd_job_is_tiebreaker(job);
}

bool fsd_mount_only_fits(const struct fsd_job *job)
{
	static const enum fsd_plan_key unused[] = {FSD_PLAN_HEALTH, FSD_PLAN_HEALTH_START_PERIOD,
						   FSD_PLAN_ENGINE};

	if (fsd_job_is_single(job))
		return fsd_setup_fail(
			"%sname the application that uses %s with --service, --container or --compose; on a further machine, give --join; for only the mount, give --mode=all",
			fsd_setup_exists(job->mountpoint)
				? ""
				: "no such directory: correct the path, or ",
			job->mountpoint);
	for (size_t i = 0; i < sizeof(unused) / sizeof(unused[0]); i++)
		if (job->plan.of[unused[i]])
			return fsd_setup_fail(
				"--%s has no effect without an application: remove it",
				fsd_plan_name(unused[i]));
	return !job->plan.of[FSD_PLAN_DIRECTORIES] ||
	       fsd_setup_fail(
		       "without an application, setup takes one directory: use subdirectories, or run it once for each");
}

bool fsd_mount_only_is_recorded(const struct fsd_job *job)
{
	return job->stage == FSD_STAGE_MOVED &&
	       fsd_setup_application_key(&job->record) == FSD_PLAN_KEYS;
}

bool fsd_mount_only_gets_application(const struct fsd_job *job)
{
	return fsd_mount_only_is_recorded(job) && !fsd_setup_is_mount_only(job);
}

/* The supervisor stops its instance as it ends. */
static bool release_recorded(struct fsd_job *job)
{
	const struct fsd_plan wanted = job->plan;
	bool is_released;

	job->plan = job->record;
	is_released = fsd_setup_application_find_if_any(job) &&
		      fsd_service_stop(job, FSD_UNIT_RUN) && fsd_setup_application_release(job) &&
		      (!job->plan.of[FSD_PLAN_RAN_ON_MOUNT] || fsd_setup_application_start(job));
	fsd_setup_application_forget(job);
	if (is_released && !job->request->is_dry_run) /* only the last machine's request succeeds */
		fsd_machine_run(FSD_OUTPUT_DROPPED,
				FSD_STRV("dqlitefs", "app", "forget", job->mountpoint));
	job->plan = wanted;
	job->plan.of[FSD_PLAN_RAN_ON_MOUNT] = NULL;
	return is_released;
}

bool fsd_mount_only_change_application(struct fsd_job *job)
{
	if (fsd_mount_only_gets_application(job) && fsd_setup_application_runs(job))
		job->plan.of[FSD_PLAN_RAN_ON_MOUNT] = "yes";
	return job->stage != FSD_STAGE_MOVED || !has_only_a_mount(job) ||
	       fsd_mount_only_is_recorded(job) || release_recorded(job);
}

static bool set_order(struct fsd_job *job, bool is_wanted)
{
	char *path = fsd_setup_text("/etc/systemd/system/%s.d/dqlitefs-engines.conf",
				    fsd_service_unit(job, FSD_UNIT_NODE));
	const enum fsd_setup_conf state = fsd_setup_conf_state(path, order);
	const bool is_right = is_wanted ? state != FSD_CONF_MISSING && state != FSD_CONF_OUTDATED
					: state == FSD_CONF_MISSING || state == FSD_CONF_FOREIGN;

	if (is_right || !fsd_job_announce(job, "%s %s", is_wanted ? "write" : "remove", path))
		return true;
	if (is_wanted ? !fsd_setup_conf_write(path, order) : !fsd_setup_file_remove(path))
		return false;
	rmdir(dirname(path)); /* if it is empty now */
	return fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("systemctl", "daemon-reload"));
}

bool fsd_mount_only_order_engines(struct fsd_job *job)
{
	return !has_only_a_mount(job) || set_order(job, true);
}

bool fsd_mount_only_unorder_engines(struct fsd_job *job)
{
	return set_order(job, false);
}

bool fsd_mount_only_drop_empty_original(struct fsd_job *job)
{
	if (has_only_a_mount(job) && job->plan.of[FSD_PLAN_ORIGINAL] && !job->request->is_dry_run)
		rmdir(job->plan.of[FSD_PLAN_ORIGINAL]);
	return true;
}

bool fsd_mount_only_close_mountpoint(struct fsd_job *job)
{
	AUTO_CLOSE int fd = -1;
	int rv;

	if (!has_only_a_mount(job) ||
	    !fsd_job_announce(job, "keep programs from writing to the empty %s", job->mountpoint))
		return true;
	fd = fsd_beneath_open(job->mountpoint);
	rv = fd < 0 ? fd : fsd_beneath_protect(fd);
	if (rv && rv != -EALREADY)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"cannot protect %s (%s): keep the scheduler from using this machine.",
				job->mountpoint, strerror(-rv)));
	return true;
}
