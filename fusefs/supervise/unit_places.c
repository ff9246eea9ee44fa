/* The places of a unit: its StateDirectory=, the databases that its processes write, and the mounts of a Quadlet. See state.h. */
#include <dirent.h>
#include <fcntl.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "node/json.h"
#include "node/text.h"
#include "scope.h"
#include "supervise/engine.h"
#include "supervise/state.h"
#include "supervise/step.h"
#include "supervise/unit.h"

#define PROPERTIES "--property=StateDirectory,DynamicUser,ControlGroup,Environment"
#define PODMAN_UNIT "PODMAN_SYSTEMD_UNIT="
#define PIDS_MAX_BYTES (1 << 20)

static void add_directories(const struct fsd_workload *w, const json_t *unit, json_t *state)
{
	const bool is_private = !strcmp(fsd_text_at(unit, "DynamicUser"), "yes");
	char path[PATH_MAX];

	FSD_EACH_OWNED(name, fsd_unit_names(unit, "StateDirectory")) {
		snprintf(path, sizeof(path), "/var/lib/%s%s", is_private ? "private/" : "", name);
		fsd_state_add(state, FSD_STATE_OF_UNIT, path, NULL, w->service);
	}
}

/* Adds to `paths` what the process has open for reading and writing. A link's mode tells that without a look at the file. */
static void add_open_files(const char *pid, json_t *paths)
{
	AUTO_CLOSEDIR DIR *links = NULL;
	char path[PATH_MAX];
	struct stat link;

	snprintf(path, sizeof(path), "/proc/%s/fd", pid);
	links = opendir(path);
	for (const struct dirent *entry; links && (entry = readdir(links));) {
		const ssize_t len = readlinkat(dirfd(links), entry->d_name, path, sizeof(path) - 1);

		if (len <= 0 || path[0] != '/' ||
		    fstatat(dirfd(links), entry->d_name, &link, AT_SYMLINK_NOFOLLOW) ||
		    !(link.st_mode & S_IRUSR) || !(link.st_mode & S_IWUSR))
			continue;
		path[len] = '\0';
		json_object_set_new_nocheck(paths, path, json_true());
	}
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
		add_open_files(pid, paths);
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
	return rv ? fsd_fail(w->error, rv, "%s", podman.error) : 0;
}

int fsd_unit_places(struct fsd_workload *w, json_t *state)
{
	const struct fsd_call call = FSD_CALL("systemctl", "show", PROPERTIES, "--", w->service);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_step_ask(w, call, &text);
	json_auto_t *units = rv ? NULL : fsd_unit_parse(text);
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
