/* See clusters.h. No single place lists the nodes, so this file reads all that can name one:
 *
 *   the records of setup, the enabled units, fstab    what should run
 *   the mount table                                   what runs or has crashed
 *   the configuration files                           what an operator starts by hand
 *   the processes                                     tiebreakers, which mount nothing
 *
 * The first name of a node wins, so a bind mount never replaces a configured mount point.
 */
#include "client/clusters.h"

#include <glob.h>
#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include "base/paths.h"
#include "client/client.h"
#include "client/programs.h"
#include "client/units.h"
#include "daemon/data_disk.h"
#include "daemon/last_mount.h"
#include "scope.h"

static void add_resolved(const char ***c, const char *path)
{
	char resolved[PATH_MAX];

	fsd_strv_add_once(c, fsd_path_resolve(path, resolved) ? path : resolved);
}

/* ---- files that are named after a mount point --------------------------------------------------- */

/* Turns the instance name of a systemd unit back into its path: the reverse of fsd_units_instance(). False if it is none. */
static bool path_of(const char *instance, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "/%s", instance);
	for (char *dash = path; (dash = strchr(dash, '-'));)
		*dash = '/';
	return instance[0] && !fsd_unescape(path);
}

static void add_unit(const char ***c, const char *instance)
{
	char path[PATH_MAX];

	if (path_of(instance, path))
		add_resolved(c, path);
}

/* Adds the node of a setup record. Only root can read it; other users see that a retired one has no configuration file. */
static void add_record(const char ***c, const char *instance)
{
	char path[PATH_MAX], file[PATH_MAX];

	snprintf(file, sizeof(file), FSD_UNITS_ETC "/%s.conf", instance);
	if (path_of(instance, path) && (fsd_units_is_set_up(path) || !access(file, F_OK)))
		add_resolved(c, path);
}

/* Turns dashes from `rest` on into slashes, until `path` is a directory that could be an unused mount point. */
/* NOLINTNEXTLINE(misc-no-recursion): one level for each existing directory */
static bool find_mount_point(const char *path, char *rest)
{
	for (char *dash = rest; (dash = strchr(dash, '-')); *dash++ = '-') {
		*dash = '\0';
		if (dash == rest || access(path, X_OK))
			continue;
		*dash = '/';
		if (find_mount_point(path, dash + 1))
			return true;
	}
	return fsd_path_is_empty(path) || (!access(path, F_OK) && access(path, R_OK));
}

/* Adds the node of a configuration file. A dash in its name is ambiguous, and with --config the name may fit no path. */
static void add_configuration(const char ***c, const char *name)
{
	char path[PATH_MAX], known[FSD_UNITS_INSTANCE_SIZE];

	snprintf(path, sizeof(path), "/%s", name);
	if (fsd_unescape(path))
		return;
	FSD_EACH_STRING(each, *c) {
		fsd_units_instance(each, known);
		if (!fsd_unescape(known) && !strcmp(known, path + 1))
			return;
	}
	if (find_mount_point(path, path + 1))
		add_resolved(c, path);
}

/* Is this error of glob() fatal? Not EACCES: an operator may close /etc/dqlitefs to users, who still see units and mounts. */
static int is_fatal(const char *directory, int error)
{
	if (error == ENOENT || error == ENOTDIR || error == EACCES)
		return false;
	fsd_complain("cannot list this machine's clusters in %s (%s): give a MOUNTPOINT", directory,
		     strerror(error));
	return true;
}

/* Calls `take` with the text that the pattern's last star stands for. */
static int add_files(const char ***c, const char *pattern,
		     void (*take)(const char ***c, const char *name))
{
	const size_t before = strcspn(strrchr(pattern, '/'), "*");
	glob_t found = {0};
	const int rv = glob(pattern, 0, is_fatal, &found);

	for (size_t i = 0; !rv && i < found.gl_pathc; i++) {
		*strrchr(found.gl_pathv[i], '.') = '\0';
		take(c, strrchr(found.gl_pathv[i], '/') + before);
	}
	globfree(&found);
	return rv && rv != GLOB_NOMATCH ? -EIO : 0;
}

/* ---- mounts and tiebreakers --------------------------------------------------------------------- */

static void add_fstab(const char ***c)
{
	FILE *table = setmntent("/etc/fstab", "re");

	if (!table)
		return;
	for (const struct mntent *line; (line = getmntent(table));)
		if ((!strcmp(line->mnt_type, "dqlitefs") || !strcmp(line->mnt_type, FSD_FSTYPE)) &&
		    !hasmntopt(line, "noauto"))
			add_resolved(c, line->mnt_dir);
	endmntent(table);
}

/* Are both mounts one node's? A bind of its previous mount has another device. Two containers' data can have one name. */
static bool is_same_node(const struct fsd_mountinfo *a, const struct fsd_mountinfo *b)
{
	return a->device == b->device ||
	       (!strcmp(a->source, b->source) && (!access(a->source, F_OK) || errno != ENOENT));
}

struct mounts {
	const char ***clusters;
	size_t configured_count;
};

/* Adds a mount once for each node. The table's order puts a mount before its binds, and after those of the previous mount. */
static void add_mount(void *arg, const struct fsd_mountinfo *mount)
{
	const struct mounts *m = arg;
	const char ***c = m->clusters;
	struct fsd_mountinfo known;

	for (size_t i = 0; i < fsd_strv_length(*c); i++) {
		if (fsd_mountinfo_at((*c)[i], &known) || !is_same_node(mount, &known))
			continue;
		if (i < m->configured_count || known.device == mount->device)
			return;
		fsd_strv_remove(c, i);
		break;
	}
	fsd_strv_add_once(c, mount->mountpoint);
}

static void add_tiebreaker(void *arg, const char *path)
{
	const char ***c = arg;
	struct fsd_mountinfo node, known;

	if (fsd_strv_contains(*c, path) || !fsd_client_seems_tiebreaker(path))
		return;
	FSD_EACH_STRING(each, *c)
		if (fsd_client_names_tiebreaker(each, &known) &&
		    fsd_client_names_tiebreaker(path, &node) && !strcmp(known.source, node.source))
			return;
	add_resolved(c, path);
}

/* Adds the mount points to `found`, in the order of their sources. Returns as fsd_clusters_find(). */
static int find_unsorted(const char ***found)
{
	int rv;

	if (add_files(found, FSD_UNITS_ETC "/setup/*.json", add_record) ||
	    add_files(found, "/etc/systemd/system/*.wants/dqlitefs@*.service", add_unit))
		return -EIO;
	add_fstab(found);
	rv = fsd_mountinfo_each(add_mount, &(struct mounts){found, fsd_strv_length(*found)});
	if (rv) {
		fsd_complain("cannot read the mount table (%s): mount /proc", strerror(-rv));
		return rv;
	}
	rv = add_files(found, FSD_UNITS_ETC "/*.conf", add_configuration);
	fsd_programs_each_node_path(add_tiebreaker, found);
	return rv;
}

int fsd_clusters_find(const char ***out)
{
	const char **found = NULL;
	const int rv = find_unsorted(&found);

	FSD_EACH_OWNED(path, found)
		fsd_strv_add_sorted(out, path);
	return rv;
}

/* Complains if the mount point of the node in `data` still remembers that node. Returns whether it did. */
static bool complain_of_stopped(const char *data)
{
	struct fsd_last_mount last = {0};
	struct fsd_data_note note = {.data = ""};
	AUTO_FREE char *start = NULL;
	char resolved[PATH_MAX];

	if (!fsd_path_resolve(data, resolved) && fsd_last_mount_read(resolved, &last) &&
	    last.mountpoint)
		fsd_data_disk_recall(last.mountpoint, &note);
	if (note.data[0] && !strcmp(note.data, resolved))
		start = fsd_starter_command(last.starter, last.mountpoint, false);
	if (start)
		fsd_complain(
			"this machine has no cluster that runs: to start the node of %s again, run: %s",
			last.mountpoint, start);
	fsd_last_mount_free(&last);
	return start;
}

void fsd_clusters_complain_of_none(void)
{
	glob_t found = {0};
	bool has_complained = false;

	if (!glob(FSD_DEFAULT_DATA_PARENT "*", 0, NULL, &found))
		for (size_t i = 0; i < found.gl_pathc; i++)
			has_complained |= complain_of_stopped(found.gl_pathv[i]);
	globfree(&found);
	if (!has_complained)
		fsd_complain(FSD_NO_CLUSTER);
}
