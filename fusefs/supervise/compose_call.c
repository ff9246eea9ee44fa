/* Calls Compose as the operator did, and reads from `compose config` what it would create. See compose.h. */
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include "node/json.h"
#include "scope.h"
#include "supervise/binds.h"
#include "supervise/compose.h"
#include "supervise/step.h"
#include "supervise/yaml.h"

/* ---- the command -------------------------------------------------------------------------------- */

static void add_option(json_t *words, const char *option, const json_t *values)
{
	for (size_t i = 0; i < json_array_size(values); i++) {
		json_array_append_new(words, json_string(option));
		json_array_append(words, json_array_get(values, i));
	}
}

json_t *fsd_compose_words(const struct fsd_workload *w, const json_t *how, json_t *arguments)
{
	const json_t *files = json_object_get(how, FSD_TRAIT_FILE);
	json_t *words = json_copy(json_object_get(w->memory, "tool"));
	char first[PATH_MAX];

	add_option(words, "-p", json_object_get(how, FSD_TRAIT_NAME));
	snprintf(first, sizeof(first), "%s", fsd_word(files, 0));
	/* podman-compose lacks this option. */
	if (first[0] && strcmp(dirname(first), fsd_trait(how, FSD_TRAIT_DIRECTORY)) != 0)
		add_option(words, "--project-directory", json_object_get(how, FSD_TRAIT_DIRECTORY));
	add_option(words, "-f", files);
	add_option(words, "--env-file", json_object_get(how, FSD_TRAIT_ENV_FILE));
	add_option(words, "--profile", json_object_get(how, FSD_TRAIT_PROFILE));
	fsd_words_and(words, arguments);
	json_decref(arguments);
	return words;
}

int fsd_compose_run(struct fsd_workload *w, const json_t *how, json_t *arguments, uint64_t limit_ms)
{
	return fsd_step_run(w, (struct fsd_call){.words = fsd_compose_words(w, how, arguments),
						 .directory = fsd_trait(how, FSD_TRAIT_DIRECTORY),
						 .limit_ms = limit_ms});
}

int fsd_compose_ask(struct fsd_workload *w, const json_t *how, json_t *arguments, char **out)
{
	json_auto_t *words = fsd_compose_words(w, how, arguments);
	char line[FSD_WORDS_LINE_SIZE];
	const json_t *known = json_object_get(w->answers, fsd_words_line(words, line));
	int rv;

	if (known && (*out = strdup(json_string_value(known))))
		return 0;
	rv = fsd_step_ask(w,
			  (struct fsd_call){.words = json_incref(words),
					    .directory = fsd_trait(how, FSD_TRAIT_DIRECTORY),
					    .is_as_in_unit = w->is_in_setup},
			  out);
	if (!rv)
		json_object_set_new(w->answers, line, json_string(*out));
	return rv;
}

/* ---- the services ------------------------------------------------------------------------------- */

int fsd_compose_read(struct fsd_workload *w, const json_t *how, json_t *arguments,
		     json_t **services)
{
	AUTO_FREE char *text = NULL;
	const int rv = fsd_compose_ask(w, how, arguments, &text);
	json_auto_t *config = rv ? NULL : fsd_yaml_read(text);

	*services = json_incref(json_object_get(config, "services"));
	return rv ? rv : fsd_compose_add_volumes(w, how, config);
}

bool fsd_compose_is_enabled(const json_t *how, const json_t *service)
{
	const json_t *profiles = json_object_get(service, "profiles");

	for (size_t i = 0; i < json_array_size(profiles); i++)
		if (fsd_words_have(json_object_get(how, FSD_TRAIT_PROFILE), fsd_word(profiles, i)))
			return true;
	return service && !json_array_size(profiles);
}

long fsd_compose_scale(const json_t *how, const char *name)
{
	const json_t *counts = json_object_get(how, FSD_TRAIT_SERVICE);
	const size_t len = strlen(name);

	for (size_t i = json_array_size(counts); i-- > 0;)
		if (!strncmp(fsd_word(counts, i), name, len) && fsd_word(counts, i)[len] == '=')
			return strtol(fsd_word(counts, i) + len + 1, NULL, 10);
	return -1;
}

json_t *fsd_compose_noted(const json_t *how)
{
	const json_t *counts = json_object_get(how, FSD_TRAIT_SERVICE);
	json_t *names = json_array();

	for (size_t i = 0; i < json_array_size(counts); i++) {
		json_auto_t *parts = fsd_words_of(fsd_word(counts, i), "=");

		if (fsd_compose_scale(how, fsd_word(parts, 0)))
			fsd_words_insert(names, fsd_word(parts, 0));
	}
	return names;
}

bool fsd_compose_is_needed(const json_t *services, const json_t *names, const char *name)
{
	for (size_t i = 0; i < json_array_size(names); i++) {
		const json_t *needs = json_object_get(json_object_get(services, fsd_word(names, i)),
						      "depends_on");

		if (json_object_get(needs, name) || fsd_words_have(needs, name))
			return true;
	}
	return false;
}

json_t *fsd_compose_wanted(const json_t *how, json_t *services)
{
	json_t *names = json_array(), *service;
	const char *name;

	for (size_t before = SIZE_MAX; before != json_array_size(names);) {
		before = json_array_size(names);
		json_object_foreach(services, name, service)
		{
			if (fsd_compose_is_enabled(how, service) &&
			    (fsd_compose_scale(how, name) ||
			     fsd_compose_is_needed(services, names, name)))
				fsd_words_insert(names, name);
		}
	}
	return names;
}

/* ---- their binds -------------------------------------------------------------------------------- */

/* An element of "volumes", in its long or short form, as one of a container's "Mounts". */
static json_t *mount_of(const json_t *how, const json_t *service, const json_t *volume)
{
	json_auto_t *parts = json_is_string(volume)
				     ? fsd_words_of(json_string_value(volume), ":")
				     : fsd_words(fsd_text_at(volume, "source"),
						 fsd_text_at(volume, "target"), NULL);
	const bool has_source = fsd_word(parts, 1)[0] == '/';
	const char *source = has_source ? fsd_word(parts, 0) : "";
	const char *target = fsd_word(parts, has_source);
	json_t *named = json_object_get(json_object_get(service, FSD_COMPOSE_VOLUMES), source);
	json_auto_t *flags = fsd_words_of(fsd_word(parts, 1 + has_source), ",");
	const bool is_writable = !fsd_words_have(flags, "ro") &&
				 strcmp(fsd_text_at(volume, "read_only"), "true") != 0;
	size_t len = strlen(target);
	char path[2 * PATH_MAX];

	while (len > 1 && target[len - 1] == '/')
		len--;
	snprintf(path, sizeof(path), "%s/%s", fsd_trait(how, FSD_TRAIT_DIRECTORY), source);
	if (named)
		source = fsd_text_at(named, "Mountpoint");
	return json_pack("{s:o, s:o, s:b, s:O*, s:O*}", "Source",
			 json_string_nocheck(source[0] == '.' ? path : source), "Destination",
			 json_stringn_nocheck(target, len), "RW", (int)is_writable, "Name",
			 json_object_get(named, "Name"), "Volume", named);
}

json_t *fsd_compose_as_containers(const json_t *how, json_t *services)
{
	json_t *containers = json_array(), *service;
	const char *name;

	json_object_foreach(services, name, service)
	{
		const json_t *volumes = json_object_get(service, "volumes");
		json_auto_t *mounts = json_array();

		for (size_t i = 0; i < json_array_size(volumes); i++)
			json_array_append_new(mounts,
					      mount_of(how, service, json_array_get(volumes, i)));
		if (!json_object_get(service, "volumes_from"))
			json_array_append_new(containers,
					      json_pack("{s:s+, s:O, s:{s:{s:s}}}", "Name",
							"the service ", name, "Mounts", mounts,
							"Config", "Labels",
							FSD_COMPOSE_LABEL "service", name));
	}
	return containers;
}

json_t *fsd_compose_binds(const struct fsd_workload *w, const json_t *how, json_t *services)
{
	json_auto_t *containers = fsd_compose_as_containers(how, services);

	return fsd_binds_of(w, containers);
}

int fsd_compose_check_files(struct fsd_workload *w, const json_t *how, json_t *services)
{
	json_auto_t *containers = fsd_compose_as_containers(how, services);
	json_auto_t *words = fsd_compose_words(w, how, fsd_words("config", NULL));
	char line[FSD_WORDS_LINE_SIZE], remedy[FSD_WORDS_LINE_SIZE + 128];

	/* Compose 1 does not print the project's name, with which that of a volume begins. */
	if (!fsd_trait(how, FSD_TRAIT_NAME) && strstr(w->mountpoint, "/volumes/") &&
	    strstr(w->mountpoint, "/_data"))
		return 0;
	snprintf(remedy, sizeof(remedy),
		 "correct the project's files, including .env, until \"%s\" shows that bind",
		 fsd_words_line(words, line));
	return fsd_binds_check(w, containers, remedy);
}

const char *fsd_compose_removal(const struct fsd_workload *w, const json_t *containers,
				char out[FSD_WORDS_LINE_SIZE])
{
	json_auto_t *words = fsd_words(w->engine, "rm", "--force", NULL);

	for (size_t i = 0; i < json_array_size(containers); i++)
		json_array_append_new(words,
				      json_string(fsd_engine_name(json_array_get(containers, i))));
	return fsd_words_line(words, out);
}

int fsd_compose_check_containers(struct fsd_workload *w, const json_t *containers)
{
	char line[FSD_WORDS_LINE_SIZE], remedy[FSD_WORDS_LINE_SIZE + 128];

	snprintf(
		remedy, sizeof(remedy),
		"check the project's files, and run \"%s\", so that the next start creates the containers again",
		fsd_compose_removal(w, containers, line));
	return fsd_binds_check(w, containers, remedy);
}

/* ---- choosing the files ------------------------------------------------------------------------- */

const char *fsd_compose_default_file(const char *directory)
{
	static const char *const names[] = {"compose.yaml", "compose.yml", "docker-compose.yaml",
					    "docker-compose.yml", NULL};
	char path[PATH_MAX + 32];

	for (const char *const *name = names; *name; name++) {
		snprintf(path, sizeof(path), "%s/%s", directory, *name);
		if (!access(path, F_OK))
			return *name;
	}
	return NULL;
}

static size_t count_binds(struct fsd_workload *w, const json_t *how)
{
	json_auto_t *services = NULL;
	json_auto_t *binds = NULL;

	if (!fsd_compose_read(w, how, fsd_words("config", NULL), &services))
		binds = fsd_compose_binds(w, how, services);
	return json_array_size(binds);
}

/* Sets the project's files in `how`: the named one, or Compose's defaults if their override file leads more binds to the mount.
 * Nothing else tells whether the project ran with that. */
static void choose_files(struct fsd_workload *w, json_t *how, const char *file)
{
	const char *directory = fsd_text_at(w->memory, "directory");
	const char *usual = fsd_compose_default_file(directory);
	const bool is_usual = usual && !strcmp(strrchr(file, '/') + 1, usual) &&
			      !strcmp(directory, fsd_trait(how, FSD_TRAIT_DIRECTORY));
	const size_t with_overrides = is_usual ? count_binds(w, how) : 0;

	json_object_set_new(how, FSD_TRAIT_FILE, fsd_words(file, NULL));
	if (with_overrides && with_overrides > count_binds(w, how))
		json_object_del(how, FSD_TRAIT_FILE);
}

json_t *fsd_compose_how(struct fsd_workload *w, const json_t *containers)
{
	json_t *how = w->traits ? json_deep_copy(w->traits) : json_object();
	const char *file = fsd_text_at(w->memory, "file");

	if (json_array_size(containers))
		fsd_compose_read_labels(w, containers, how);
	if (!fsd_trait(how, FSD_TRAIT_DIRECTORY))
		json_object_set_new(how, FSD_TRAIT_DIRECTORY,
				    fsd_words(fsd_text_at(w->memory, "directory"), NULL));
	if (!fsd_trait(how, FSD_TRAIT_FILE) && file[0])
		choose_files(w, how, file);
	return how;
}
