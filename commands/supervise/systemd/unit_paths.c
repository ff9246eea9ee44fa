/* The paths that a unit's settings name, and without which systemd would not start it. See proof.h.
 *
 * Another unit or a command may create one just in time, so an absent path fails no proof. It is only compared: uses.h.
 */
#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/paths.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/systemd/unit.h"
#include "supervise/systemd/unit_state.h"

/* systemctl shows these, with their specifiers replaced. A path with a "-" before it is optional. */
#define SANDBOX                                                                           \
	"ReadWritePaths ReadOnlyPaths InaccessiblePaths ExecPaths NoExecPaths BindPaths " \
	"BindReadOnlyPaths RootDirectory RootImage WorkingDirectory"
/* It does not show these. The second group follows "Condition" or "Assert". */
#define WITH_A_PREFIX                                                                            \
	FSD_STRV("LoadCredential", "LoadCredentialEncrypted", "StandardInput", "StandardOutput", \
		 "StandardError")
#define CONDITIONS                                                                          \
	FSD_STRV("PathExists", "PathIsDirectory", "PathIsSymbolicLink", "PathIsMountPoint", \
		 "PathIsReadWrite", "DirectoryNotEmpty", "FileNotEmpty", "FileIsExecutable")

static bool is_made_by_systemd(const json_t *unit, const char *path)
{
	static const char *const kinds[][2] = {{"StateDirectory", "/var/lib"},
					       {"CacheDirectory", "/var/cache"},
					       {"LogsDirectory", "/var/log"},
					       {"ConfigurationDirectory", "/etc"}};
	char made[PATH_MAX];

	for (size_t kind = 0; kind < sizeof(kinds) / sizeof(kinds[0]); kind++) {
		FSD_EACH_OWNED(name, fsd_unit_names(unit, kinds[kind][0])) {
			snprintf(made, sizeof(made), "%s/%s", kinds[kind][1], name);
			if (fsd_path_within(made, path))
				return true;
		}
	}
	return false;
}

static void note_if_absent(struct fsd_workload *w, const json_t *unit, const char *path)
{
	if (fsd_proof_covers(w, path) && !strchr(path, '%') && access(path, F_OK) &&
	    !is_made_by_systemd(unit, path))
		fsd_strv_add_sorted(&w->mentions->absent, path);
}

static void note_sandbox(struct fsd_workload *w, const json_t *unit)
{
	/* A command with a "+" runs outside of the sandbox, and often prepares that. */
	if (strstr(fsd_text_at(unit, "ExecStartPreEx"), "privileged") ||
	    fsd_says_at(unit, "PermissionsStartOnly", "yes"))
		return;
	FSD_EACH_OWNED(entry, fsd_unit_related(unit, SANDBOX)) {
		AUTO_STRV const char **parts = fsd_strv_split(entry, ":");

		note_if_absent(w, unit, fsd_strv_get(parts, 0));
	}
}

static bool is_condition(const char *key)
{
	return (!strncmp(key, "Condition", strlen("Condition")) &&
		fsd_strv_contains(CONDITIONS, key + strlen("Condition"))) ||
	       (!strncmp(key, "Assert", strlen("Assert")) &&
		fsd_strv_contains(CONDITIONS, key + strlen("Assert")));
}

/* Notes the paths that a setting needs and this machine lacks. systemd creates a file for output, but not its directory. */
static void note_setting(struct fsd_workload *w, const json_t *unit, const char *key,
			 const char *value)
{
	char path[PATH_MAX];

	if (is_condition(key)) {
		note_if_absent(w, unit, value);
	} else if (!strcmp(key, "RequiresMountsFor")) {
		FSD_EACH_PART(each, strpbrk(value, "\"'\\") ? NULL : value, " ")
			note_if_absent(w, unit, each);
	} else if (fsd_strv_contains(WITH_A_PREFIX, key) && strchr(value, ':')) {
		snprintf(path, sizeof(path), "%s", strchr(value, ':') + 1);
		note_if_absent(w, unit,
			       fsd_strv_contains(FSD_STRV("StandardOutput", "StandardError"), key)
				       ? dirname(path)
				       : path);
	}
}

/* Notes the required mount units that are absent. systemd knows one only from a file, from /etc/fstab, or while it is mounted. */
static int note_mounts(struct fsd_workload *w, const json_t *unit)
{
	FSD_EACH_OWNED(name, fsd_unit_related(unit, "Requires Requisite BindsTo")) {
		json_auto_t *found = NULL;

		if (!fsd_unit_is(name, ".mount") || !strcmp(name, "-.mount"))
			continue;
		if (fsd_unit_show(w, "LoadState", FSD_STRV(name), &found))
			return -EIO;
		if (!fsd_says_at(json_array_get(found, 0), "LoadState", "loaded"))
			fsd_strv_add_sorted(&w->mentions->absent, name);
	}
	return 0;
}

static void mention_words(struct fsd_workload *w, const json_t *unit, const char *property)
{
	FSD_EACH_PART(word, fsd_text_at(unit, property), " \n=,:;\"'")
		fsd_proof_mention(w, word);
}

int fsd_unit_mention_paths(struct fsd_workload *w, const json_t *unit, json_t *settings)
{
	const char *key;
	json_t *values;

	if (!w->mentions)
		return 0;
	mention_words(w, unit, "ExecStart");
	mention_words(w, unit, "Environment");
	mention_words(w, unit, "EnvironmentFiles");
	note_sandbox(w, unit);
	json_object_foreach(settings, key, values)
	{
		FSD_EACH_TEXT(value, values)
			note_setting(w, unit, key, value);
	}
	return note_mounts(w, unit);
}
