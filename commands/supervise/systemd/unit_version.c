/* The version of a service: that of its package, or else a checksum of its program. See proof.h.
 *
 * Its release also has the packages that own the replicated directories, because the unit of a web application belongs to its server.
 */
#include <fcntl.h>
#include <string.h>
#include <xxhash.h>
#include "client/layout.h"
#include "scope.h"
#include "supervise/base/packages.h"
#include "supervise/base/release.h"
#include "supervise/base/step.h"
#include "supervise/systemd/unit_proof.h"

#define PLUGINS_BYTES 160 /* a fingerprint has little room */
#define OWNERS_MAX 3	  /* a directory that more packages share is the system's */

/* Notes the package in the `answers` if dpkg's `state` says that one of its scripts has failed, or has yet to run. */
static void note_state(struct fsd_workload *w, const char *package, const char *state)
{
	if (fsd_strv_contains(FSD_STRV("half-installed", "unpacked", "half-configured"), state))
		json_object_set_new(w->answers, "unfinished",
				    json_pack("{s:s, s:s}", "name", package, "state", state));
}

json_t *fsd_unit_unfinished_package(const struct fsd_workload *w)
{
	FSD_EACH_MEMBER(member, w)
		if (json_object_get(member->answers, "unfinished"))
			return json_object_get(member->answers, "unfinished");
	return NULL;
}

/* "program XXXX" with a hash of the file, as a new string. NULL: it cannot be read. */
static json_t *checksum_of(const char *program)
{
	AUTO_CLOSE const int fd =
		fsd_proof_stamp(program) ? open(program, O_RDONLY | O_CLOEXEC) : -1;
	char block[65536];
	uint64_t hash = 0;
	ssize_t len;

	if (fd < 0)
		return NULL;
	while ((len = read(fd, block, sizeof(block))) > 0)
		hash = XXH64(block, (size_t)len, hash);
	return len ? NULL : json_sprintf("program %04x", (unsigned)(uint16_t)hash);
}

/* Appends each installed package that depends on `package` and shares its first word, as pdns-backend-sqlite3 for pdns-server. */
static int add_plugins(struct fsd_workload *w, const char *package, json_t **version)
{
	json_auto_t *pattern = json_sprintf("%.*s*", (int)strcspn(package, "-"), package);
	AUTO_STRV const char **lines = NULL;

	if (fsd_packages_needs(w, json_string_value(pattern), &lines))
		return -EIO;
	FSD_EACH_STRING(line, lines) {
		AUTO_STRV const char **its = fsd_strv_split(line, FSD_PACKAGES_BLANKS);
		json_auto_t *before = NULL;

		if (!strcmp(fsd_strv_get(its, 0), "config-files") ||
		    !strcmp(fsd_strv_get(its, 1), package) || !fsd_strv_contains(its, package))
			continue;
		note_state(w, fsd_strv_get(its, 1), fsd_strv_get(its, 0));
		if (!*version || json_string_length(*version) > PLUGINS_BYTES)
			break;
		before = *version;
		*version = json_sprintf("%s + %s", json_string_value(before), fsd_strv_get(its, 1));
	}
	return 0;
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
static int find_version(struct fsd_workload *w, const char *file, const char *program, json_t **out)
{
	AUTO_FREE char *package = NULL;
	AUTO_STRV const char **state = NULL;
	AUTO_STRV const char **lines = NULL;
	bool is_packaged; /* otherwise the package may be that of an interpreter */

	if (fsd_packages_find(w, file, &package))
		return -EIO;
	is_packaged = package;
	if (fsd_packages_find(w, program, &package))
		return -EIO;
	if (!package) {
		*out = checksum_of(program);
		return 0;
	}
	if (fsd_packages_versions(w, FSD_STRV(package), &lines))
		return -EIO;
	state = fsd_strv_split(fsd_strv_get(lines, 0), " ");
	if (!strcmp(fsd_strv_get(state, 0), "config-files"))
		return fsd_step_fail(
			w, -ENOENT,
			"the package %s was removed: install it again through 'dqlitefs app exec'",
			package);
	note_state(w, package, fsd_strv_get(state, 0));
	*out = json_sprintf("%s %s", package, fsd_strv_get(state, 2));
	return is_packaged ? add_plugins(w, package, out) : 0;
}
// NOLINTEND(clang-analyzer-unix.Malloc)

/* Adds the names of the packages that own `directory` to the sorted list `names`. */
static int add_owners(struct fsd_workload *w, const char *directory, const char ***names)
{
	AUTO_STRV const char **groups = NULL;
	const int rv = fsd_packages_owners(w, directory, false, &groups);
	AUTO_STRV const char **owners = fsd_strv_split(fsd_strv_get(groups, 0), ", ");

	if (fsd_strv_length(owners) <= OWNERS_MAX)
		FSD_EACH_STRING(owner, owners)
			fsd_strv_add_sorted(names, owner);
	return rv;
}

/* Sets `*out` to an array of "NAME VERSION". A removed package may still own a directory, and does not count. */
static int find_owners(struct fsd_workload *w, json_t **out)
{
	AUTO_FREE struct fsd_binding *bindings = fsd_layout_read(w->mountpoint);
	AUTO_STRV const char **names = NULL;
	AUTO_STRV const char **versions = NULL;
	AUTO_STRV const char **lines = NULL;
	int rv = w->mountpoint[0] ? add_owners(w, w->mountpoint, &names) : 0;

	for (const struct fsd_binding *b = bindings; !rv && b && b->path[0] && !b->is_left; b++)
		rv = add_owners(w, b->path, &names);
	if (!rv && names)
		rv = fsd_packages_versions(w, names, &lines);
	FSD_EACH_STRING(line, rv ? NULL : lines) {
		AUTO_STRV const char **its = fsd_strv_split(line, " ");

		if (!strchr(line, ' ') || !strcmp(its[0], "config-files"))
			continue;
		fsd_strv_add_sorted(&versions, strchr(line, ' ') + 1);
		note_state(w, fsd_strv_get(its, 1), its[0]);
	}
	*out = fsd_strv_json(versions);
	return rv;
}

static int prove_owners(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	json_auto_t *owners = json_incref(json_object_get(w->answers, "owners"));
	const int rv = owners ? 0 : find_owners(w, &owners);

	if (!rv)
		json_object_set(w->answers, "owners", owners);
	FSD_EACH_TEXT(owner, owners)
		fsd_release_add(f, owner);
	return rv;
}

int fsd_unit_prove_version(struct fsd_workload *w, const char *file, const char *program,
			   struct fsd_fingerprint *f)
{
	const char *code = fsd_proof_covers(w, program) ? program : "";
	json_auto_t *version = NULL;
	int rv;

	fsd_proof_expire(w, fsd_packages_stamp() + fsd_proof_stamp(file) + fsd_proof_stamp(code));
	f->lacks_packages = fsd_packages_manager() == FSD_PACKAGES_NONE;
	version = json_incref(json_object_get(w->answers, "version"));
	rv = version ? 0 : find_version(w, file, code, &version);
	if (!rv)
		json_object_set(w->answers, "version", version ? version : json_null());
	if (json_is_string(version))
		fsd_release_add_to_both(f, json_string_value(version));
	return rv ? rv : prove_owners(w, f);
}
