/* Could systemd start the service? It checks what a package's removal or a forgotten step leaves out. See proof.h. */
#include "supervise/systemd/unit_proof.h"

#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/text.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/base/step.h"
#include "supervise/systemd/accounts.h"
#include "supervise/systemd/configuration.h"
#include "supervise/systemd/unit.h"

#define PROPERTIES                                                                                \
	"Id,LoadState,FragmentPath,SourcePath,DropInPaths,Requires,Requisite,BindsTo,User,Group," \
	"SupplementaryGroups,DynamicUser,EnvironmentFiles,WorkingDirectory,StateDirectory,"       \
	"CacheDirectory,RootDirectory,RootImage,BindPaths,BindReadOnlyPaths,ExecStartPre,"        \
	"ExecStart,ExecStartPost," FSD_UNIT_PATH_PROPERTIES
#define FILE_MAX_BYTES (1 << 20)
#define UNITS_MAX 64

static bool has(const json_t *unit, const char *property)
{
	return fsd_text_at(unit, property)[0];
}

static bool begins(const char *text, const char *start)
{
	return !strncmp(text, start, strlen(start));
}

/* The part of `text` after `before`, up to `after`; empty if there is none. Returns `out`. */
static char *between(const char *text, const char *before, const char *after, char out[PATH_MAX])
{
	const char *at = strstr(text, before);
	const char *end = at ? strstr(at + strlen(before), after) : NULL;

	out[0] = '\0';
	if (end)
		snprintf(out, PATH_MAX, "%.*s", (int)(end - at) - (int)strlen(before),
			 at + strlen(before));
	return out;
}

/* The file that defines the unit. An init script counts instead of the unit that systemd makes of it. */
static const char *file_of(const json_t *unit)
{
	return fsd_text_at(unit, has(unit, "SourcePath") ? "SourcePath" : "FragmentPath");
}

static bool is_interpreter(const char *program)
{
	const char *const *names = FSD_STRV("sh", "bash", "dash", "env", "python", "perl", "ruby",
					    "node", "php", "java");
	AUTO_STRV const char **parts = fsd_strv_split(program, "/.0123456789");

	return fsd_strv_contains(names, fsd_strv_get(parts, fsd_strv_length(parts) - 1));
}

/* The program of a command as systemctl shows it, or the script that it interprets; empty if that is unknown. Returns `out`. */
static char *code_of(const char *command, char out[PATH_MAX])
{
	AUTO_STRV const char **words = fsd_strv_split(between(command, "argv[]=", " ; ", out), " ");
	const size_t at = strcmp(fsd_strv_get(words, 1), "-jar") ? 1 : 2;
	const char *script = fsd_strv_get(words, at), *next = fsd_strv_get(words, at + 1);
	/* systemctl does not quote a path that has a blank. */
	const bool is_whole = !next[0] || strchr("-/", next[0]) || strchr(script, '.');

	if (is_interpreter(between(command, "path=", " ; ", out)))
		snprintf(out, PATH_MAX, "%s",
			 script[0] == '/' && is_whole && !strchr(script, '$') ? script : "");
	return out;
}

static int need_programs(struct fsd_workload *w, const json_t *unit, const char *property)
{
	char path[PATH_MAX];

	FSD_EACH_PART(command, fsd_text_at(unit, property), "\n") {
		if (strstr(command, "ignore_errors=no") &&
		    between(command, "path=", " ; ", path)[0] &&
		    (fsd_proof_need_program(w, "program", path) ||
		     fsd_proof_need_path(w, "script", code_of(command, path))))
			return -ENOENT;
	}
	return 0;
}

static int need_environment(struct fsd_workload *w, const json_t *unit)
{
	char path[PATH_MAX];

	FSD_EACH_PART(file, fsd_text_at(unit, "EnvironmentFiles"), "\n")
		if (!strpbrk(between(file, "", " (ignore_errors=no)", path), "*?[") &&
		    fsd_proof_need_path(w, "environment file", path))
			return -ENOENT;
	return 0;
}

static int need_accounts(struct fsd_workload *w, const json_t *unit, const char *property)
{
	const bool is_user = !strcmp(property, "User");

	FSD_EACH_OWNED(name, fsd_unit_names(unit, property)) {
		if (name[strspn(name, "0123456789")] &&
		    (is_user ? !getpwnam(name) : !getgrnam(name)))
			return fsd_step_fail(w, -ENOENT, "the %s %s is missing: add it",
					     is_user ? "user" : "group", name);
	}
	return 0;
}

static int need_parts(struct fsd_workload *w, const json_t *unit)
{
	const char *state = fsd_text_at(unit, "LoadState");
	const bool is_absent = !strcmp(state, "not-found");

	if (strcmp(state, "loaded") != 0)
		return fsd_step_fail(
			w, -ENOENT, "the unit %s is %s: %s", fsd_text_at(unit, "Id"),
			is_absent ? "missing" : state,
			is_absent ? fsd_step_install_it(w)
			: !strcmp(state, "masked")
				? "install its package again through 'dqlitefs app exec', or unmask it"
				: "see 'systemctl status'");
	if (fsd_proof_need_path(w, "unit file", file_of(unit)) || need_environment(w, unit))
		return -ENOENT;
	if (!fsd_says_at(unit, "DynamicUser", "yes") &&
	    (need_accounts(w, unit, "User") || need_accounts(w, unit, "Group") ||
	     need_accounts(w, unit, "SupplementaryGroups")))
		return -ENOENT;
	if (has(unit, "RootDirectory") || has(unit, "RootImage") || has(unit, "BindPaths") ||
	    has(unit, "BindReadOnlyPaths")) /* it sees other files than we do */
		return 0;
	if (need_programs(w, unit, "ExecStartPre") || need_programs(w, unit, "ExecStart") ||
	    need_programs(w, unit, "ExecStartPost"))
		return -ENOENT;
	if (has(unit, "StateDirectory") || has(unit, "CacheDirectory"))
		return 0;
	return fsd_proof_need_path(w, "working directory", fsd_text_at(unit, "WorkingDirectory"));
}

/* Appends the units that `unit` cannot start without, except those that every service has. */
static void add_required(const json_t *unit, const char ***names)
{
	FSD_EACH_STRING(kind, FSD_STRV("Requires", "Requisite", "BindsTo"))
		FSD_EACH_OWNED(name, fsd_unit_names(unit, kind))
			if (strcmp(name, "sysinit.target") != 0 && !strstr(name, ".slice") &&
			    !strstr(name, ".mount"))
				fsd_strv_add_once(names, name);
}

static bool is_condition(const char *key)
{
	return begins(key, "Condition") || begins(key, "Assert");
}

/* Adds a value to `settings`. An empty one clears the earlier ones, and for a condition those of all conditions. */
static void add_setting(json_t *settings, const char *key, const char *value)
{
	const char *other;
	json_t *values;

	if (!json_object_get(settings, key))
		json_object_set_new(settings, key, json_array());
	json_object_foreach(settings, other, values)
	{
		const bool is_same = !strcmp(key, other);

		if (value[0] ? is_same && begins(key, "Standard")
			     : is_same || (is_condition(key) && is_condition(other)))
			json_array_clear(values);
	}
	if (value[0])
		json_array_append_new(json_object_get(settings, key), json_string_nocheck(value));
}

/* Adds the file's lines to the checksum and to `settings`, because systemctl does not show all of them. */
static void read_file(const char *path, struct fsd_fingerprint *f, json_t *settings)
{
	AUTO_FREE char *text = NULL;

	if (fsd_text_read_file(path, FILE_MAX_BYTES, &text))
		return;
	for (char *rest = text, *line, *key; (line = strsep(&rest, "\n"));) {
		line = fsd_text_trim(line);
		if (strchr("#;[", line[0]) || begins(line, "Description="))
			continue;
		fsd_fingerprint_add(f, "unit", line);
		key = fsd_text_trim(strsep(&line, "="));
		if (line)
			add_setting(settings, key, fsd_text_trim(line));
	}
}

static int need_files(struct fsd_workload *w, const json_t *paths)
{
	FSD_EACH_TEXT(path, paths)
		if (!strchr(path, '%') && fsd_proof_need_path(w, "file", path))
			return -ENOENT;
	return 0;
}

/* Reads the unit's files, but not what is the machine's: drop-ins for all services, and limits of `systemctl set-property`. */
static int read_files(struct fsd_workload *w, const json_t *unit, struct fsd_fingerprint *f)
{
	json_auto_t *settings = json_object();

	read_file(file_of(unit), f, settings);
	FSD_EACH_OWNED(path, fsd_unit_names(unit, "DropInPaths")) {
		if (!strstr(path, "/" FSD_UNIT_DROP_IN) && !strstr(path, "/service.d/") &&
		    !strstr(path, "/system.control/"))
			read_file(path, f, settings);
	}
	if (need_files(w, json_object_get(settings, "ConditionPathExists")) ||
	    need_files(w, json_object_get(settings, "AssertPathExists")))
		return -ENOENT;
	return fsd_unit_mention_paths(w, unit, settings);
}

/* Adds the service's version to `f`, with the cluster's ID of its user, because the replicated files belong to a number. */
static int describe(struct fsd_workload *w, const json_t *service, struct fsd_fingerprint *f)
{
	char code[PATH_MAX];
	int rv = fsd_unit_prove_version(w, file_of(service),
					code_of(fsd_text_at(service, "ExecStart"), code), f);
	const bool is_dynamic = fsd_says_at(service, "DynamicUser", "yes");

	if (!rv)
		rv = fsd_configuration_mention_packages(w, file_of(service), code);
	return rv ? rv : fsd_accounts_prove(w, is_dynamic ? "" : fsd_text_at(service, "User"), f);
}

int fsd_unit_prove(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	AUTO_STRV const char **names = fsd_strv_copy(w->units);
	const size_t own = fsd_strv_length(names);
	struct fsd_mentions *const mentions = w->mentions;
	int rv = 0;

	for (size_t i = 0; !rv && i < fsd_strv_length(names) && i < UNITS_MAX; i++) {
		json_auto_t *found = NULL;
		const json_t *unit;

		rv = fsd_unit_show(w, PROPERTIES, FSD_STRV(names[i]), &found);
		if (rv)
			return rv;
		unit = json_array_get(found, 0);
		add_required(unit, &names);
		w->mentions = i < own ? mentions : NULL; /* a dependency belongs to its machine */
		rv = f->is_version_only ? 0 : need_parts(w, unit);
		w->mentions = mentions;
		if (!rv && i < own && !f->is_version_only)
			rv = read_files(w, unit, f);
		if (!rv && !i)
			rv = fsd_unit_is(file_of(unit), ".container")
				     ? fsd_quadlet_prove(w, fsd_text_at(unit, "FragmentPath"), f)
				     : describe(w, unit, f);
	}
	return rv;
}

bool fsd_unit_reload_if_changed(struct fsd_workload *w)
{
	AUTO_STRV const char **names = NULL;
	json_auto_t *units = NULL;
	bool has_changed = false;

	if (!w->is_found || w->kind->is_container)
		return false;
	FSD_EACH_MEMBER(member, w)
		fsd_strv_extend(&names, member->units);
	if (fsd_unit_show(w, "FragmentPath,SourcePath,NeedDaemonReload", names, &units))
		return false;
	FSD_EACH(unit, units) {
		if (file_of(unit)[0] && access(file_of(unit), F_OK))
			return false;
		has_changed |= fsd_says_at(unit, "NeedDaemonReload", "yes");
	}
	return has_changed && !fsd_step_run(w, FSD_CALL("systemctl", "daemon-reload"));
}
