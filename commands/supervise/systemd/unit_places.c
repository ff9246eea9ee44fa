/* The places of a unit: its StateDirectory=, the databases that its processes write, and the mounts of a Quadlet. See state.h. */
#include <fcntl.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/json.h"
#include "base/open_files.h"
#include "base/text.h"
#include "scope.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"
#include "supervise/containers/engine.h"
#include "supervise/systemd/unit.h"

#define PROPERTIES "StateDirectory,DynamicUser,ControlGroup,Environment"
#define PODMAN_UNIT "PODMAN_SYSTEMD_UNIT="
#define PIDS_MAX_BYTES (1 << 20)

static void add_directories(const struct fsd_workload *w, const json_t *unit, json_t *state)
{
	const bool is_private = fsd_says_at(unit, "DynamicUser", "yes");
	char path[PATH_MAX];

	FSD_EACH_OWNED(name, fsd_unit_names(unit, "StateDirectory")) {
		snprintf(path, sizeof(path), "/var/lib/%s%s", is_private ? "private/" : "", name);
		fsd_state_add(state, FSD_STATE_OF_UNIT, path, NULL, w->service);
	}
}

/* Adds the file's path to the set `paths`, if it is open for reading and writing. */
static void add_if_written(const struct fsd_open_file *file, void *paths)
{
	char path[PATH_MAX] = "";

	if (file->is_readable && file->is_writable &&
	    readlinkat(file->dir_fd, file->link, path, sizeof(path) - 1) > 0)
		json_object_set_new_nocheck(paths, path, json_true());
}

static void add_group(const char *file, const char ***pids)
{
	AUTO_FREE char *text = NULL;

	if (!fsd_text_read_file(file, PIDS_MAX_BYTES, &text))
		FSD_EACH_PART(pid, text, "\n")
			fsd_strv_add(pids, pid);
}

void fsd_unit_add_pids(const json_t *unit, const char ***pids)
{
	const char *group = fsd_text_at(unit, "ControlGroup");
	char top[PATH_MAX], *roots[] = {top, NULL};
	FTS *tree;

	snprintf(top, sizeof(top), "/sys/fs/cgroup%s%s",
		 access("/sys/fs/cgroup/cgroup.procs", F_OK) ? "/systemd" : "", group);
	tree = group[0] ? fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_NOSTAT, NULL) : NULL;
	if (!tree)
		return;
	for (const FTSENT *entry; (entry = fts_read(tree));)
		if (!strcmp(entry->fts_name, "cgroup.procs"))
			add_group(entry->fts_path, pids);
	fts_close(tree);
}

static void add_databases(const struct fsd_workload *w, const json_t *unit, json_t *state)
{
	AUTO_STRV const char **pids = NULL;
	json_auto_t *paths = json_object();
	const char *path;
	json_t *unused;

	fsd_unit_add_pids(unit, &pids);
	FSD_EACH_STRING(pid, pids)
		fsd_process_files((pid_t)strtol(pid, NULL, 10), FSD_DESCRIPTORS, add_if_written,
				  paths);
	json_object_foreach(paths, path, unused)
	{
		fsd_state_add(state, FSD_STATE_DATABASE, path, NULL, w->service);
	}
}

static int add_containers(struct fsd_workload *w, json_t *state)
{
	struct fsd_workload podman = {.kind = w->kind, .engine = "podman"};
	char filter[sizeof(w->service) + 64];
	json_auto_t *containers = NULL;
	AUTO_STRV const char **ids = NULL;
	AUTO_FREE char *text = NULL;
	int rv;

	snprintf(filter, sizeof(filter), "--filter=label=" PODMAN_UNIT "%s", w->service);
	rv = fsd_step_ask(&podman, FSD_CALL("podman", "ps", "--quiet", filter), &text);
	ids = rv ? NULL : fsd_strv_split(text, "\n");
	if (ids)
		rv = fsd_engine_inspect(&podman, ids, &containers);
	if (!rv)
		rv = fsd_state_add_mounts(&podman, containers, state);
	return rv ? fsd_step_fail_as(w, rv, &podman) : 0;
}

int fsd_unit_places(struct fsd_workload *w, json_t *state)
{
	json_auto_t *units = NULL;
	const int rv = fsd_unit_show(w, PROPERTIES, FSD_STRV(w->service), &units);
	const json_t *unit = json_array_get(units, 0);

	if (rv)
		return rv;
	add_directories(w, unit, state);
	if (!fsd_text_at(unit, "ControlGroup")[0])
		return 0;
	if (strstr(fsd_text_at(unit, "Environment"), PODMAN_UNIT))
		return add_containers(w, state);
	add_databases(w, unit, state);
	return 0;
}
