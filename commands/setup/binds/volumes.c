/* See volumes.h. */
#include "setup/binds/volumes.h"

#include <string.h>
#include "base/paths.h"
#include "client/cli.h"
#include "conditions/inquiry.h"
#include "setup/binds/state.h"
#include "setup/data/places.h"
#include "setup/units/application.h"
#include "supervise/base/state.h"
#include "supervise/containers/replicated_volumes.h"
#include "supervise/containers/volumes.h"

static json_t *replicated; /* the places that the check has seen */

const char *fsd_setup_volume_path(const struct fsd_job *job, json_t *state, const char *name)
{
	/* The only units with volumes are Quadlets. */
	struct fsd_workload engine = {.engine = job->application.engine ? job->application.engine
									: "podman"};
	json_auto_t *volume = NULL;
	const char *path, *others = "";
	char real[PATH_MAX];
	json_t *place;

	json_object_foreach(state, path, place)
	{
		const char *its = fsd_text_at(place, "name");

		if (strchr(its, '/') || !fsd_plan_is_text(path))
			continue;
		if (!strcmp(its, name))
			return fsd_setup_text("%s", path);
		others = fsd_setup_text("%s %s", others, its);
	}
	if (!fsd_volume_inspect(&engine, name, &volume) && fsd_volume_directory(volume)[0] &&
	    !fsd_path_resolve(fsd_volume_directory(volume), real) && fsd_places_around(job, real))
		return fsd_places_around(job, real);
	fsd_complain(
		"--volume %s: %s writes no such named volume on this machine's disks: give %s%s",
		name, fsd_setup_application_name(&job->plan),
		others[0] ? "one of" : "a path with --directory", others);
	return NULL;
}

static bool check_volume(const struct fsd_job *job, json_t *place, const char *directory)
{
	const char *name = fsd_text_at(place, "name"), *path = fsd_text_at(place, "path");
	const char *tail = fsd_setup_text("/volumes/%s/_data", name), *at = strstr(directory, tail);
	const bool is_docker = fsd_plan_says(&job->plan, FSD_PLAN_ENGINE, "docker");
	char real[PATH_MAX];

	if (!fsd_path_resolve(directory, real) && fsd_path_within(real, path))
		return !json_array_append(replicated, place);
	return !at ||
	       fsd_setup_fail(
		       "this machine keeps the volume %s in %s, but the cluster replicates %s, so the application would run on other data: "
		       "use the same engine as on the first machine, and set %s to %.*s",
		       name, path, directory,
		       is_docker ? "\"data-root\" in /etc/docker/daemon.json"
				 : "graphroot in /etc/containers/storage.conf",
		       (int)(at - directory), directory);
}

static bool may_have_volumes(const struct fsd_job *job)
{
	FSD_EACH_STRING(each, fsd_places_replicated(job))
		if (strstr(each, "/_data"))
			return true;
	return false;
}

bool fsd_setup_volumes_check(struct fsd_job *job)
{
	/* If the places cannot be told, the check of the application says why. */
	json_auto_t *state =
		job->application.kind && job->request->invitation && may_have_volumes(job)
			? fsd_setup_state_find(job)
			: NULL;
	const char *path;
	json_t *place;

	replicated = json_array();
	json_object_foreach(state, path, place)
	{
		FSD_EACH_STRING(each, fsd_places_replicated(job))
			if (fsd_state_type_of(place) == FSD_STATE_VOLUME &&
			    !check_volume(job, place, each))
				return false;
	}
	return true;
}

bool fsd_setup_volumes_create(struct fsd_job *job)
{
	FSD_EACH(place, replicated) {
		if (job->application.engine &&
		    fsd_volume_create(&job->application, fsd_text_at(place, "name"),
				      fsd_at(place, "labels"))) {
			fsd_complain("%s", job->application.error);
			return false;
		}
	}
	fsd_places_bindings(job); /* so that the layout has the plan's directories */
	if (!job->application.kind || !job->request->invitation ||
	    !fsd_replicated_volumes_create(&job->application))
		return true;
	fsd_complain("%s", job->application.error);
	return false;
}
