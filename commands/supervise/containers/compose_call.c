/* Calls Compose as the operator did, and reads from `compose config` what it would create. See compose.h. */
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/binds.h"
#include "supervise/containers/compose.h"
#include "supervise/containers/yaml.h"

/* ---- the command -------------------------------------------------------------------------------- */

/* Appends `option` with each value of a trait. */
static void add_option(const char ***words, const char *option, const json_t *how,
		       const char *trait)
{
	FSD_EACH_TEXT(value, json_object_get(how, trait))
		fsd_strv_extend(words, FSD_STRV(option, value));
}

const char **fsd_compose_words(const struct fsd_workload *w, const json_t *how,
			       const char *const *arguments)
{
	const json_t *files = json_object_get(how, FSD_TRAIT_FILE);
	const char **words = fsd_strv_copy(w->tool);
	char first[PATH_MAX];

	add_option(&words, "-p", how, FSD_TRAIT_NAME);
	snprintf(first, sizeof(first), "%s", fsd_array_text(files, 0));
	/* podman-compose lacks this option. */
	if (first[0] && strcmp(dirname(first), fsd_trait(how, FSD_TRAIT_DIRECTORY)) != 0)
		add_option(&words, "--project-directory", how, FSD_TRAIT_DIRECTORY);
	add_option(&words, "-f", how, FSD_TRAIT_FILE);
	add_option(&words, "--env-file", how, FSD_TRAIT_ENV_FILE);
	add_option(&words, "--profile", how, FSD_TRAIT_PROFILE);
	fsd_strv_extend(&words, arguments);
	return words;
}

int fsd_compose_run(struct fsd_workload *w, const json_t *how, const char *const *arguments,
		    uint64_t limit_ms)
{
	AUTO_STRV const char **words = fsd_compose_words(w, how, arguments);

	return fsd_step_run(w, (struct fsd_call){.words = words,
						 .directory = fsd_trait(how, FSD_TRAIT_DIRECTORY),
						 .limit_ms = limit_ms,
						 .is_start = !strcmp(arguments[0], "start")});
}

int fsd_compose_ask(struct fsd_workload *w, const json_t *how, const char *const *arguments,
		    char **out)
{
	AUTO_STRV const char **words = fsd_compose_words(w, how, arguments);
	char line[FSD_STRV_LINE_SIZE];
	const json_t *known = json_object_get(w->answers, fsd_strv_line(words, line));
	int rv;

	if (known && (*out = strdup(json_string_value(known))))
		return 0;
	rv = fsd_step_ask(w,
			  (struct fsd_call){.words = words,
					    .directory = fsd_trait(how, FSD_TRAIT_DIRECTORY),
					    .is_as_in_unit = w->is_in_setup},
			  out);
	if (!rv)
		json_object_set_new(w->answers, line, json_string(*out));
	return rv;
}

/* ---- the services ------------------------------------------------------------------------------- */

int fsd_compose_config(struct fsd_workload *w, const json_t *how, const char *const *names,
		       json_t **config)
{
	AUTO_STRV const char **arguments = fsd_strv_concat(FSD_STRV("config"), names);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_compose_ask(w, how, arguments, &text);
	const char *why;

	*config = rv ? NULL : fsd_yaml_read(text, &why);
	if (rv || *config)
		return rv;
	return fsd_step_fail(
		w, -EPROTO,
		"cannot read the YAML that Compose's 'config' prints (%s): run that command in the project's directory, and correct the project's files",
		why);
}

int fsd_compose_read(struct fsd_workload *w, const json_t *how, const char *const *names,
		     json_t **services)
{
	json_auto_t *config = NULL;
	const int rv = fsd_compose_config(w, how, names, &config);

	*services = json_incref(json_object_get(config, "services"));
	return rv ? rv : fsd_compose_add_volumes(w, how, config);
}

bool fsd_compose_is_enabled(const json_t *how, const json_t *service)
{
	const json_t *profiles = json_object_get(service, "profiles");

	FSD_EACH_TEXT(profile, profiles)
		if (fsd_array_has(json_object_get(how, FSD_TRAIT_PROFILE), profile))
			return true;
	return service && !json_array_size(profiles);
}

long fsd_compose_scale(const json_t *how, const char *name)
{
	const json_t *counts = json_object_get(how, FSD_TRAIT_SERVICE);
	const size_t len = strlen(name);

	for (size_t i = json_array_size(counts); i-- > 0;)
		if (!strncmp(fsd_array_text(counts, i), name, len) &&
		    fsd_array_text(counts, i)[len] == '=')
			return strtol(fsd_array_text(counts, i) + len + 1, NULL, 10);
	return -1;
}

const char **fsd_compose_noted(const json_t *how)
{
	const char **names = NULL;

	FSD_EACH_TEXT(count, json_object_get(how, FSD_TRAIT_SERVICE)) {
		AUTO_STRV const char **parts = fsd_strv_split(count, "=");

		if (fsd_compose_scale(how, fsd_strv_get(parts, 0)))
			fsd_strv_add_sorted(&names, fsd_strv_get(parts, 0));
	}
	return names;
}

bool fsd_compose_is_needed(const json_t *services, const char *const *names, const char *name)
{
	FSD_EACH_STRING(each, names) {
		const json_t *needs =
			json_object_get(json_object_get(services, each), "depends_on");

		if (json_object_get(needs, name) || fsd_array_has(needs, name))
			return true;
	}
	return false;
}

const char **fsd_compose_wanted(const json_t *how, json_t *services)
{
	const char **names = NULL;
	json_t *service;
	const char *name;

	for (size_t before = SIZE_MAX; before != fsd_strv_length(names);) {
		before = fsd_strv_length(names);
		json_object_foreach(services, name, service)
		{
			if (fsd_compose_is_enabled(how, service) &&
			    (fsd_compose_scale(how, name) ||
			     fsd_compose_is_needed(services, names, name)))
				fsd_strv_add_sorted(&names, name);
		}
	}
	return names;
}

/* ---- their binds -------------------------------------------------------------------------------- */

/* An element of "volumes", in its long or short form, as one of a container's "Mounts". */
static json_t *mount_of(const json_t *how, const json_t *service, const json_t *volume)
{
	AUTO_STRV const char **parts =
		json_is_string(volume) ? fsd_strv_split(json_string_value(volume), ":")
				       : fsd_strv_copy(FSD_STRV(fsd_text_at(volume, "source"),
								fsd_text_at(volume, "target")));
	const bool has_source = fsd_strv_get(parts, 1)[0] == '/';
	const char *source = has_source ? fsd_strv_get(parts, 0) : "";
	const char *target = fsd_strv_get(parts, has_source);
	json_t *named = json_object_get(json_object_get(service, FSD_COMPOSE_VOLUMES), source);
	AUTO_STRV const char **flags = fsd_strv_split(fsd_strv_get(parts, 1 + has_source), ",");
	const bool is_writable =
		!fsd_strv_contains(flags, "ro") && !fsd_says_at(volume, "read_only", "true");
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

		FSD_EACH(volume, volumes)
			json_array_append_new(mounts, mount_of(how, service, volume));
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
	AUTO_STRV const char **words = fsd_compose_words(w, how, FSD_STRV("config"));
	char line[FSD_STRV_LINE_SIZE], remedy[FSD_STRV_LINE_SIZE + 128];

	/* Compose 1 does not print the project's name, with which that of a volume begins. */
	if (!fsd_trait(how, FSD_TRAIT_NAME) && strstr(w->mountpoint, "/volumes/") &&
	    strstr(w->mountpoint, "/_data"))
		return 0;
	snprintf(remedy, sizeof(remedy),
		 "correct the project's files, including .env, until \"%s\" shows that bind",
		 fsd_strv_line(words, line));
	return fsd_binds_check(w, containers, remedy);
}

const char *fsd_compose_removal(const struct fsd_workload *w, const json_t *containers,
				char out[FSD_STRV_LINE_SIZE])
{
	AUTO_STRV const char **words = fsd_strv_copy(FSD_STRV(w->engine, "rm", "--force"));

	FSD_EACH(container, containers)
		fsd_strv_add(&words, fsd_engine_name(container));
	return fsd_strv_line(words, out);
}

int fsd_compose_check_containers(struct fsd_workload *w, const json_t *containers)
{
	char line[FSD_STRV_LINE_SIZE], remedy[FSD_STRV_LINE_SIZE + 128];

	snprintf(
		remedy, sizeof(remedy),
		"check the project's files, and run \"%s\", so that the next start creates the containers again",
		fsd_compose_removal(w, containers, line));
	return fsd_binds_check(w, containers, remedy);
}

/* ---- choosing the files ------------------------------------------------------------------------- */

const char *fsd_compose_default_file(const char *directory)
{
	char path[PATH_MAX + 32];

	FSD_EACH_STRING(name, FSD_STRV("compose.yaml", "compose.yml", "docker-compose.yaml",
				       "docker-compose.yml")) {
		snprintf(path, sizeof(path), "%s/%s", directory, name);
		if (!access(path, F_OK))
			return name;
	}
	return NULL;
}

static size_t count_binds(struct fsd_workload *w, const json_t *how)
{
	json_auto_t *services = NULL;
	json_auto_t *binds = NULL;

	if (!fsd_compose_read(w, how, NULL, &services))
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

	fsd_trait_set(how, FSD_TRAIT_FILE, FSD_STRV(file));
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
		fsd_trait_set(how, FSD_TRAIT_DIRECTORY,
			      FSD_STRV(fsd_text_at(w->memory, "directory")));
	if (!fsd_trait(how, FSD_TRAIT_FILE) && file[0])
		choose_files(w, how, file);
	return how;
}
