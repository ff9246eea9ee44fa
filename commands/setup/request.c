/* See request.h. A trial job finds the application, because the real one needs its mount point first. */
#include "setup/request.h"

#include <glob.h>
#include <libgen.h>
#include <string.h>
#include "client/cli.h"
#include "setup/binds/state.h"
#include "setup/binds/volumes.h"
#include "setup/data/places.h"
#include "setup/units/application.h"
#include "supervise/containers/engine.h"
#include "supervise/workload.h"

#define NO_MOUNTPOINT FSD_COMMON_MOUNTS "/.none"

/* Does the record name the plan's application? An undo must work without the application, so this asks no manager. */
static bool has_application(const struct fsd_plan *record, const struct fsd_plan *plan)
{
	const enum fsd_plan_key key = fsd_setup_application_key(plan);
	const char *recorded = key == FSD_PLAN_KEYS ? NULL : record->of[key];

	if (!recorded)
		return false;
	FSD_EACH_STRING(name, fsd_plan_list(plan, key))
		if (fsd_plan_has(record, key, name) ||
		    fsd_plan_has(record, key, fsd_setup_text("%s.service", name)))
			return true;
	return key == FSD_PLAN_COMPOSE &&
	       !strcmp(dirname(fsd_setup_text("%s", recorded)), plan->of[key]);
}

/* The directory with which the plan's application is set up, or NULL. An attempt that has touched nothing counts only for an undo. */
static const char *recorded_directory(const struct fsd_plan *plan, bool undoes)
{
	const char *directory = NULL;
	glob_t files = {0};

	glob(FSD_SETUP_ETC "/setup/*.json", 0, NULL, &files);
	for (size_t i = 0; i < files.gl_pathc; i++) {
		json_auto_t *object = json_load_file(files.gl_pathv[i], 0, NULL);
		struct fsd_plan record;

		if (fsd_plan_of_json(object, FSD_KEY_ANY, &record) &&
		    has_application(&record, plan) &&
		    (!fsd_plan_says(&record, FSD_PLAN_STAGE, "planned") || (undoes && !directory)))
			directory = record.of[FSD_PLAN_DIRECTORY];
	}
	globfree(&files);
	return directory;
}

/* Refuses Compose files that have made several projects, because only a directory tells which one is meant. */
static bool is_one_project(const struct fsd_job *trial)
{
	const json_t *containers = trial->plan.of[FSD_PLAN_COMPOSE]
					   ? fsd_engine_containers(&trial->application)
					   : NULL;

	for (size_t i = 1; i < json_array_size(containers); i++)
		if (strcmp(fsd_engine_label(json_array_get(containers, i), "project"),
			   fsd_engine_label(json_array_get(containers, 0), "project")) != 0)
			return fsd_setup_fail(
				"%s has made several projects: give DIR, a directory of the one to set up",
				trial->plan.of[FSD_PLAN_COMPOSE]);
	return true;
}

static bool find_application(struct fsd_job *trial, struct fsd_setup_request *r)
{
	if (r->directory && !fsd_job_open(trial, fsd_places_mountpoint(r)))
		return false;
	trial->plan = trial->stage == FSD_STAGE_PLANNED ? r->given : trial->record;
	FSD_EACH_KEY(key, FSD_KEY_APPLICATION)
		if (key != FSD_PLAN_COMPOSE)
			fsd_plan_add(&trial->plan, key, fsd_plan_list(&r->given, key));
	if (!fsd_setup_application_find(trial))
		return false;
	if (!trial->application.kind)
		return fsd_setup_fail(
			"--volume needs the application: add --container or --compose, on a machine that has it");
	if (!r->directory) /* an alias has its full name now */
		r->directory = recorded_directory(&trial->plan, false);
	return r->directory || is_one_project(trial);
}

static void take_first_directory(struct fsd_setup_request *r)
{
	const char *const *directories = fsd_plan_list(&r->given, FSD_PLAN_DIRECTORIES);

	if (r->directory || !*directories)
		return;
	r->directory = directories[0];
	fsd_plan_set_list(&r->given, FSD_PLAN_DIRECTORIES, directories + 1);
}

static int add_directories(struct fsd_job *trial, struct fsd_setup_request *r)
{
	json_auto_t *state = fsd_setup_state_find(trial);
	const char **of = r->given.of;

	if (!state) {
		fsd_complain("%s", trial->application.error);
		return FSD_EXIT_FAILED;
	}
	FSD_EACH_STRING(name, r->volumes) {
		const char *path = fsd_setup_volume_path(trial, state, name);

		if (!path)
			return FSD_EXIT_FAILED;
		if (strcmp(path, trial->mountpoint) != 0)
			fsd_plan_add(&r->given, FSD_PLAN_DIRECTORIES, FSD_STRV(path));
	}
	if (!r->directory && !r->volumes) {
		if (!fsd_setup_state_choose(trial, state))
			return FSD_EXIT_USAGE;
		of[FSD_PLAN_DIRECTORIES] = trial->plan.of[FSD_PLAN_DIRECTORIES];
		of[FSD_PLAN_LEAVE] = trial->plan.of[FSD_PLAN_LEAVE];
	}
	take_first_directory(r);
	return 0;
}

int fsd_request_complete(struct fsd_setup_request *r)
{
	static struct fsd_job trial;
	int code;

	if (r->invitation)
		return 0;
	if (!r->directory)
		r->directory = recorded_directory(&r->given, r->undoes);
	take_first_directory(r);
	if (r->directory && (!r->volumes || r->undoes))
		return 0;
	if (r->undoes) {
		fsd_setup_fail(
			"setup has no record of %s on this machine: if that is not undone already, give its directory",
			fsd_setup_application_name(&r->given));
		return FSD_EXIT_FAILED;
	}
	trial = (struct fsd_job){.request = r, .mountpoint = NO_MOUNTPOINT, .instance = ""};
	code = find_application(&trial, r) ? add_directories(&trial, r) : FSD_EXIT_FAILED;
	fsd_workload_close(&trial.application);
	return code;
}
