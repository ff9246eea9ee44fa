/* A Compose project. Compose starts and stops it, because it knows the order. The engine tells what runs.
 *
 * Every Compose labels its containers with the project's directory, name and files. So the project keeps the name and the
 * overrides that it was created with. The memory has "directory", "tool", and "file" unless Compose is to choose the files.
 */
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "scope.h"
#include "supervise/engine.h"
#include "supervise/restart_policy.h"
#include "supervise/step.h"

#define LABEL "com.docker.compose."

static const char *const default_files[] = {"compose.yaml", "compose.yml", "docker-compose.yaml",
					    "docker-compose.yml", NULL};

static const char *remembered(const struct fsd_workload *w, const char *key)
{
	return json_string_value(json_object_get(w->memory, key));
}

static const char *label(const json_t *container, const char *name)
{
	const json_t *labels = json_object_get(json_object_get(container, "Config"), "Labels");
	const char *value = json_string_value(json_object_get(labels, name));

	return value ? value : "";
}

static const char *last_name(const char *path)
{
	return strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
}

/* The label has the directory as it was typed, perhaps through a link. The directory may be gone, or lie in a dead mount. */
static bool is_own_directory(const struct fsd_workload *w, const char *typed)
{
	const char *own = remembered(w, "directory");
	char real[PATH_MAX];

	return !strcmp(typed, own) || (realpath(typed, real) && !strcmp(real, own));
}

/* A directory can hold several projects. */
static bool is_member(const struct fsd_workload *w, const json_t *container)
{
	json_auto_t *files = fsd_words_of(label(container, LABEL "project.config_files"), ",");
	const char *file = remembered(w, "file");
	bool has_file = !file;

	for (size_t i = 0; i < json_array_size(files) && !has_file; i++)
		has_file = !strcmp(last_name(json_string_value(json_array_get(files, i))),
				   last_name(file));
	return has_file && is_own_directory(w, label(container, LABEL "project.working_dir")) &&
	       strcmp(label(container, LABEL "oneoff"), "True") != 0;
}

static int list(struct fsd_workload *w, json_t **containers)
{
	json_t *words = fsd_words(w->engine, "ps", "--all", "--quiet", "--no-trunc", "--filter",
				  "label=" LABEL "project.working_dir", NULL);
	AUTO_FREE char *text = NULL;
	int rv = fsd_step_ask(w, (struct fsd_call){.words = words}, &text);
	json_auto_t *ids = rv ? NULL : fsd_words_of(text, "\n");

	if (json_array_size(ids))
		rv = fsd_engine_inspect(w, ids, containers);
	else
		*containers = json_array();
	for (size_t i = json_array_size(*containers); i-- > 0;)
		if (!is_member(w, json_array_get(*containers, i)))
			json_array_remove(*containers, i);
	return rv;
}

/* Consumes `tool`. */
static bool take_tool(struct fsd_workload *w, json_t *tool)
{
	json_auto_t *last = fsd_words("version", NULL);

	json_object_set_new(w->memory, "tool", tool);
	return !fsd_step_ask(w, (struct fsd_call){.words = fsd_words_and(json_copy(tool), last)},
			     NULL);
}

static bool find_tool(struct fsd_workload *w)
{
	char program[32];

	snprintf(program, sizeof(program), "%s-compose", w->engine);
	return take_tool(w, fsd_words(w->engine, "compose", NULL)) ||
	       take_tool(w, fsd_words(program, NULL));
}

static bool has_default_file(const char *directory)
{
	char path[PATH_MAX + 32];

	for (const char *const *name = default_files; *name; name++) {
		snprintf(path, sizeof(path), "%s/%s", directory, *name);
		if (!access(path, F_OK))
			return true;
	}
	return false;
}

/* A file that is a link stays in the directory of that link, as for Compose. */
static int find_files(struct fsd_workload *w)
{
	AUTO_FREE char *directory = NULL;
	char copy[PATH_MAX];
	struct stat about;

	snprintf(copy, sizeof(copy), "%s", w->name);
	if (!stat(w->name, &about))
		directory = realpath(S_ISDIR(about.st_mode) ? copy : dirname(copy), NULL);
	if (!directory)
		return fsd_fail(w->error, -errno, "cannot find the Compose project %s: %s", w->name,
				strerror(errno));
	json_object_set_new(w->memory, "directory", json_string_nocheck(directory));
	if (!S_ISDIR(about.st_mode)) {
		snprintf(w->id, sizeof(w->id), "%s/%s", directory, last_name(w->name));
		json_object_set_new(w->memory, "file", json_string_nocheck(w->id));
		return 0;
	}
	snprintf(w->id, sizeof(w->id), "%s", directory);
	if (has_default_file(directory))
		return 0;
	return fsd_fail(w->error, -ENOENT, "%s has no compose.yaml: name the project's file",
			w->id);
}

static int find(struct fsd_workload *w)
{
	const bool may_choose = !w->engine;
	int rv = find_files(w);

	if (!rv)
		rv = fsd_engine_find(w, list);
	if (rv < 0 || find_tool(w))
		return rv < 0 ? rv : 0;
	if (may_choose && !rv && !strcmp(w->engine, "docker")) {
		w->engine = "podman";
		if (find_tool(w))
			return 0;
		w->engine = "docker";
	}
	return fsd_fail(w->error, -ENOENT, "neither '%s compose' nor %s-compose works: install one",
			w->engine, w->engine);
}

static int look(struct fsd_workload *w, struct fsd_sight *out)
{
	return fsd_engine_look(w, list, out);
}

/* The files that the container was created from, as a new array. NULL: one is missing, or has a comma in its path. */
static json_t *files_of(const struct fsd_workload *w, const json_t *container)
{
	json_auto_t *files = fsd_words_of(label(container, LABEL "project.config_files"), ",");

	for (size_t i = 0; i < json_array_size(files); i++) {
		const char *file = json_string_value(json_array_get(files, i));
		char path[2 * PATH_MAX];

		/* A relative name is relative to where Compose was called. */
		snprintf(path, sizeof(path), "%s/%s", remembered(w, "directory"), last_name(file));
		if (access(file[0] == '/' ? file : path, F_OK))
			return NULL;
		if (file[0] != '/')
			json_array_set_new(files, i, json_string_nocheck(path));
	}
	return json_incref(files);
}

/* Consumes `arguments`. */
static int compose(struct fsd_workload *w, json_t *arguments, uint64_t limit_ms)
{
	const json_t *member = json_array_get(fsd_engine_containers(w), 0);
	json_auto_t *files = member ? files_of(w, member) : NULL;
	json_t *words = json_copy(json_object_get(w->memory, "tool"));

	if (!files)
		files = fsd_words(remembered(w, "file"), NULL);
	if (member) {
		json_array_append_new(words, json_string("-p"));
		json_array_append_new(words, json_string(label(member, LABEL "project")));
	}
	for (size_t i = 0; i < json_array_size(files); i++) {
		json_array_append_new(words, json_string("-f"));
		json_array_append(words, json_array_get(files, i));
	}
	fsd_words_and(words, arguments);
	json_decref(arguments);
	return fsd_step_run(w, (struct fsd_call){.words = words,
						 .directory = remembered(w, "directory"),
						 .limit_ms = limit_ms});
}

/* Only an operator's `up` applies a changed file to existing containers.
 *
 * A plain `up` would reuse the containers of a project that was moved or whose file was renamed. They would keep their labels, so
 * no look would see them, and nothing would stop them. */
static int start(struct fsd_workload *w)
{
	const bool exists = json_array_size(fsd_engine_containers(w));

	fsd_engine_begin(w);
	return compose(w,
		       exists ? fsd_words("start", NULL)
			      : fsd_words("up", "-d", "--force-recreate", NULL),
		       FSD_ENGINE_START_MS);
}

static int stop(struct fsd_workload *w)
{
	struct fsd_sight sight;
	int rv;

	json_object_del(w->memory, "before");
	rv = look(w, &sight);
	if (rv || sight.is_gone)
		return rv;
	/* The engine also stops a container whose service has left the file, or whose file is broken. */
	if (!w->grace_ms && json_array_size(fsd_engine_containers(w)) > 1)
		compose(w, fsd_words("stop", NULL), fsd_engine_stop_ms(w));
	return fsd_engine_stop(w);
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

const struct fsd_workload_kind fsd_kind_compose = {.is_container = true,
						   .find = find,
						   .look = look,
						   .start = start,
						   .stop = stop,
						   .kill = fsd_engine_kill,
						   .hold = hold,
						   .release = release};
