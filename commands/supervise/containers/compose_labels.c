/* Every Compose labels its containers with the project's name, directory, files and environment files. See compose.h. */
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/json.h"
#include "scope.h"
#include "supervise/containers/binds.h"
#include "supervise/containers/compose.h"
#include "supervise/containers/docker_cache.h"

static const char *last_name(const char *path)
{
	return strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
}

/* ---- the files ---------------------------------------------------------------------------------- */

static bool is_file_in(const char *directory, const char *name, char out[PATH_MAX])
{
	struct stat about;

	return snprintf(out, PATH_MAX, "%s/%s", strcmp(directory, "/") ? directory : "", name) <
		       PATH_MAX &&
	       !stat(out, &about) && !S_ISDIR(about.st_mode);
}

/* Finds a label's file. Compose 1 notes a name as typed, but not where. The first normally lies in the project's directory. */
static bool find_file(const struct fsd_workload *w, const json_t *container, const char *name,
		      char out[PATH_MAX])
{
	const char *directory = fsd_engine_label(container, "project.working_dir");
	const char *first = fsd_engine_label(container, "project.config_files");
	const char *slash = memrchr(first, '/', strcspn(first, ","));
	const size_t way_len = slash ? (size_t)(slash + 1 - first) : 0;
	char parent[PATH_MAX];

	if (name[0] == '/')
		return is_file_in("/", name + 1, out);
	if ((strncmp(name, "../", 3) != 0 && is_file_in(directory, name, out)) ||
	    (!strncmp(name, first, way_len) && is_file_in(directory, name + way_len, out)))
		return true;
	snprintf(parent, sizeof(parent), "%s/", directory);
	for (char *end; (end = strrchr(parent, '/'));) {
		*end = '\0';
		if (is_file_in(parent, name, out))
			return true;
	}
	return is_file_in(fsd_text_at(w->memory, "directory"), name, out);
}

/* The files that a label lists, as a new array. NULL: one is missing. A comma separates the names, but can also be part of one. */
static json_t *files_of(const struct fsd_workload *w, const json_t *container, const char *label)
{
	const char *rest = fsd_engine_label(container, label);
	json_auto_t *files = json_array();

	for (const char *end = rest; *end;) {
		char name[PATH_MAX], path[PATH_MAX];

		end = strchrnul(end + 1, ',');
		snprintf(name, sizeof(name), "%.*s", (int)(end - rest), rest);
		if (find_file(w, container, name, path)) {
			json_array_append_new(files, json_string_nocheck(path));
			rest = end + (*end == ',');
		}
	}
	return *rest ? NULL : json_incref(files);
}

/* The newest container, preferring those that run. An `up` leaves the old labels on the containers that it need not replace. */
static const json_t *newest(const json_t *containers)
{
	const json_t *best = json_array_get(containers, 0);

	for (size_t i = 1; i < json_array_size(containers); i++) {
		const json_t *c = json_array_get(containers, i);

		if (fsd_engine_is_down(c) != fsd_engine_is_down(best)
			    ? fsd_engine_is_down(best)
			    : strcmp(fsd_text_at(c, "Created"), fsd_text_at(best, "Created")) > 0)
			best = c;
	}
	return best;
}

bool fsd_compose_read_labels(const struct fsd_workload *w, const json_t *containers, json_t *how)
{
	const json_t *c = newest(containers);
	json_auto_t *files = files_of(w, c, "project.config_files");
	json_auto_t *environment = files_of(w, c, "project.environment_file");

	fsd_trait_set(how, FSD_TRAIT_NAME, FSD_STRV(fsd_engine_label(c, "project")));
	if (!json_array_size(files))
		return false;
	fsd_trait_set(how, FSD_TRAIT_DIRECTORY,
		      FSD_STRV(fsd_engine_label(c, "project.working_dir")));
	json_object_set(how, FSD_TRAIT_FILE, files);
	if (json_array_size(environment))
		json_object_set(how, FSD_TRAIT_ENV_FILE, environment);
	else if (environment)
		json_object_del(how, FSD_TRAIT_ENV_FILE);
	return environment;
}

/* ---- the members -------------------------------------------------------------------------------- */

/* Are both paths equal, or do they resolve alike? A label has a path as typed, which may be gone, or lie in a dead mount. */
static bool is_same(const char *a, const char *b)
{
	char real_a[PATH_MAX], real_b[PATH_MAX];

	return !strcmp(a, b) ||
	       (realpath(a, real_a) && realpath(b, real_b) && !strcmp(real_a, real_b));
}

/* Was it made in the directory that the operator has named, and from the named file? */
static bool is_at_home(const struct fsd_workload *w, const json_t *container)
{
	const char *file = fsd_text_at(w->memory, "file");
	bool has_file = !file[0];

	FSD_EACH_PART(each, fsd_engine_label(container, "project.config_files"), ",")
		has_file |= !strcmp(last_name(each), last_name(file));
	return has_file && is_same(fsd_engine_label(container, "project.working_dir"),
				   fsd_text_at(w->memory, "directory"));
}

/* Was the container made from one of the workload's files, even through a link or with another project directory? */
static bool shares_a_file(const struct fsd_workload *w, const json_t *container)
{
	json_auto_t *files = files_of(w, container, "project.config_files");
	char path[PATH_MAX];

	FSD_EACH_TEXT(file, files) {
		snprintf(path, sizeof(path), "%s", file);
		if (is_same(path, w->id) || is_same(dirname(path), w->id))
			return true;
	}
	return false;
}

/* Removes the containers of other projects, and one-off ones. The same files can make several projects, such as one for staging.
 * Only its binds tell which one is the application. */
static void keep_members(const struct fsd_workload *w, json_t *containers)
{
	AUTO_STRV const char **projects =
		fsd_strv_copy(FSD_STRV(fsd_trait(w->traits, FSD_TRAIT_NAME)));

	FSD_EACH(c, containers) {
		const char *project = fsd_engine_label(c, "project");

		if (!fsd_strv_contains(projects, project) &&
		    (is_at_home(w, c) || shares_a_file(w, c)) && fsd_binds_mount(w, c))
			fsd_strv_add_sorted(&projects, project);
	}
	for (size_t i = json_array_size(containers); i-- > 0;) {
		const json_t *c = json_array_get(containers, i);
		const bool is_member =
			projects ? fsd_strv_contains(projects, fsd_engine_label(c, "project"))
				 : is_at_home(w, c);

		if (!is_member || !strcmp(fsd_engine_label(c, "oneoff"), "True"))
			json_array_remove(containers, i);
	}
}

int fsd_compose_list(struct fsd_workload *w, json_t **containers)
{
	const char *const *words =
		FSD_STRV(w->engine, "ps", "--all", "--quiet", "--no-trunc", "--filter",
			 ("label=" FSD_COMPOSE_LABEL "project.working_dir"));
	AUTO_FREE char *text = NULL;
	int rv = fsd_docker_cache_ask(w, words, &text);
	AUTO_STRV const char **ids = rv ? NULL : fsd_strv_split(text, "\n");

	if (ids)
		rv = fsd_engine_inspect(w, ids, containers);
	else
		*containers = json_array();
	keep_members(w, *containers);
	return rv;
}

json_t *fsd_compose_own(const struct fsd_workload *w)
{
	const json_t *containers = fsd_engine_containers(w);
	const char *name = fsd_trait(w->traits, FSD_TRAIT_NAME);
	json_t *own = json_array();

	if (!name)
		name = fsd_engine_label(newest(containers), "project");
	FSD_EACH(container, containers)
		if (!strcmp(fsd_engine_label(container, "project"), name))
			json_array_append(own, container);
	return own;
}

size_t fsd_compose_count(const json_t *containers, const char *service)
{
	size_t count = 0;

	FSD_EACH(container, containers)
		count += !strcmp(fsd_engine_label(container, "service"), service);
	return count;
}

const char **fsd_compose_names(const json_t *containers)
{
	const char **names = NULL;

	FSD_EACH(container, containers)
		fsd_strv_add_sorted(&names, fsd_engine_label(container, "service"));
	return names;
}
