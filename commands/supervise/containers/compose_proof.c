/* Could Compose start the project without a download? See proof.h.
 *
 * A start keeps the containers that exist, so their images and variables count before those of the files. Compose 1 needs half a
 * second to read the files, so its answer is kept until one of them changes.
 */
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/text.h"
#include "scope.h"
#include "supervise/base/packages.h"
#include "supervise/base/release.h"
#include "supervise/base/step.h"
#include "supervise/containers/compose.h"
#include "supervise/containers/docker_cache.h"

#define FILE_MAX_BYTES (1 << 20)
#define FILES_MAX 256
#define USUAL_FILES                                                                \
	".env compose.yaml compose.yml docker-compose.yaml docker-compose.yml "    \
	"compose.override.yaml compose.override.yml docker-compose.override.yaml " \
	"docker-compose.override.yml /usr/local/bin/docker-compose"

/* ---- noticing a change -------------------------------------------------------------------------- */

/* Appends each word of `text` that names a file. That finds those of env_file, extends and include without a parser. */
static void add_named(const char ***files, const char *directory, const char *text)
{
	char path[PATH_MAX];

	FSD_EACH_PART(word, text, " \t\n\"',[]{}") {
		snprintf(path, sizeof(path), "%s/%s", word[0] == '/' ? "" : directory, word);
		if (!strchr(word, ':') && fsd_proof_stamp(path))
			fsd_strv_add_once(files, path);
	}
}

static uint64_t stamp_files(const struct fsd_workload *w, const json_t *own)
{
	json_auto_t *labels = json_object();
	AUTO_STRV const char **files = fsd_strv_copy(FSD_STRV(w->id));
	const json_t *sources[] = {w->traits, labels};
	const char *directory = fsd_text_at(w->memory, "directory");
	uint64_t stamp = 0;

	if (json_array_size(own))
		fsd_compose_read_labels(w, own, labels);
	for (size_t i = 0; i < sizeof(sources) / sizeof(sources[0]); i++) {
		FSD_EACH_STRING(trait, FSD_STRV(FSD_TRAIT_FILE, FSD_TRAIT_ENV_FILE))
			FSD_EACH_TEXT(file, json_object_get(sources[i], trait))
				fsd_strv_add(&files, file);
		if (fsd_trait(sources[i], FSD_TRAIT_DIRECTORY))
			directory = fsd_trait(sources[i], FSD_TRAIT_DIRECTORY);
	}
	add_named(&files, directory, USUAL_FILES);
	for (size_t i = 0; files[i] && i < FILES_MAX; i++) {
		const char *path = files[i];
		AUTO_FREE char *text = NULL;

		stamp += fsd_proof_stamp(path);
		if ((strstr(path, ".yml") || strstr(path, ".yaml")) &&
		    !fsd_text_read_file(path, FILE_MAX_BYTES, &text))
			add_named(&files, directory, text);
	}
	return stamp;
}

/* ---- the project's needs ------------------------------------------------------------------------ */

struct project {
	struct fsd_workload *w;
	json_t *how, *own, *config; /* borrowed */
	const char *const *wanted;
};

static json_t *service_of(const struct project *p, const char *name)
{
	return json_object_get(json_object_get(p->config, "services"), name);
}

static const json_t *container_in(const json_t *containers, const char *service)
{
	FSD_EACH(container, containers)
		if (!strcmp(fsd_engine_label(container, "service"), service))
			return container;
	return NULL;
}

/* Appends the service's image to `images`. Compose names an image that it builds after the project and the service. */
static void add_image(const struct project *p, const char *name, const char ***images)
{
	const char *image = fsd_text_at(service_of(p, name), "image");
	const char *project = fsd_trait(p->how, FSD_TRAIT_NAME);
	const bool is_old =
		fsd_flag_at(p->w->memory, "is_version_1") || !json_object_get(p->config, "name");

	if (image[0]) {
		fsd_strv_add(images, image);
		return;
	}
	if (!project)
		project = is_old ? basename(fsd_trait(p->how, FSD_TRAIT_DIRECTORY))
				 : fsd_text_at(p->config, "name");
	fsd_strv_addf(images, "%s%c%s", project, is_old ? '_' : '-', name);
}

static int inspect_images(struct fsd_workload *w, const char *const *images, char **ids)
{
	AUTO_STRV const char **words =
		fsd_strv_concat(FSD_STRV(w->engine, "image", "inspect", "--format={{.Id}}"),
				images);

	return fsd_docker_cache_ask(w, words, ids);
}

static int name_missing_image(const struct project *p)
{
	char line[FSD_STRV_LINE_SIZE];

	FSD_EACH_STRING(name, p->wanted) {
		const char *verb = json_object_get(service_of(p, name), "build") ? "build" : "pull";
		AUTO_STRV const char **image = NULL;
		AUTO_STRV const char **remedy = fsd_compose_words(p->w, p->how, FSD_STRV(verb));

		add_image(p, name, &image);
		if (!container_in(p->own, name) && inspect_images(p->w, image, NULL) == -EIO)
			return fsd_step_fail(
				p->w, -ENOENT,
				"the image %s is missing: load it, or get it with \"%s\"", image[0],
				fsd_strv_line(remedy, line));
	}
	return -EIO;
}

static int need_images(const struct project *p, struct fsd_fingerprint *f)
{
	AUTO_STRV const char **images = NULL;
	AUTO_STRV const char **ids = NULL;
	AUTO_FREE char *text = NULL;
	int rv;

	FSD_EACH_STRING(name, p->wanted)
		if (!container_in(p->own, name))
			add_image(p, name, &images);
	rv = images ? inspect_images(p->w, images, &text) : 0;
	if (rv)
		return rv == -EIO ? name_missing_image(p) : rv;
	ids = fsd_strv_split(text, "\n");
	for (size_t i = 0, next = 0; !rv && i < fsd_strv_length(p->wanted); i++) {
		const json_t *c = container_in(p->own, p->wanted[i]);

		rv = fsd_release_add_image(p->w, f, p->wanted[i],
					   c ? fsd_text_at(c, "Image") : fsd_strv_get(ids, next++));
	}
	return rv;
}

static bool uses_network(const struct project *p, const char *key)
{
	FSD_EACH_STRING(name, p->wanted) {
		const json_t *service = service_of(p, name);
		const json_t *its = json_object_get(service, "networks");

		if (its ? json_object_get(its, key) || fsd_array_has(its, key)
			: !strcmp(key, "default") && !json_object_get(service, "network_mode"))
			return true;
	}
	return false;
}

/* Fails with -ENOENT if an external network or volume is missing. Compose makes the other ones itself. */
static int need_external(const struct project *p, const char *section, const char *type)
{
	const char *key;
	json_t *object;

	json_object_foreach(json_object_get(p->config, section), key, object)
	{
		const char *name = fsd_text_at(object, "external.name");

		if (!name[0] && fsd_says_at(object, "external", "true"))
			name = json_object_get(object, "name") ? fsd_text_at(object, "name") : key;
		if (name[0] && (strcmp(type, "network") != 0 || uses_network(p, key)) &&
		    fsd_container_prove_object(p->w, type, name, name))
			return -ENOENT;
	}
	return 0;
}

static int need_files(const struct project *p, const char *section)
{
	const char *key;
	json_t *object;

	json_object_foreach(json_object_get(p->config, section), key, object)
	{
		if (fsd_proof_need_path(p->w, "file", fsd_text_at(object, "file")))
			return -ENOENT;
	}
	return 0;
}

/* ---- its settings ------------------------------------------------------------------------------- */

static void add_variable(struct fsd_fingerprint *f, const json_t *container, const char *name,
			 const char *value)
{
	const json_t *present = fsd_at(container, "Config.Env");
	char line[FSD_STRV_LINE_SIZE];

	snprintf(line, sizeof(line), "%s=%s", name, container ? "" : value);
	FSD_EACH_TEXT(variable, present)
		if (!strncmp(variable, line, strlen(name) + 1))
			snprintf(line, sizeof(line), "%s", variable);
	fsd_fingerprint_add(f, "environment", line);
}

static bool is_one_line(const json_t *value)
{
	return json_is_string(value) && !strchr(json_string_value(value), '\n');
}

/* A standby of the previous release must get the same checksum. It leaves out texts of several lines, and has "[]" for an empty list. */
static void add_setting(struct fsd_fingerprint *f, const char *part, const json_t *value)
{
	json_auto_t *words = json_array();

	FSD_EACH(word, value)
		if (is_one_line(word))
			json_array_append(words, word);
	if (json_is_array(value) && !json_array_size(value))
		json_array_append_new(words, json_string("[]"));
	fsd_fingerprint_add_json(f, part, is_one_line(value) ? value : words);
}

/* Adds a service's settings to the fingerprint, but only those that all versions of Compose print alike. */
static void add_settings(const struct project *p, const char *name, struct fsd_fingerprint *f)
{
	json_t *service = service_of(p, name), *value;
	const json_t *ports = json_object_get(service, "ports");
	const char *variable;

	FSD_EACH_STRING(key, FSD_STRV("image", "command", "entrypoint", "user", "network_mode"))
		add_setting(f, key, json_object_get(service, key));
	for (size_t i = 0; i < json_array_size(ports); i++) {
		AUTO_STRV const char **parts = fsd_strv_split(fsd_array_text(ports, i), ":");

		fsd_fingerprint_add(f, "port", fsd_strv_get(parts, fsd_strv_length(parts) - 2));
		fsd_fingerprint_add(f, "port", fsd_text_at(json_array_get(ports, i), "published"));
	}
	if (json_array_size(json_object_get(service, "environment")))
		add_setting(f, "environment", json_object_get(service, "environment"));
	json_object_foreach(json_object_get(service, "environment"), variable, value)
	{
		if (is_one_line(value) && strcmp(json_string_value(value), "null") != 0)
			add_variable(f, container_in(p->own, name), variable,
				     json_string_value(value));
	}
}

static int prove_project(const struct project *p, struct fsd_fingerprint *f)
{
	json_auto_t *planned =
		fsd_compose_as_containers(p->how, json_object_get(p->config, "services"));

	if (f->is_version_only)
		return need_images(p, f);
	FSD_EACH_STRING(name, p->wanted) {
		const json_t *present = container_in(p->own, name);
		const json_t *mounts = json_object_get(container_in(planned, name), "Mounts");

		if (fsd_container_prove_sources(p->w,
						present ? present : container_in(planned, name)))
			return -ENOENT;
		if (present ? fsd_container_prove_ports(p->w, present)
			    : fsd_compose_prove_ports(p->w, json_object_get(service_of(p, name),
									    "ports")))
			return -EADDRNOTAVAIL;
		add_settings(p, name, f);
		FSD_EACH(mount, mounts)
			fsd_fingerprint_add(f, name, fsd_text_at(mount, "Destination"));
	}
	if (need_external(p, "networks", "network") || need_external(p, "volumes", "volume") ||
	    need_files(p, "secrets") || need_files(p, "configs"))
		return -ENOENT;
	FSD_EACH_STRING(name, p->wanted)
		if (!container_in(p->own, name) &&
		    fsd_compose_check_policy(p->w, service_of(p, name)))
			return -EINVAL;
	return need_images(p, f);
}

int fsd_compose_prove(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *how = NULL;
	json_auto_t *config = NULL;
	AUTO_STRV const char **wanted = NULL;
	int rv;

	fsd_proof_expire(w, stamp_files(w, own) + fsd_packages_stamp());
	how = fsd_compose_how(w, own);
	rv = fsd_compose_check(w);
	if (!rv)
		rv = fsd_compose_config(w, how, NULL, &config);
	if (rv)
		return rv;
	wanted = fsd_compose_wanted(how, json_object_get(config, "services"));
	return prove_project(&(struct project){w, how, own, config, wanted}, f);
}
