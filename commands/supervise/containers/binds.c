/* See binds.h. */
#include "supervise/containers/binds.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include "base/escape.h"
#include "base/json.h"
#include "base/paths.h"
#include "client/layout.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/engine.h"

/* Finds a replicated directory that is `path`, or lies in it. */
static bool find_below(const struct fsd_workload *w, const char *path, char out[PATH_MAX])
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(w->mountpoint);

	snprintf(out, PATH_MAX, "%s", w->mountpoint);
	for (const struct fsd_binding *b = all;
	     b && b->path[0] && !b->is_left && !fsd_path_within(out, path); b++)
		snprintf(out, PATH_MAX, "%s", b->path);
	return path[0] && fsd_path_within(out, path);
}

/* Resolves an absolute path into `out`. A replicated directory itself is not touched, because its daemon may hang. */
static bool resolve(const struct fsd_workload *w, const char *path, char out[PATH_MAX])
{
	return (find_below(w, path, out) && !strcmp(path, out)) ||
	       (path[0] == '/' && !fsd_path_resolve(path, out));
}

/* The rest of `path` after its parent `directory`: empty, or with a leading slash. */
static const char *below(const char *path, const char *directory)
{
	return path + (directory[1] ? strlen(directory) : 0);
}

/* The host's path that the container sees at `target`, which is empty for a volume without one. False: it sees its image there. */
static bool source_at(const struct fsd_workload *w, const json_t *container, const char *target,
		      char out[PATH_MAX])
{
	const json_t *mounts = json_object_get(container, "Mounts");
	const char *deepest = "", *source = "";
	char path[2 * PATH_MAX];

	FSD_EACH(mount, mounts) {
		const char *place = fsd_text_at(mount, "Destination");

		if (strlen(place) > strlen(deepest) && fsd_path_within(target, place)) {
			deepest = place;
			source = fsd_text_at(mount, "Source");
		}
	}
	snprintf(path, sizeof(path), "%s%s", source, source[0] ? below(target, deepest) : "");
	if (!resolve(w, path, out))
		out[0] = '\0';
	return deepest[0];
}

/* Does this element of "Mounts" lead to the mount point? Then it fills `out`. A read-only bind of / is a monitoring agent's,
 * and does not count. */
static bool leads(const struct fsd_workload *w, const json_t *container, const json_t *mount,
		  struct fsd_bind *out)
{
	char path[PATH_MAX], directory[PATH_MAX];
	bool is_parent;

	if (!resolve(w, fsd_text_at(mount, "Source"), path) ||
	    (!path[1] && !fsd_flag_at(mount, "RW")))
		return false;
	is_parent = find_below(w, path, directory);
	snprintf(out->target, sizeof(out->target), "%s%s", fsd_text_at(mount, "Destination"),
		 is_parent ? below(directory, path) : "");
	return source_at(w, container, out->target, out->source) &&
	       fsd_layout_covers(w->mountpoint, out->source);
}

/* Does the container bind `source`, or with NULL any path of the mount? */
static bool has_source(const struct fsd_workload *w, const json_t *container, const char *source)
{
	const json_t *mounts = json_object_get(container, "Mounts");
	struct fsd_bind bind;

	FSD_EACH(mount, mounts)
		if (leads(w, container, mount, &bind) && (!source || !strcmp(bind.source, source)))
			return true;
	return false;
}

bool fsd_binds_mount(const struct fsd_workload *w, const json_t *container)
{
	const json_t *mounts = json_object_get(container, "Mounts");

	FSD_EACH(mount, mounts)
		if (fsd_layout_covers(w->mountpoint, fsd_text_at(mount, "Source")))
			return true;
	return has_source(w, container, NULL);
}

/* The container's Compose service. In a group, the container's name stands for that. */
static const char *service_of(const struct fsd_workload *w, const json_t *container)
{
	return w->members ? fsd_engine_name(container) : fsd_engine_label(container, "service");
}

json_t *fsd_binds_of(const struct fsd_workload *w, const json_t *containers)
{
	AUTO_STRV const char **binds = NULL;
	struct fsd_bind bind;
	char text[sizeof(bind)];

	FSD_EACH(c, containers) {
		const json_t *mounts = json_object_get(c, "Mounts");
		const char *service =
			w->kind->is_project || w->member_count > 1 ? service_of(w, c) : "";

		FSD_EACH(mount, mounts) {
			if (!leads(w, c, mount, &bind))
				continue;
			snprintf(text, sizeof(text), "%s%s%s:%s", service, service[0] ? ":" : "",
				 bind.source, bind.target);
			fsd_strv_add_sorted(&binds, text);
		}
	}
	return fsd_strv_json(binds);
}

/* Does the mount lead to the mount point through a volume's option `device`, or through a second bind on the host? */
static bool leads_indirectly(struct fsd_workload *w, const json_t *mount)
{
	const char *volume = fsd_text_at(mount, "Name");
	AUTO_FREE char *text = NULL;
	json_auto_t *list = NULL;
	struct fsd_mountinfo own;
	char path[PATH_MAX];
	struct stat about;

	if (!volume[0])
		return !fsd_mountinfo_at(w->mountpoint, &own) && !strcmp(own.fstype, FSD_FSTYPE) &&
		       !stat(fsd_text_at(mount, "Source"), &about) &&
		       about.st_dev == makedev(0, own.device);
	if (fsd_step_ask(w, FSD_CALL(w->engine, "volume", "inspect", volume), &text))
		return false;
	list = json_loads(text, 0, NULL);
	return resolve(w, fsd_text_at(json_array_get(list, 0), "Options.device"), path) &&
	       fsd_layout_covers(w->mountpoint, path);
}

static int check_any(struct fsd_workload *w, const json_t *containers, const char *remedy)
{
	AUTO_STRV const char **others = NULL;
	char line[FSD_STRV_LINE_SIZE];

	FSD_EACH(container, containers)
		if (has_source(w, container, NULL))
			return 0;
	FSD_EACH(container, containers) {
		const json_t *mounts = json_object_get(container, "Mounts");

		FSD_EACH(mount, mounts) {
			if (leads_indirectly(w, mount))
				return 0;
			if (fsd_text_at(mount, "Source")[0])
				fsd_strv_add_sorted(&others, fsd_text_at(mount, "Source"));
		}
	}
	return fsd_step_fail(w, -EXDEV, "%s does not bind %s%s%s: %s", w->id, w->mountpoint,
			     others ? ", but " : "", fsd_strv_line(others, line), remedy);
}

static int check_one(struct fsd_workload *w, const json_t *container, const struct fsd_bind *bind,
		     const char *remedy)
{
	char wanted[PATH_MAX], found[PATH_MAX];
	const bool is_mounted = source_at(w, container, bind->target, found);

	if (resolve(w, bind->source, wanted) && fsd_layout_covers(w->mountpoint, wanted) &&
	    (is_mounted ? !strcmp(found, wanted)
			: !w->is_in_setup && has_source(w, container, wanted)))
		return 0;
	return fsd_step_fail(
		w, -EXDEV,
		"%s does not bind %s at %s%s%s, so it would run on other data: %s. If the "
		"change is intended, run: dqlitefs setup %s --%s %s",
		fsd_engine_name(container), bind->source, bind->target, found[0] ? ", but " : "",
		found, remedy, FSD_DIRECTORY_WORD(w->mountpoint),
		w->kind->is_project ? "compose" : "container",
		FSD_SHELL_WORD(w->members ? fsd_engine_name(container) : w->id));
}

int fsd_binds_check(struct fsd_workload *w, const json_t *containers, const char *remedy)
{
	const json_t *wanted = json_object_get(w->traits, FSD_TRAIT_BIND);
	struct fsd_bind bind;

	if (fsd_array_has(wanted, "none"))
		return 0;
	FSD_EACH_TEXT(value, wanted) {
		if (!fsd_bind_parse(value, &bind))
			continue;
		FSD_EACH(c, containers) {
			if ((!bind.service[0] || !strcmp(bind.service, service_of(w, c))) &&
			    check_one(w, c, &bind, remedy))
				return -EXDEV;
		}
	}
	return check_any(w, containers, remedy);
}
