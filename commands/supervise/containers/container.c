/* An existing container. It is known by its name, because an upgrade replaces it with another of that name. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "supervise/base/proof.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"
#include "supervise/containers/binds.h"
#include "supervise/containers/engine.h"
#include "supervise/containers/restart_policy.h"

#define SHORT_ID_LEN 12

/* Lists the workload's container. A short name must match exactly: the engine takes "db" for the start of another one's ID. */
static int list(struct fsd_workload *w, json_t **containers)
{
	const char *name = w->id[0] ? w->id : w->name;
	const int rv = fsd_engine_inspect(w, FSD_STRV(name), containers);

	if (!rv && strlen(name) < SHORT_ID_LEN &&
	    strcmp(fsd_engine_name(json_array_get(*containers, 0)), name) != 0)
		json_array_clear(*containers);
	return rv;
}

static int fail_as_missing(struct fsd_workload *w)
{
	return fsd_step_fail(
		w, -ENOENT,
		"this machine has no container %s: make it with '%s create --name %s ...'", w->name,
		w->engine, w->name);
}

static int find(struct fsd_workload *w)
{
	const int rv = fsd_engine_find(w, list);

	if (rv < 0)
		return rv;
	if (!rv)
		return fail_as_missing(w);
	snprintf(w->id, sizeof(w->id), "%s",
		 fsd_engine_name(json_array_get(fsd_engine_containers(w), 0)));
	return 0;
}

static int survey(struct fsd_workload *w)
{
	w->traits = json_pack("{s:o}", FSD_TRAIT_BIND, fsd_binds_of(w, fsd_engine_containers(w)));
	return fsd_binds_check(w, fsd_engine_containers(w), FSD_BINDS_OTHER_DIRECTORY);
}

static int check(struct fsd_workload *w)
{
	if (!json_array_size(fsd_engine_containers(w)))
		return fail_as_missing(w);
	if (w->membership != FSD_ALONE) /* its group checks the binds */
		return 0;
	return fsd_binds_check(w, fsd_engine_containers(w),
			       "create the container again, with a -v for that directory");
}

static int look(struct fsd_workload *w, struct fsd_instance_state *out)
{
	return fsd_engine_look(w, list, out);
}

/* Checks and starts the container. That is cancelled only when overdue: the engine would continue without its client. */
static int start(struct fsd_workload *w)
{
	const int rv = check(w);

	if (rv)
		return rv;
	fsd_engine_begin(w);
	return fsd_step_run(w, (struct fsd_call){.words = FSD_STRV(w->engine, "start", w->id),
						 .limit_ms = FSD_ENGINE_START_MS,
						 .is_start = true});
}

static int hold(struct fsd_workload *w)
{
	json_auto_t *containers = NULL;
	const int rv = list(w, &containers);

	return rv ? rv : fsd_policy_hold(w, containers);
}

static int release(struct fsd_workload *w)
{
	json_auto_t *containers = NULL;
	const int rv = list(w, &containers);

	return rv ? rv : fsd_policy_release(w, containers);
}

const struct fsd_workload_kind fsd_kind_container = {.is_container = true,
						     .find = find,
						     .survey = survey,
						     .check = check,
						     .prove = fsd_container_prove,
						     .places = fsd_container_places,
						     .look = look,
						     .start = start,
						     .start_part = fsd_engine_start_part,
						     .stop = fsd_engine_stop,
						     .kill = fsd_engine_kill,
						     .hold = hold,
						     .release = release};
