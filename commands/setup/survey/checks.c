/* See checks.h. */
#include "setup/survey/checks.h"

#include <fcntl.h>
#include <libgen.h>
#include <string.h>
#include <unistd.h>
#include "address/address.h"
#include "backup/archive/lines.h"
#include "base/outdated.h"
#include "base/paths.h"
#include "client/units.h"
#include "daemon/data_disk.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/binds/bound.h"
#include "setup/binds/state.h"
#include "setup/binds/volumes.h"
#include "setup/data/directory.h"
#include "setup/data/hardening.h"
#include "setup/data/old_data.h"
#include "setup/data/owners.h"
#include "setup/data/places.h"
#include "setup/data/restored.h"
#include "setup/survey/certificates.h"
#include "setup/survey/choices.h"
#include "setup/survey/closed_databases.h"
#include "setup/survey/directory_users.h"
#include "setup/survey/import_survey.h"
#include "setup/survey/network.h"
#include "setup/survey/node_change.h"
#include "setup/survey/other_clusters.h"
#include "setup/survey/php_sessions.h"
#include "setup/survey/related_units.h"
#include "setup/survey/shared_units.h"
#include "setup/survey/writable_commands.h"
#include "setup/units/application.h"
#include "setup/units/mount_only.h"
#include "setup/units/schedule.h"
#include "setup/units/services.h"
#include "supervise/base/packages.h"
#include "supervise/workload.h"

#define HEALTH_ATTEMPTS 3
#define RIVALS_ADVICE                                                                       \
	"'status --check=strict' fails, and a restore may ask which history to take.\nRun " \
	"setup again with a new directory for --archive."

static bool is_new(const struct fsd_job *job)
{
	return job->stage == FSD_STAGE_PLANNED;
}

static bool begins_cluster(const struct fsd_job *job)
{
	return is_new(job) && !job->plan.of[FSD_PLAN_JOIN];
}

static bool check_directory(struct fsd_job *job)
{
	if (!is_new(job))
		return true;
	if (strstr(job->mountpoint, "$$") || strstr(job->mountpoint, "${"))
		return fsd_setup_fail(
			"systemd would expand the $ in %s: rename the directory, and make the old name a symbolic link to it",
			job->mountpoint);
	return fsd_directory_can_be_replaced(job->mountpoint);
}

/* Refuses a new cluster's directory if it is missing. A lack of databases only warns, because a new application has no data yet. */
static bool check_content(struct fsd_job *job)
{
	if (!is_new(job) || job->plan.of[FSD_PLAN_JOIN] || fsd_setup_is_mount_only(job))
		return true;
	if (!fsd_places_is_common(job) && !fsd_setup_exists(job->mountpoint))
		return fsd_setup_fail(
			"%s does not exist: give the directory with the application's "
			"data, or create it for a new application. If the data is on another machine, run setup there",
			job->mountpoint);
	if (!fsd_directory_has_database(fsd_places_replicated(job)))
		fsd_job_warn(
			job,
			fsd_setup_text(
				"the new cluster begins without a database, because setup found none in %s.\n"
				"If the data is in another directory, add that with --directory. If it is on another machine, undo this, and begin there.",
				fsd_places_name(job)));
	return true;
}

/* Notes the size of a new machine's databases in the result, from which the first machine tells whether it is the wrong one. */
static bool measure_databases(struct fsd_job *job)
{
	uint64_t bytes = 0;

	if (!is_new(job))
		return true;
	FSD_EACH_STRING(path, fsd_places_replicated(job)) {
		const char *restored = fsd_restored_find(job, path);

		bytes += fsd_directory_database_bytes(restored ? restored : path,
						      fsd_plan_list(&job->plan, FSD_PLAN_LEAVE));
	}
	fsd_result_set("database_bytes", json_integer((json_int_t)bytes));
	return true;
}

static bool check_data(struct fsd_job *job)
{
	static struct fsd_data_note note;
	const char *data = fsd_job_data(job), *parent = dirname(fsd_setup_text("%s", data));

	if (!is_new(job))
		return true;
	if (fsd_path_within(data, job->mountpoint) || fsd_path_within(job->mountpoint, data))
		return fsd_setup_fail("the data directory %s and %s must not lie in each other: "
				      "give --data another directory",
				      data, job->mountpoint);
	/* Setup makes the parents of the mount point, and the node those of its default. */
	if (job->plan.of[FSD_PLAN_DATA] && access(parent, F_OK) &&
	    !fsd_path_within(job->mountpoint, parent))
		return fsd_setup_fail("--data %s needs the directory %s: make it with mkdir -p, or "
				      "mount the disk that holds it",
				      data, parent);
	fsd_data_disk_recall(job->mountpoint, &note);
	if (note.data[0])
		return fsd_setup_fail("%s is the mount point of a node that setup has not made: "
				      "mount it again, or give it up with '%s --unprotect'",
				      job->mountpoint, fsd_job_command(job, "umount"));
	if (fsd_setup_exists(data) && !fsd_directory_is_empty(data) && !fsd_old_data_is_all(data))
		return fsd_setup_fail("the data directory %s is not empty: move it away, or give "
				      "--data another directory",
				      data);
	return true;
}

static bool check_services(struct fsd_job *job)
{
	for (enum fsd_service_id id = 0; id < FSD_UNITS; id++)
		if (!fsd_service_check(job, id))
			return false;
	return fsd_schedule_check(job);
}

static bool check_kernel(struct fsd_job *job)
{
	const char *role = fsd_job_is_tiebreaker(job) ? "--role=tiebreaker" : NULL;

	return !is_new(job) ||
	       fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
			       FSD_STRV("dqlitefs", "doctor", "--data", fsd_job_data(job), role)) ||
	       fsd_setup_fail("this machine cannot run a node: see the lines 'missing' above");
}

static bool check_packages(struct fsd_job *job)
{
	if (is_new(job) && job->plan.of[FSD_PLAN_SERVICE] && !fsd_job_is_tiebreaker(job) &&
	    fsd_packages_manager() == FSD_PACKAGES_NONE)
		fsd_job_warn(job, "this machine has neither dpkg nor rpm, so " FSD_UNCOMPARED
				  ".\nFor an upgrade, " FSD_UNCOMPARED_REMEDY ".");
	return true;
}

/* Does the node listen at the plan's addresses already? Then the ports that are in use are its own. */
static bool has_moved_already(const struct fsd_job *job)
{
	const char *edited = fsd_job_edited_listen(job), *http = job->record.of[FSD_PLAN_HTTP];

	if (!edited || !fsd_plan_says(&job->plan, FSD_PLAN_LISTEN, edited))
		return false;
	return !fsd_job_sets(job, FSD_PLAN_HTTP) ||
	       (http && fsd_plan_says(&job->plan, FSD_PLAN_HTTP,
				      fsd_network_http_moved(http, job->record.of[FSD_PLAN_LISTEN],
							     edited, true)));
}

static bool check_network(struct fsd_job *job)
{
	const char *const *of = job->plan.of;
	AUTO_FREE char *lost =
		fsd_job_sets(job, FSD_PLAN_LISTEN) ? NULL : fsd_units_lost_address(job->mountpoint);

	if (lost)
		return fsd_setup_fail("%s", lost);
	if (has_moved_already(job))
		return true;
	if (fsd_job_sets(job, FSD_PLAN_LISTEN) &&
	    !fsd_network_is_free("listen", of[FSD_PLAN_LISTEN], !of[FSD_PLAN_ADVERTISE]))
		return false;
	if (fsd_job_sets(job, FSD_PLAN_HTTP) &&
	    !fsd_network_http_is_free(of[FSD_PLAN_HTTP],
				      is_new(job) ? NULL : job->record.of[FSD_PLAN_HTTP]))
		return false;
	return !is_new(job) || !of[FSD_PLAN_JOIN] || fsd_network_reaches(of[FSD_PLAN_JOIN]);
}

static bool check_address(struct fsd_job *job)
{
	/* Once the cluster has the address, its leader answers for it. */
	const char *how = job->request->invitation || !is_new(job) ? "--check" : "--check=unused";
	const bool is_routed = job->plan.of[FSD_PLAN_CLAIM];

	if (fsd_job_is_tiebreaker(job))
		return true;
	FSD_EACH_STRING(address, fsd_plan_list(&job->plan, FSD_PLAN_ADDRESS))
		if (!is_routed && job->record.of[FSD_PLAN_CLAIM] &&
		    !fsd_address_is_on_link(address))
			return fsd_setup_fail(
				"%s lies in none of this machine's networks, so it needs --claim: keep that option, or also give --address ''",
				address);
	FSD_EACH_STRING(address, fsd_plan_list(&job->plan, FSD_PLAN_ADDRESS))
		if ((is_new(job) || !fsd_plan_has(&job->record, FSD_PLAN_ADDRESS, address)) &&
		    !fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
				     FSD_STRV("dqlitefs", "address", how,
					      is_routed ? "--routed" : "--", address)))
			return false;
	return true;
}

static bool check_archive(struct fsd_job *job)
{
	const char *archive = job->plan.of[FSD_PLAN_ARCHIVE], *parent;

	if (fsd_job_is_tiebreaker(job) || !fsd_job_sets(job, FSD_PLAN_ARCHIVE))
		return true;
	if (fsd_path_within(archive, job->mountpoint) ||
	    fsd_path_within(archive, fsd_job_data(job)))
		return fsd_setup_fail("the archive %s must lie outside of %s and of its data "
				      "directory: give --archive another directory",
				      archive, job->mountpoint);
	job->has_warned_of_archive = begins_cluster(job) && fsd_setup_exists(archive) &&
				     !fsd_directory_is_empty(archive);
	if (job->has_warned_of_archive)
		fsd_job_warn(job,
			     fsd_setup_text("%s had files before setup. If they are the archive of "
					    "an earlier cluster,\n" RIVALS_ADVICE,
					    archive));
	parent = dirname(fsd_setup_text("%s", archive));
	if (access(fsd_setup_text("%s/.", fsd_setup_exists(archive) ? archive : parent), W_OK) &&
	    (errno == EROFS || errno == ENOTDIR))
		return fsd_setup_fail(
			"cannot write the archive %s (%s): give --archive another directory",
			archive, strerror(errno));
	return fsd_setup_exists(parent) || !strcmp(parent, FSD_SETUP_SPOOL) ||
	       fsd_setup_fail("%s, which is to hold the archive, does not exist on this machine: "
			      "mount its disk, or create it",
			      parent);
}

bool fsd_checks_other_histories(struct fsd_job *job)
{
	const char *archive = job->plan.of[FSD_PLAN_ARCHIVED];
	struct fsd_catalog catalog = {0};
	struct fsd_lines lines = {0};
	struct fsd_identity identity;
	AUTO_CLOSE int fd = -1;

	if (!archive || job->has_warned_of_archive ||
	    fsd_plan_says(&job->record, FSD_PLAN_ARCHIVED, archive) ||
	    !fsd_job_identity(job, &identity))
		return true;
	fd = open(archive, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd >= 0)
		fsd_catalog_add_directory(&catalog, fd);
	fsd_catalog_sort(&catalog);
	if (!fsd_lines_find(&catalog, fsd_time_now_ms(), &lines)) {
		const struct fsd_line *own =
			fsd_lines_get(&lines, fsd_archive_cluster(identity.cluster));

		if (own ? fsd_line_rivals(&lines, own) : lines.count)
			fsd_job_warn(job, fsd_setup_text("%s also has the archive of another "
							 "cluster, so\n" RIVALS_ADVICE,
							 archive));
	}
	free(lines.all);
	fsd_catalog_clear(&catalog);
	return true;
}

/* Says why the health command may have failed, and returns false. On a machine that has never run the application, its web server
 * often runs alone. */
static bool refuse_health(struct fsd_job *job)
{
	const char *hint = "";

	FSD_EACH_MEMBER(member, &job->application)
		if (!*hint && job->stage == FSD_STAGE_PLANNED && !fsd_workload_is_running(member))
			hint = fsd_setup_text(
				"\nBut %s does not run here, so the command may be right. If another machine has the data, run setup there. Otherwise start the whole application.",
				member->id);
	return fsd_setup_fail(
		"%s runs, but the command of --health fails or hangs: correct it, so that it exits with 0 now, in the directory / and without your shell's variables: %s%s",
		fsd_setup_application_name(&job->plan), job->plan.of[FSD_PLAN_HEALTH], hint);
}

/* Refuses a new health command that fails for the running application, which `run` would then restart for ever. An application
 * that has only just started gets a few attempts. */
static bool try_health(struct fsd_job *job)
{
	if ((!fsd_job_sets(job, FSD_PLAN_HEALTH) && !fsd_job_sets(job, FSD_PLAN_HEALTH_TIMEOUT)) ||
	    !fsd_setup_application_runs(job))
		return true;
	for (unsigned attempt = 1; !fsd_setup_application_is_healthy(job); attempt++) {
		if (attempt == HEALTH_ATTEMPTS)
			return refuse_health(job);
		sleep(1);
	}
	return true;
}

/* Refuses a health command with a relative path, because it runs in /. This check also works while the application is stopped. */
static bool check_health_path(const struct fsd_job *job)
{
	char *rest = fsd_setup_text("%s", job->plan.of[FSD_PLAN_HEALTH]), path[PATH_MAX];
	const char *program = strsep(&rest, " ;|&");

	if (!strchr(program, '/') || !realpath(program, path) ||
	    fsd_setup_exists(fsd_setup_text("/%s", program)))
		return true;
	return fsd_setup_fail(
		"the command of --health runs in the directory /: write %s instead of %s", path,
		program);
}

static bool check_health(struct fsd_job *job)
{
	return job->request->invitation ||
	       ((!fsd_job_sets(job, FSD_PLAN_HEALTH) || check_health_path(job)) && try_health(job));
}

bool fsd_checks_invited_health(struct fsd_job *job)
{
	return !job->request->invitation || job->request->is_dry_run ||
	       job->stage != FSD_STAGE_MOVED || try_health(job);
}

/* Checks that nothing has used the original files since they were moved. An engine starts a held container when asked to, and an
 * operator may have put the files back to end the outage. */
bool fsd_checks_unused_since_move(struct fsd_job *job)
{
	const char *original = job->plan.of[FSD_PLAN_ORIGINAL];
	struct fsd_mountinfo mount;

	if (job->stage != FSD_STAGE_MOVING || !original || !fsd_setup_exists(original))
		return true;
	if (fsd_setup_application_runs(job))
		return fsd_setup_fail(
			"%s was started by hand while setup was unfinished, and setup goes on with the "
			"files in %s: stop it, and save what it has written in %s",
			fsd_setup_application_name(&job->plan), original, job->mountpoint);
	return !fsd_mountinfo_at(job->mountpoint, &mount) || !fsd_setup_exists(job->mountpoint) ||
	       fsd_directory_is_empty(job->mountpoint) ||
	       fsd_setup_fail("%s has got files since setup moved it to %s: put the current ones "
			      "in the latter, and leave the former empty",
			      job->mountpoint, original);
}

bool fsd_checks_pass(struct fsd_job *job)
{
	static fsd_step_fn *const checks[] = {
		fsd_choices_addresses,
		check_directory,
		fsd_setup_application_check_tiebreaker,
		fsd_bound_check,
		fsd_setup_application_find,
		fsd_choices_check_changes,
		fsd_closed_databases_find,
		fsd_setup_state_check,
		fsd_php_sessions_offer,
		fsd_setup_volumes_check,
		fsd_setup_owners_fill,
		fsd_setup_application_check,
		fsd_writable_commands_check,
		check_content,
		measure_databases,
		fsd_service_check_daemon,
		fsd_checks_unused_since_move,
		fsd_other_clusters_check,
		check_data,
		fsd_import_survey_check,
		fsd_hardening_check,
		check_services,
		check_archive,
		check_kernel,
		check_packages,
		check_network,
		check_address,
		check_health,
		fsd_shared_units_check,
		fsd_certificates_check,
		fsd_related_units_check,
		fsd_directory_users_check,
		fsd_setup_state_check_decided,
		fsd_node_change_check,
		NULL,
	};

	return fsd_job_walk(job, checks);
}
