/* The named volumes of a project's files, as the engine would have them. See compose.h. */
#include <ctype.h>
#include <string.h>
#include "base/json.h"
#include "supervise/containers/compose.h"
#include "supervise/containers/volumes.h"

/* The project's name. Compose 1 prints none: it takes that of the directory, without the characters that it forbids. */
static const char *project_of(const json_t *how, const json_t *config, char out[NAME_MAX + 1])
{
	size_t len = 0;

	if (fsd_trait(how, FSD_TRAIT_NAME))
		return fsd_trait(how, FSD_TRAIT_NAME);
	if (fsd_text_at(config, "name")[0])
		return fsd_text_at(config, "name");
	for (const char *c = basename(fsd_trait(how, FSD_TRAIT_DIRECTORY)); *c && len < NAME_MAX;
	     c++)
		if (isalnum((unsigned char)*c) || strchr("-_", *c))
			out[len++] = (char)tolower((unsigned char)*c);
	out[len] = '\0';
	return out;
}

static bool is_external(const json_t *definition)
{
	return json_object_get(definition, "external") &&
	       !fsd_says_at(definition, "external", "false");
}

static json_t *name_of(const char *project, const char *key, const json_t *definition)
{
	if (fsd_text_at(definition, "name")[0])
		return json_string(fsd_text_at(definition, "name"));
	if (fsd_text_at(definition, "external.name")[0])
		return json_string(fsd_text_at(definition, "external.name"));
	return is_external(definition) ? json_string(key) : json_sprintf("%s_%s", project, key);
}

/* The labels that Compose would give a volume, as a new array. Without them, it warns that the volume is not its own. */
static json_t *labels_of(const char *project, const char *key, const json_t *definition)
{
	json_t *labels = json_pack("[s+, s+]", FSD_COMPOSE_LABEL "project=", project,
				   FSD_COMPOSE_LABEL "volume=", key);
	const char *name;
	json_t *value;

	json_object_foreach(json_object_get(definition, "labels"), name, value)
	{
		if (json_is_string(value))
			json_array_append_new(labels, json_sprintf("%s=%s", name,
								   json_string_value(value)));
	}
	return labels;
}

int fsd_compose_add_volumes(struct fsd_workload *w, const json_t *how, json_t *config)
{
	char buffer[NAME_MAX + 1], path[PATH_MAX];
	const char *project = project_of(how, config, buffer), *key;
	json_auto_t *volumes = json_object();
	json_t *definition;

	json_object_foreach(json_object_get(config, "volumes"), key, definition)
	{
		json_auto_t *name = name_of(project, key, definition);
		const int rv = fsd_volume_path(w, name ? json_string_value(name) : key, path);

		if (rv)
			return rv;
		json_object_set_new(volumes, key,
				    json_pack("{s:O, s:s, s:O*, s:O*, s:o*}", "Name", name,
					      "Mountpoint", path, "Driver",
					      json_object_get(definition, "driver"), "Options",
					      json_object_get(definition, "driver_opts"), "labels",
					      is_external(definition)
						      ? NULL
						      : labels_of(project, key, definition)));
	}
	json_object_foreach(json_object_get(config, "services"), key, definition)
	{
		json_object_set(definition, FSD_COMPOSE_VOLUMES, volumes);
	}
	return 0;
}
