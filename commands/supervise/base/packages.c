/* See packages.h. rpm is asked for lines of the same form as dpkg's, so that one parser reads both. */
#include "supervise/base/packages.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <xxhash.h>
#include "base/json.h"
#include "base/values.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/base/step.h"

#define DPKG_STATUS "/var/lib/dpkg/status"
/* Checking the headers again would take most of a query's time. */
#define RPM "/usr/bin/rpm", "--query", "--nodigest", "--nosignature"

/* ---- which manager ------------------------------------------------------------------------------ */

/* As fsd_proof_stamp(), but 0 for an empty file, and blind to a change of owner: a query by root makes SQLite create a log and set its owner. */
static uint64_t stamp_of_content(const char *path)
{
	struct stat about;

	if (stat(path, &about) || !about.st_size)
		return 0;
	return XXH64(&about.st_mtim, sizeof(about.st_mtim), about.st_ino + (uint64_t)about.st_size);
}

/* Covers both places and all formats of rpm's database. 0: there is none. */
static uint64_t stamp_of_rpm(void)
{
	char path[64];
	uint64_t stamp = 0;

	FSD_EACH_STRING(folder, FSD_STRV("/usr/lib/sysimage/rpm", "/var/lib/rpm"))
		FSD_EACH_STRING(name, FSD_STRV("rpmdb.sqlite", "rpmdb.sqlite-wal", "Packages",
					       "Packages.db")) {
			snprintf(path, sizeof(path), "%s/%s", folder, name);
			stamp += stamp_of_content(path);
		}
	return stamp;
}

/* Either family offers the other's program as a tool, whose database is then empty or beside the point. */
enum fsd_package_manager fsd_packages_manager(void)
{
	if (stamp_of_content(DPKG_STATUS) && !access("/usr/bin/dpkg-query", X_OK))
		return FSD_PACKAGES_DPKG;
	return !access("/usr/bin/rpm", X_OK) && stamp_of_rpm() ? FSD_PACKAGES_RPM
							       : FSD_PACKAGES_NONE;
}

static bool has_rpm(void)
{
	return fsd_packages_manager() == FSD_PACKAGES_RPM;
}

uint64_t fsd_packages_stamp(void)
{
	return has_rpm() ? stamp_of_rpm() : fsd_proof_stamp(DPKG_STATUS);
}

/* ---- single packages ---------------------------------------------------------------------------- */

/* Runs the manager's command, and appends the lines that it prints, also after a failure. rpm's are sorted, because it lists packages
 * in the order of their installation. */
static int ask(struct fsd_workload *w, const char *const *of_dpkg, const char *const *of_rpm,
	       const char ***lines)
{
	const bool is_rpm = has_rpm();
	AUTO_STRV const char **sorted = NULL;
	AUTO_FREE char *text = NULL;
	const int rv =
		fsd_step_ask(w, (struct fsd_call){.words = is_rpm ? of_rpm : of_dpkg}, &text);

	FSD_EACH_PART(line, text, "\n")
		(is_rpm ? fsd_strv_add_sorted : fsd_strv_add)(&sorted, line);
	fsd_strv_extend(lines, sorted);
	return rv;
}

int fsd_packages_owners(struct fsd_workload *w, const char *path, bool has_alias,
			const char ***groups)
{
	const char *bare = strncmp(path, "/usr/", strlen("/usr/")) ? path : path + strlen("/usr");
	AUTO_STRV const char **lines = NULL;
	char merged[PATH_MAX + 8];
	int rv;

	if (path[0] != '/')
		return 0;
	/* dpkg may know /usr/lib as /lib, or the reverse. rpm follows such links itself. */
	snprintf(merged, sizeof(merged), "/usr%s", bare);
	rv = ask(w,
		 has_alias ? FSD_STRV("dpkg-query", "--search", bare, merged)
			   : FSD_STRV("dpkg-query", "--search", path),
		 FSD_STRV("/usr/bin/env", "LC_ALL=C", RPM, "--queryformat=%{NAME}\\n", "--file",
			  path),
		 &lines);
	/* Without its database, rpm also says that no package owns the path. */
	if (rv == -EIO && strstr(w->error, "cannot open Packages"))
		return rv;
	if (!has_rpm()) {
		FSD_EACH_STRING(line, lines) /* "A, B: PATH", or a sentence about a diversion */
			if (strstr(line, ": /") && line[strcspn(line, " ,:")] != ' ')
				fsd_strv_addf(groups, "%.*s", (int)(strstr(line, ": /") - line),
					      line);
	} else if (!rv && lines) {
		AUTO_FREE char *group = fsd_strv_join(lines, ", ");

		fsd_strv_add(groups, group);
	}
	return rv == -EIO || rv == -ENOENT ? 0 : rv; /* both fail for a path without an owner */
}

int fsd_packages_find(struct fsd_workload *w, const char *path, char **name)
{
	AUTO_STRV const char **groups = NULL;
	const int rv = *name ? 0 : fsd_packages_owners(w, path, true, &groups);

	FSD_EACH_STRING(group, groups) /* dpkg may add ":ARCHITECTURE", and list each of several */
		if (!*name && group[strcspn(group, " :")] != ' ')
			*name = strndup(group, strcspn(group, ":"));
	return rv;
}

int fsd_packages_versions(struct fsd_workload *w, const char *const *names, const char ***lines)
{
	AUTO_STRV const char **of_dpkg = fsd_strv_concat(
		FSD_STRV("dpkg-query", "--show",
			 "--showformat=${db:Status-Status} ${Package} ${Version}\\n"),
		names);
	AUTO_STRV const char **of_rpm =
		fsd_strv_concat(FSD_STRV(RPM, "--queryformat=installed %{NAME} %{EVR}\\n"), names);
	const size_t first = fsd_strv_length(*lines);
	const int rv = ask(w, of_dpkg, of_rpm, lines);

	/* If a script of the old version fails, rpm lists both. Its lines are sorted, and equal ones of two architectures are one. */
	for (size_t i = first + 1; !rv && has_rpm() && i < fsd_strv_length(*lines); i++) {
		AUTO_STRV const char **one = fsd_strv_split((*lines)[i - 1], " ");
		AUTO_STRV const char **next = fsd_strv_split((*lines)[i], " ");

		if (!strcmp(fsd_strv_get(one, 1), fsd_strv_get(next, 1)))
			return fsd_step_fail(
				w, -EIO,
				"rpm lists several versions of %s, as after a failed upgrade: remove the old one with 'rpm -e --noscripts'%s",
				fsd_strv_get(one, 1),
				w->is_in_setup ? "" : " through 'dqlitefs app exec'");
	}
	return rv;
}

int fsd_packages_needs(struct fsd_workload *w, const char *pattern, const char ***lines)
{
	return ask(w,
		   FSD_STRV("dpkg-query", "--show",
			    "--showformat=${db:Status-Status} ${Package} ${Depends}\\n", pattern),
		   FSD_STRV(RPM, "--queryformat=installed %{NAME}[ %{REQUIRENAME}]\\n", "--all",
			    pattern),
		   lines);
}

int fsd_packages_files(struct fsd_workload *w, const char *name, const char ***paths)
{
	AUTO_STRV const char **lines = NULL;
	const int rv = ask(w, FSD_STRV("dpkg-query", "--listfiles", "--", name),
			   FSD_STRV(RPM, "--list", "--", name), &lines);

	FSD_EACH_STRING(line, lines)
		if (line[0] == '/')
			fsd_strv_add(paths, line);
	return rv;
}

/* ---- all packages ------------------------------------------------------------------------------- */

static json_t *known;
static pid_t impatient; /* the process that has called fsd_packages_adopt() */

/* Reads dpkg's database itself, so that no process has to wait. A package counts while it has files beyond its configuration. */
static json_t *read_dpkg(void)
{
	FILE *file = fopen(DPKG_STATUS, "re");
	char name[200] = "", version[200] = "", state[32] = "", part[512];
	json_t *packages = json_object();
	AUTO_FREE char *line = NULL;
	size_t size = 0;

	for (bool has_line = file; has_line;) {
		has_line = getline(&line, &size, file) > 0;
		if (has_line && line[0] != '\n') {
			sscanf(line, "Package: %199s", name);
			sscanf(line, "Version: %199s", version);
			sscanf(line, "Status: %*s %*s %31s", state);
			continue;
		}
		snprintf(part, sizeof(part), "%s %s", name, version);
		if (version[0] && strcmp(state, "config-files") != 0 &&
		    strcmp(state, "not-installed") != 0)
			json_object_set_new_nocheck(packages, part, json_true());
		version[0] = '\0';
	}
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	if (file)
		fclose(file);
	return packages;
}

/* NULL: rpm has failed. If it cannot open its database, it lists nothing and may still exit with 0. */
static json_t *read_rpm(void)
{
	static struct fsd_workload nobody; /* takes the error */
	AUTO_FREE char *text = NULL;
	json_t *packages;

	if (fsd_step_ask(&nobody, FSD_CALL(RPM, "--queryformat=%{NAME} %{EVR}\\n", "--all"),
			 &text) ||
	    !text[0])
		return NULL;
	packages = json_object();
	FSD_EACH_PART(part, text, "\n")
		json_object_set_new(packages, part, json_true());
	return packages;
}

bool fsd_packages_are_current(const json_t *installed)
{
	return installed && fsd_number_at(installed, "stamp") == fsd_packages_stamp();
}

json_t *fsd_packages_read(void)
{
	const uint64_t stamp = fsd_packages_stamp();
	json_t *all;

	if (fsd_packages_are_current(known))
		return known;
	all = !has_rpm() ? read_dpkg() : getpid() == impatient ? NULL : read_rpm();
	if (!all)
		return NULL;
	json_decref(known);
	known = json_pack("{s:o, s:o}", "stamp", fsd_number_json(stamp), "all", all);
	return known;
}

json_t *fsd_packages_installed(void)
{
	fsd_packages_read();
	return known;
}

void fsd_packages_adopt(json_t *installed)
{
	impatient = getpid();
	if (json_object_get(installed, "all")) {
		json_decref(known);
		known = json_incref(installed);
	}
}
