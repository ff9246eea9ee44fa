/* See shared_units.h. */
#include "setup/survey/shared_units.h"

#include <string.h>
#include <sys/stat.h>
#include "base/json.h"
#include "base/open_files.h"
#include "setup/data/places.h"
#include "setup/data/processes.h"
#include "setup/survey/ties.h"
#include "supervise/systemd/unit.h"

#define PROPERTIES "FragmentPath," FSD_TIES_PROPERTIES

/* Does the member run as a directory's owner other than root? A web server starts as root, even if its workers own the files. */
static bool runs_as_owner(const struct fsd_job *job, const struct fsd_workload *member)
{
	struct stat st;

	FSD_EACH_STRING(path, fsd_places_replicated(job))
		if (member->user && !stat(path, &st) && st.st_uid == member->user)
			return true;
	return false;
}

bool fsd_shared_unit_is(struct fsd_job *job, const struct fsd_workload *member)
{
	json_auto_t *units = NULL;
	const json_t *unit;

	if (member->kind != &fsd_kind_unit || fsd_ties_is_named_alike(job, member->service) ||
	    runs_as_owner(job, member) ||
	    fsd_unit_show(&job->application, PROPERTIES, FSD_STRV(member->service), &units))
		return false;
	unit = json_array_get(units, 0);
	return !fsd_ties_directory_of(job, unit) &&
	       !strstr(fsd_text_at(unit, "Environment"), "PODMAN_SYSTEMD_UNIT=") &&
	       !fsd_ties_has_file(fsd_ties_files_of_directories(job),
				  fsd_text_at(unit, "FragmentPath"));
}

/* Sets `*is_php` if the mapped file is PHP's program, or Apache's module of it. */
static void note_php(const struct fsd_open_file *file, void *is_php)
{
	*(bool *)is_php |= strstr(file->path, "bin/php-") || strstr(file->path, "/libphp");
}

bool fsd_shared_unit_runs_php(struct fsd_workload *member)
{
	const char *process = *fsd_processes_of(member);
	bool is_php = false;

	if (member->kind == &fsd_kind_unit && process)
		fsd_process_files((pid_t)strtol(basename(process), NULL, 10), FSD_MAPPINGS,
				  note_php, &is_php);
	return is_php;
}

bool fsd_shared_units_check(struct fsd_job *job)
{
	const char *names = NULL, *advice = "";

	if (!job->application.kind || !fsd_job_is_single(job))
		return true;
	FSD_EACH_MEMBER(member, &job->application) {
		if ((job->stage != FSD_STAGE_PLANNED &&
		     (!fsd_job_sets(job, FSD_PLAN_SERVICE) ||
		      fsd_plan_has(&job->record, FSD_PLAN_SERVICE, member->id))) ||
		    !fsd_shared_unit_is(job, member) || fsd_workload_is_running(member) <= 0)
			continue;
		names = names ? fsd_setup_text("%s and %s", names, member->service)
			      : member->service;
		if (fsd_shared_unit_runs_php(member))
			advice =
				" To avoid that, give the application a unit of its own: see \"A PHP application\" in docs/recipes/frameworks.md.";
	}
	if (names)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"%s will run only on the leader. Any other site or service of %s\n"
				"stops on the other machines.%s",
				names, strchr(names, ' ') ? "these units" : "this unit", advice));
	return true;
}
