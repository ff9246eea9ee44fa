/* See state.h. */
#include "supervise/base/state.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/json.h"
#include "base/paths.h"
#include "client/units.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "supervise/base/kind.h"
#include "supervise/base/proof.h"
#include "supervise/base/step.h"

#define SYSTEM_PATHS                                                                              \
	"/dev /proc /sys /run /var/run /tmp /usr/lib/modules /usr/share/zoneinfo /etc/localtime " \
	"/etc/timezone /etc/machine-id /etc/hosts /etc/resolv.conf /etc/ssl/certs "               \
	"/etc/pki/ca-trust /etc/pki/tls/certs"
#define OTHER_FILE_SYSTEMS "tmpfs ramfs " FSD_SHARED_FILE_SYSTEMS
#define SQLITE_MAGIC "SQLite format 3"

/* ---- what counts -------------------------------------------------------------------------------- */

/* Is the path on a local disk, and outside the system's directories? This does not touch the path, because a share may hang. */
static bool is_on_own_disk(const char *path)
{
	AUTO_STRV const char **system = fsd_strv_split(SYSTEM_PATHS, " ");
	AUTO_STRV const char **others = fsd_strv_split(OTHER_FILE_SYSTEMS, " ");
	struct fsd_mountinfo mount;
	char parent[PATH_MAX];

	if (path[0] != '/' || fsd_proof_is_within_any(path, system))
		return false;
	for (snprintf(parent, sizeof(parent), "%s", path); parent[0]; *strrchr(parent, '/') = '\0')
		if (!fsd_mountinfo_at(parent, &mount))
			return !fsd_strv_contains(others, mount.fstype);
	return true;
}

/* Has the file SQLite's header, or a -wal? An encrypted database shows only by the latter. */
static bool is_database(const char *path)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, O_RDONLY | O_NONBLOCK);
	char header[sizeof(SQLITE_MAGIC)], log[PATH_MAX + sizeof("-wal")];

	snprintf(log, sizeof(log), "%s-wal", path);
	return !access(log, F_OK) ||
	       (fd >= 0 && read(fd, header, sizeof(header)) == sizeof(header) &&
		!memcmp(header, SQLITE_MAGIC, sizeof(header)));
}

json_t *fsd_state_add(json_t *state, enum fsd_state_type type, const char *path, const char *name,
		      const char *user)
{
	char real[PATH_MAX];
	struct stat about;
	mode_t mode;

	if (!is_on_own_disk(path) || fsd_path_resolve(path, real) ||
	    (strcmp(path, real) != 0 && !is_on_own_disk(real)))
		return NULL;
	mode = stat(real, &about) ? S_IFDIR : about.st_mode;
	if (type == FSD_STATE_BIND && S_ISREG(mode))
		type = FSD_STATE_FILE;
	else if (type == FSD_STATE_DATABASE ? !S_ISREG(mode) || !is_database(real) : !S_ISDIR(mode))
		return NULL;
	if (!json_object_get(state, real))
		json_object_set_new_nocheck(state, real,
					    json_pack("{s:o, s:i, s:o, s:o}", "path",
						      json_string_nocheck(real), "type", (int)type,
						      "name",
						      json_string_nocheck(name ? name : real),
						      "user", json_string_nocheck(user)));
	return json_object_get(state, real);
}

int fsd_state_find(struct fsd_workload *w, const char *const *earlier, json_t *state)
{
	FSD_EACH_MEMBER(member, w) {
		const int rv = member->kind->places(member, state);

		if (rv)
			return fsd_step_fail_as(w, rv, member);
	}
	FSD_EACH_STRING(path, w->kind->is_container ? NULL : earlier)
		fsd_state_add(state, FSD_STATE_DATABASE, path, NULL, w->id);
	return 0;
}

/* ---- what is decided ---------------------------------------------------------------------------- */

enum fsd_state_type fsd_state_type_of(const json_t *place)
{
	return (enum fsd_state_type)json_integer_value(json_object_get(place, "type"));
}

bool fsd_state_is_among(const json_t *place, const char *const *choices)
{
	const char *path = fsd_text_at(place, "path");
	char real[PATH_MAX];

	if (fsd_strv_contains(choices, fsd_text_at(place, "name")) ||
	    fsd_proof_is_within_any(path, choices))
		return true;
	/* Another machine may have made the choice, and this one may have a link at that path. */
	FSD_EACH_STRING(choice, choices)
		if (is_on_own_disk(choice) && !fsd_path_resolve(choice, real) &&
		    fsd_path_within(path, real))
			return true;
	return false;
}

const char **fsd_state_undecided(struct fsd_workload *w, const char *const *earlier)
{
	json_auto_t *record = fsd_units_record(w->mountpoint);
	json_auto_t *lines =
		json_sprintf("%s\n%s\n%s", w->mountpoint, fsd_text_at(record, "directories"),
			     fsd_text_at(record, "leave"));
	AUTO_STRV const char **choices = fsd_strv_split(json_string_value(lines), "\n");
	AUTO_STRV const char **known = fsd_strv_split(fsd_text_at(record, "databases"), "\n");
	json_auto_t *state = json_object();
	const char **names = NULL;
	json_t *place;
	const char *path;

	fsd_strv_extend(&known, earlier);
	if (record && fsd_state_find(w, known, state))
		return fsd_strv_copy(earlier);
	json_object_foreach(state, path, place)
	{
		if (!fsd_state_is_among(place, choices))
			fsd_strv_add_sorted(&names, fsd_text_at(place, "name"));
	}
	return names;
}
