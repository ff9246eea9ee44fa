/* See layout.h. */
#include "client/layout.h"

#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/instance.h"
#include "base/json.h"
#include "base/paths.h"
#include "base/strv.h"
#include "client/units.h"
#include "mount/mountinfo.h"
#include "scope.h"

#define RECORDS FSD_UNITS_ETC "/setup/"

static struct {
	const char *mountpoint;
	json_t *record;
} assumed;

void fsd_layout_assume(const char *mountpoint, json_t *record)
{
	json_decref(assumed.record);
	assumed.mountpoint = mountpoint;
	assumed.record = record;
}

static json_t *read_record(const char *mountpoint)
{
	if (assumed.record && !strcmp(mountpoint, assumed.mountpoint))
		return json_incref(assumed.record);
	return fsd_units_record(mountpoint);
}

/* Returns the lines that the record stores under `key`, as a new list. */
static const char **list_of(const json_t *record, const char *key)
{
	return fsd_strv_split(fsd_text_at(record, key), "\n");
}

/* Finds the replicated directory that is or contains `path`. */
static bool find_around(const char *mountpoint, const json_t *record, const char *path,
			char out[PATH_MAX])
{
	FSD_EACH_OWNED(directory, list_of(record, "directories"))
		if (fsd_path_within(path, directory)) {
			snprintf(out, PATH_MAX, "%s", directory);
			return true;
		}
	snprintf(out, PATH_MAX, "%s", mountpoint);
	return fsd_path_within(path, mountpoint);
}

const char *fsd_layout_folder(const char *mountpoint)
{
	return fsd_path_within(mountpoint, FSD_COMMON_MOUNTS) ? "directories" : FSD_LAYOUT_HIDDEN;
}

/* Appends the relative `path` as one name. */
static void append_flat(char out[PATH_MAX], const char *path)
{
	size_t len = strlen(out);

	for (; *path && len + 1 < PATH_MAX; path++)
		out[len++] = (char)(*path == '/' ? '-' : *path);
	out[len] = '\0';
}

bool fsd_layout_is_common_name(const char *name, const char *path)
{
	char source[PATH_MAX];

	snprintf(source, sizeof(source), "%s/", fsd_layout_folder(FSD_COMMON_MOUNTS));
	append_flat(source, path + 1);
	return !strcmp(name, source);
}

struct fsd_binding *fsd_layout_read(const char *mountpoint)
{
	json_auto_t *record = mountpoint[0] ? read_record(mountpoint) : NULL;
	AUTO_STRV const char **directories = list_of(record, "directories");
	AUTO_STRV const char **left = list_of(record, "leave");
	AUTO_STRV const char **bound = list_of(record, "bound");
	struct fsd_binding *all =
		calloc(fsd_strv_length(directories) + fsd_strv_length(left) + 1, sizeof(*all));
	struct fsd_binding *b = all;

	if (!all || fsd_says_at(record, "role", "tiebreaker"))
		return all;
	FSD_EACH_STRING(path, directories) {
		snprintf(b->path, PATH_MAX, "%s", path);
		snprintf(b->source, PATH_MAX, "%s/%s/", mountpoint, fsd_layout_folder(mountpoint));
		append_flat(b->source, b->path + 1);
		b++;
	}
	FSD_EACH_STRING(path, left) {
		const bool is_inside = find_around(mountpoint, record, path, b->source);
		const size_t len = strlen(b->source);

		if (!is_inside || !path[len])
			continue;
		snprintf(b->path, PATH_MAX, "%s", path);
		snprintf(b->source + len, PATH_MAX - len, ".local/");
		append_flat(b->source, path + len + 1);
		b->is_left = true;
		b++;
	}
	for (b = all; b->path[0]; b++)
		b->is_ready = fsd_strv_contains(bound, b->path);
	return all;
}

bool fsd_layout_covers(const char *mountpoint, const char *path)
{
	json_auto_t *record = mountpoint[0] ? read_record(mountpoint) : NULL;
	char directory[PATH_MAX];

	return find_around(mountpoint, record, path, directory);
}

bool fsd_layout_find(char path[PATH_MAX], bool at_any_stage)
{
	bool is_found = false;
	glob_t files = {0};

	glob(RECORDS "*.json", 0, NULL, &files);
	for (size_t i = 0; !is_found && i < files.gl_pathc; i++) {
		json_auto_t *record = json_load_file(files.gl_pathv[i], 0, NULL);
		const char *mountpoint = fsd_text_at(record, "directory");
		AUTO_STRV const char **directories = list_of(record, "directories");

		is_found = fsd_strv_contains(directories, path) &&
			   (at_any_stage || !fsd_strv_contains(FSD_STRV("planned", "retired"),
							       fsd_text_at(record, "stage")));
		if (is_found && fsd_path_resolve(mountpoint, path))
			snprintf(path, PATH_MAX, "%s", mountpoint);
	}
	globfree(&files);
	return is_found;
}

/* Replaces a bound directory with its mount point, for a user who sees only the mount table, and that a record exists. */
static void find_by_mounts(char path[PATH_MAX])
{
	char record[FSD_UNITS_INSTANCE_SIZE + sizeof(RECORDS ".json")];
	struct fsd_mountinfo bind, whole;

	if (fsd_mountinfo_at(path, &bind) || fsd_mountinfo_of_data(bind.source, &whole))
		return;
	snprintf(record, sizeof(record), RECORDS "%s.json", FSD_UNITS_INSTANCE(whole.mountpoint));
	if (!access(record, F_OK))
		snprintf(path, PATH_MAX, "%s", whole.mountpoint);
}

int fsd_layout_resolve(const char *given, char out[PATH_MAX])
{
	const int rv = fsd_path_resolve(given, out);

	if (!rv && !fsd_layout_find(out, false) && geteuid())
		find_by_mounts(out);
	return rv;
}
