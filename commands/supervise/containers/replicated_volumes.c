/* See replicated_volumes.h. */
#include "supervise/containers/replicated_volumes.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/paths.h"
#include "client/client.h"
#include "client/layout.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/volumes.h"

#define FILLER ".dqlitefs-standby"
#define DIRECTORY (O_RDONLY | O_DIRECTORY)

static void add_if_volume(json_t *volumes, const char *path)
{
	AUTO_STRV const char **parts = fsd_strv_split(path, "/");
	const size_t count = fsd_strv_length(parts);

	if (count > 2 && !strcmp(parts[count - 1], "_data"))
		json_object_set_new_nocheck(volumes, path, json_string_nocheck(parts[count - 2]));
}

/* A new object with the name of each volume under its path. */
static json_t *volumes_of(const char *mountpoint)
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);
	json_t *volumes = json_object();

	add_if_volume(volumes, mountpoint);
	for (const struct fsd_binding *b = all; b && b->path[0] && !b->is_left; b++)
		add_if_volume(volumes, b->path);
	return volumes;
}

/* Sets `out` to the resolved directory that `engine` has, or would have, for that volume. */
static int locate(struct fsd_workload *engine, const char *name, char out[PATH_MAX])
{
	json_auto_t *memory = json_object();
	char path[PATH_MAX];
	int rv;

	engine->memory = memory;
	rv = fsd_volume_path(engine, name, path);
	engine->memory = NULL;
	if (!rv && fsd_path_resolve(path, out))
		snprintf(out, PATH_MAX, "%s", path);
	return rv;
}

/* ---- missing volumes ---------------------------------------------------------------------------- */

static int create_in_place(struct fsd_workload *engine, const char *path, const char *name)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, DIRECTORY);
	struct stat before, after;
	const bool exists = fd >= 0 && !fstat(fd, &before);
	const int rv = fsd_volume_create(engine, name, NULL);

	if (!exists || fstat(fd, &after) ||
	    (before.st_uid == after.st_uid && before.st_gid == after.st_gid &&
	     before.st_mode == after.st_mode))
		return rv;
	if (fchown(fd, before.st_uid, before.st_gid) || fchmod(fd, before.st_mode & ALLPERMS))
		return fsd_step_fail(engine, -EIO, "cannot give %s back to %u:%u: %s", path,
				     before.st_uid, before.st_gid, strerror(errno));
	return rv;
}

/* Creates the volume in the engine that keeps it at `path`. A unit does not tell its engine, but only one has that path. */
static int create(struct fsd_workload *w, const char *path, const char *name)
{
	char its[PATH_MAX];

	FSD_EACH_STRING(each, FSD_STRV("podman", "docker")) {
		struct fsd_workload engine = {.engine = each,
					      .announce = w->announce,
					      .is_dry_run = w->is_dry_run};

		if (!locate(&engine, name, its) && !strcmp(its, path))
			return create_in_place(&engine, path, name)
				       ? fsd_step_fail_as(w, -EIO, &engine)
				       : 0;
	}
	return 0;
}

int fsd_replicated_volumes_create(struct fsd_workload *w)
{
	json_auto_t *volumes = w->engine ? NULL : volumes_of(w->mountpoint);
	struct fsd_mountinfo mount;
	const char *path;
	json_t *name;

	json_object_foreach(volumes, path, name)
	{
		if (!(w->is_in_setup && !fsd_mountinfo_at(path, &mount)) &&
		    create(w, path, json_string_value(name)))
			return -EIO;
	}
	return 0;
}

int fsd_replicated_volumes_prove(struct fsd_workload *w, const char *name)
{
	json_auto_t *volumes = volumes_of(w->mountpoint);
	struct fsd_workload podman = {.engine = "podman", .answers = w->answers};
	char its[PATH_MAX];
	const char *path;
	json_t *each;

	json_object_foreach(volumes, path, each)
	{
		if (!strcmp(json_string_value(each), name) && !locate(&podman, name, its) &&
		    !json_object_get(volumes, its))
			return fsd_step_fail(
				w, -EXDEV,
				"Podman keeps the volume %s in %s, but the cluster replicates %s: set graphroot in /etc/containers/storage.conf as on the other machines",
				name, its, path);
	}
	return 0;
}

/* ---- empty volumes ------------------------------------------------------------------------------ */

static bool follows(const char *path)
{
	struct fsd_mountinfo mount;

	return !fsd_mountinfo_at(path, &mount) && !strcmp(mount.fstype, FSD_FSTYPE) &&
	       fsd_client_follows_without_writing(&mount);
}

static void fill(const char *path)
{
	AUTO_CLOSE const int fd =
		follows(path) && fsd_path_is_empty(path) ? fsd_path_open(path, DIRECTORY) : -1;

	if (fd >= 0)
		mknodat(fd, FILLER, S_IFSOCK | 0600, 0);
}

static void unfill(const char *path)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, DIRECTORY);

	if (fd >= 0)
		unlinkat(fd, FILLER, 0);
}

static void for_each_volume(const char *mountpoint, void (*act)(const char *path))
{
	json_auto_t *volumes = volumes_of(mountpoint);
	const char *path;
	json_t *name;

	json_object_foreach(volumes, path, name)
	{
		act(path);
	}
}

void fsd_replicated_volumes_fill(const char *mountpoint)
{
	for_each_volume(mountpoint, fill);
}

void fsd_replicated_volumes_unfill(const char *mountpoint)
{
	for_each_volume(mountpoint, unfill);
}
