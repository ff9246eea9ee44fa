/* The places of containers are their writable mounts. See state.h. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "mount/mountinfo.h"
#include "supervise/base/state.h"
#include "supervise/containers/engine.h"
#include "supervise/containers/volumes.h"

#define RANDOM_NAME_LEN 64

static bool is_anonymous(const char *name)
{
	return strspn(name, "0123456789abcdef") == RANDOM_NAME_LEN && !name[RANDOM_NAME_LEN];
}

/* Adds a volume to the places. A planned container's mount brings its "Volume" along, which counts until the engine has one. */
static int add_volume(struct fsd_workload *w, const json_t *mount, const char *user, json_t *state)
{
	const json_t *planned = json_object_get(mount, "Volume"), *volume;
	const char *name = fsd_text_at(mount, "Name");
	json_auto_t *present = NULL;
	struct fsd_mountinfo on;
	json_t *place;
	int rv;

	if (!fsd_mountinfo_at(fsd_text_at(mount, "Source"), &on) && !strcmp(on.fstype, FSD_FSTYPE))
		return 0; /* saves a call in every proof */
	rv = fsd_volume_inspect(w, name, &present);
	if (rv && (rv != -EIO || !planned))
		return rv;
	volume = rv ? planned : present;
	place = fsd_state_add(state,
			      fsd_text_at(volume, "Options.device")[0] ? FSD_STATE_BIND
								       : FSD_STATE_VOLUME,
			      fsd_volume_directory(volume), name, user);
	json_object_set(place, "labels", json_object_get(planned, "labels"));
	return 0;
}

static int add_mount(struct fsd_workload *w, const char *owner, const json_t *mount, json_t *state)
{
	const char *volume = fsd_text_at(mount, "Name"), *source = fsd_text_at(mount, "Source");
	char user[PATH_MAX], name[PATH_MAX];

	if (!fsd_flag_at(mount, "RW"))
		return 0;
	snprintf(user, sizeof(user), "%s at %s", owner, fsd_text_at(mount, "Destination"));
	snprintf(name, sizeof(name), "%s:%s", owner, fsd_text_at(mount, "Destination"));
	if (!volume[0])
		fsd_state_add(state, FSD_STATE_BIND, source, NULL, user);
	else if (is_anonymous(volume))
		fsd_state_add(state, FSD_STATE_ANONYMOUS, source, name, owner);
	else
		return add_volume(w, mount, user, state);
	return 0;
}

int fsd_state_add_mounts(struct fsd_workload *w, const json_t *containers, json_t *state)
{
	int rv = 0;

	FSD_EACH(c, containers) {
		const json_t *mounts = json_object_get(c, "Mounts");
		const char *owner =
			w->kind->is_project ? fsd_engine_label(c, "service") : fsd_engine_name(c);

		for (size_t j = 0; j < json_array_size(mounts) && !rv; j++)
			rv = add_mount(w, owner, json_array_get(mounts, j), state);
	}
	return rv;
}

int fsd_container_places(struct fsd_workload *w, json_t *state)
{
	return fsd_state_add_mounts(w, fsd_engine_containers(w), state);
}
