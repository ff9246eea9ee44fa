/* The paths that a unit's settings name, and without which systemd would not start it. See proof.h.
 *
 * Another unit or a command may create one just in time, so an absent path fails no proof. It is only compared: uses.h.
 */
#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include "node/json.h"
#include "node/paths.h"
#include "scope.h"
#include "supervise/proof.h"
#include "supervise/step.h"
#include "supervise/unit_state.h"

/* systemctl shows these, with their specifiers replaced. A path with a "-" before it is optional. */
#define SANDBOX                                                                           \
	"ReadWritePaths ReadOnlyPaths InaccessiblePaths ExecPaths NoExecPaths BindPaths " \
	"BindReadOnlyPaths RootDirectory RootImage WorkingDirectory"
/* It does not show these. The second group follows "Condition" or "Assert". */
#define WITH_A_PREFIX \
	"LoadCredential LoadCredentialEncrypted StandardInput StandardOutput StandardError"
#define CONDITIONS                                                                        \
	"PathExists PathIsDirectory PathIsSymbolicLink PathIsMountPoint PathIsReadWrite " \
	"DirectoryNotEmpty FileNotEmpty FileIsExecutable"

static bool is_made_by_systemd(const json_t *unit, const char *path)
{
	static const char *const kinds[][2] = {{"StateDirectory", "/var/lib"},
					       {"CacheDirectory", "/var/cache"},
					       {"LogsDirectory", "/var/log"},
					       {"ConfigurationDirectory", "/etc"}};
	char made[PATH_MAX];

	for (size_t kind = 0; kind < sizeof(kinds) / sizeof(kinds[0]); kind++) {
		json_auto_t *names = fsd_unit_names(unit, kinds[kind][0]);

		for (size_t i = 0; i < json_array_size(names); i++) {
			snprintf(made, sizeof(made), "%s/%s", kinds[kind][1], fsd_word(names, i));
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
		fsd_words_insert(w->mentions->absent, path);
}

static void note_sandbox(struct fsd_workload *w, const json_t *unit)
{
	json_auto_t *entries = fsd_unit_related(unit, SANDBOX);

	/* A command with a "+" runs outside of the sandbox, and often prepares that. */
	if (strstr(fsd_text_at(unit, "ExecStartPreEx"), "privileged") ||
	    !strcmp(fsd_text_at(unit, "PermissionsStartOnly"), "yes"))
		return;
	for (size_t i = 0; i < json_array_size(entries); i++) {
		json_auto_t *parts = fsd_words_of(fsd_word(entries, i), ":");

		note_if_absent(w, unit, fsd_word(parts, 0));
	}
}

static bool is_among(const char *names, const char *name)
{
	json_auto_t *words = fsd_words_of(names, " ");

	return fsd_words_have(words, name);
}

static bool is_condition(const char *key)
{
	return (!strncmp(key, "Condition", strlen("Condition")) &&
		is_among(CONDITIONS, key + strlen("Condition"))) ||
	       (!strncmp(key, "Assert", strlen("Assert")) &&
		is_among(CONDITIONS, key + strlen("Assert")));
}

/* Notes the paths that a setting needs and this machine lacks. systemd creates a file for output, but not its directory. */
static void note_setting(struct fsd_workload *w, const json_t *unit, const char *key,
			 const char *value)
{
	char path[PATH_MAX];

	if (is_condition(key)) {
		note_if_absent(w, unit, value);
	} else if (!strcmp(key, "RequiresMountsFor")) {
		json_auto_t *paths = fsd_words_of(value, " ");

		for (size_t i = 0; !strpbrk(value, "\"'\\") && i < json_array_size(paths); i++)
			note_if_absent(w, unit, fsd_word(paths, i));
	} else if (is_among(WITH_A_PREFIX, key) && strchr(value, ':')) {
		snprintf(path, sizeof(path), "%s", strchr(value, ':') + 1);
		note_if_absent(w, unit,
			       is_among("StandardOutput StandardError", key) ? dirname(path)
									     : path);
	}
}

/* Notes the required mount units that are absent. systemd knows one only from a file, from /etc/fstab, or while it is mounted. */
static int note_mounts(struct fsd_workload *w, const json_t *unit)
{
	json_auto_t *required = fsd_unit_related(unit, "Requires Requisite BindsTo");

	for (size_t i = 0; i < json_array_size(required); i++) {
		const char *name = fsd_word(required, i);
		AUTO_FREE char *state = NULL;
		json_t *words;

		if (!fsd_unit_is(name, ".mount") || !strcmp(name, "-.mount"))
			continue;
		words = fsd_words("systemctl", "show", "--property=LoadState", "--", name, NULL);
		if (fsd_step_ask(w, (struct fsd_call){.words = words}, &state))
			return -EIO;
		if (!strstr(state, "=loaded"))
			fsd_words_insert(w->mentions->absent, name);
	}
	return 0;
}

static void mention_words(struct fsd_workload *w, const json_t *unit, const char *property)
{
	json_auto_t *words = fsd_words_of(fsd_text_at(unit, property), " \n=,:;\"'");

	for (size_t i = 0; i < json_array_size(words); i++)
		fsd_proof_mention(w, fsd_word(words, i));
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
		for (size_t i = 0; i < json_array_size(values); i++)
			note_setting(w, unit, key, fsd_word(values, i));
	}
	return note_mounts(w, unit);
}
