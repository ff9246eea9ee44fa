/* See repeat.h. */
#include "cli/repeat.h"

#include <stdio.h>
#include <string.h>
#include "base/carry.h"
#include "base/json.h"
#include "base/paths.h"
#include "base/strv.h"
#include "base/values.h"
#include "cli/command.h"
#include "client/cli.h"
#include "client/units.h"
#include "daemon/data_disk.h"
#include "daemon/last_mount.h"
#include "scope.h"

static bool is_typed[FSD_OPT_END];
static json_t *forgotten; /* the names in --forget */

/* ---- recording ---------------------------------------------------------------------------------- */

bool fsd_repeat_omits(int option)
{
	/* A member finds its cluster without --join, which would also undo its removal, or fail after a `recover`. */
	return option == FSD_OPT_DATA || option == FSD_OPT_JOIN || option == FSD_OPT_TOKEN ||
	       option == FSD_OPT_VOTERS || option == FSD_OPT_START_EMPTY ||
	       option == FSD_OPT_FOREGROUND || option == FSD_OPT_CHECK || option == FSD_OPT_FORGET;
}

static bool takes_value(int option)
{
	const struct option *o = fsd_command_find("mount")->options;

	while (o->name && o->val != option)
		o++;
	return o->has_arg != no_argument;
}

/* Notes --NAME=PATH with an absolute path. Links stay unresolved, because an update may swap one. */
static void record_path(json_t *words, const char *name, const char *path)
{
	char directory[PATH_MAX] = "", prefix[PATH_MAX + 64];

	if (path[0] != '/' && !getcwd(directory, sizeof(directory)))
		directory[0] = '\0';
	snprintf(prefix, sizeof(prefix), "--%s=%s%s", name, directory, directory[0] ? "/" : "");
	fsd_words_add(words, prefix, path);
}

void fsd_repeat_record(struct fsd_options *options, int option, const char *value)
{
	const char *name = fsd_command_option_name(fsd_command_find("mount"), option);
	char prefix[64];

	is_typed[option] = true;
	options->is_address_typed |= option == FSD_OPT_LISTEN || option == FSD_OPT_ADVERTISE;
	if (fsd_repeat_omits(option) || option == FSD_OPT_LISTEN || option == FSD_OPT_ADVERTISE ||
	    option == FSD_OPT_CONFIG)
		return;
	if (option == 'o') {
		if (value[0]) /* "-o" alone would take the next word */
			fsd_words_add(options->lasting, "-o", value);
	} else if (option == FSD_OPT_SECRET || option == FSD_OPT_TLS || option == FSD_OPT_LOG) {
		record_path(options->lasting, name, value);
	} else if (takes_value(option)) {
		snprintf(prefix, sizeof(prefix), "--%s=", name);
		fsd_words_add(options->lasting, prefix, value);
	} else {
		fsd_words_add(options->lasting, "--", name);
	}
}

void fsd_repeat_record_config(struct fsd_options *options, const char *path)
{
	if (options->missing_config)
		fsd_words_add(options->lasting, "--config=", path);
	else
		record_path(options->lasting, "config", path);
}

/* ---- recalling ---------------------------------------------------------------------------------- */

static bool is_default_data(const char *place, const char *data)
{
	char fallback[PATH_MAX], resolved[PATH_MAX];

	fsd_data_disk_default(place, fallback);
	return !fsd_path_resolve(fallback, resolved) && !strcmp(resolved, data);
}

static bool is_option(const json_t *word, const char *prefix)
{
	return json_is_string(word) && !strncmp(json_string_value(word), prefix, strlen(prefix));
}

static void drop_options(json_t *words, const char *prefix)
{
	for (size_t i = json_array_size(words); i-- > 0;)
		if (is_option(json_array_get(words, i), prefix))
			json_array_remove(words, i);
}

bool fsd_repeat_has_options(const char *mountpoint, const char *unusable)
{
	json_auto_t *file = json_array();
	char place[PATH_MAX];
	struct fsd_data_note note;
	struct fsd_last_mount last;
	bool has_options;

	if (fsd_path_resolve(mountpoint, place))
		return false;
	fsd_data_disk_recall(place, &note);
	if (!note.data[0] || note.is_of_earlier_release || !fsd_last_mount_read(note.data, &last))
		return false;
	drop_options(last.words, "--config=-");
	has_options = json_array_size(last.words);
	if (unusable)
		record_path(file, "config", unusable);
	FSD_EACH(word, last.words)
		has_options &= !json_equal(word, json_array_get(file, 0));
	fsd_last_mount_free(&last);
	return has_options;
}

static bool reads_a_descriptor(const char *word)
{
	return (!strncmp(word, "--secret=", strlen("--secret=")) ||
		!strncmp(word, "--config=", strlen("--config="))) &&
	       fsd_path_names_descriptor(strchr(word, '=') + 1);
}

/* Returns the number of words, or -1 after an error message. */
static int make_command_line(const struct fsd_last_mount *last, const char *command, char ***out)
{
	static char name[] = "mount";
	const size_t count = json_array_size(last->words);
	AUTO_FREE char *shown = fsd_words_quoted(last->words);
	char **argv = *out = calloc(count + 2, sizeof(*argv));

	if (!argv)
		abort();
	argv[0] = name;
	for (size_t i = 0; i < count; i++) {
		argv[i + 1] = fsd_bytes_of(json_array_get(last->words, i));
		if (argv[i + 1] && !reads_a_descriptor(argv[i + 1]))
			continue;
		fsd_complain("cannot repeat the last mount, because it read an option from a pipe: "
			     "provide that again, and run: %s%s",
			     command, shown);
		return -1;
	}
	return (int)count + 1;
}

static void warn_of_unit(const struct fsd_last_mount *last, const char *place)
{
	AUTO_FREE char *start = fsd_units_command("start", place);

	if (start)
		fsd_complain(
			"systemd does not supervise this mount, and the node's unit cannot start "
			"beside it; to return to the unit, run: dqlitefs umount %s && %s",
			FSD_SHELL_WORD(place), start);
	else if (last->was_service)
		fsd_complain(
			"systemd ran this node last time, and does not supervise this mount: to "
			"return to it, unmount, and start the unit with systemctl");
}

/* Changes to the directory of the last mount. One that is gone matters only to a relative path, whose error names it. For a
 * successor, one in the mount is gone: nobody would answer its request. 0 or -errno. */
static int change_directory(const struct fsd_last_mount *last, const char *place)
{
	const bool is_gone = fsd_is_successor() && fsd_path_within(last->directory, place);

	return (is_gone || chdir(last->directory)) && chdir("/") ? -errno : 0;
}

static int restore_surroundings(const struct fsd_last_mount *last, const char *place)
{
	if (!getenv("NOTIFY_SOCKET"))
		warn_of_unit(last, place);
	if (change_directory(last, place) ||
	    (last->revoked[0] && setenv("DQLITEFS_REVOKED", last->revoked, 0))) {
		fsd_complain("cannot repeat the last mount: %s", strerror(errno));
		return -1;
	}
	return 0;
}

int fsd_repeat_recall(struct fsd_options *options, char ***argv)
{
	static char place[PATH_MAX];
	AUTO_FREE char *command = NULL, *unfinished = NULL, *shown = NULL;
	struct fsd_data_note note;
	struct fsd_last_mount last;
	int count;

	/* The checks of the start explain a bad mount point, and a data directory without a node. */
	if (fsd_path_resolve(options->mountpoint, place))
		return 0;
	/* A node with the default options, or with half of the files, would be taken for the real one. */
	unfinished = fsd_units_unfinished_setup(place);
	if (unfinished) {
		fsd_complain("cannot mount %s: %s", place, unfinished);
		return -1;
	}
	fsd_data_disk_recall(place, &note);
	if (!note.data[0] || !fsd_data_disk_has_node(note.data))
		return 0;
	command = fsd_mount_command(place, note.data);
	if (note.is_of_earlier_release || !fsd_last_mount_read(note.data, &last)) {
		if (is_default_data(place, note.data)) /* the bare command has always started it */
			return 0;
		fsd_complain(
			"the options of the last mount are not recorded, as after an upgrade: "
			"add the node's usual options, such as --mode and --secret, once to: %s",
			command);
		return -1;
	}
	options->mountpoint = place;
	options->is_repeated = true;
	if (options->mount_options)
		fsd_words_drop(last.words, "o");
	count = make_command_line(&last, command, argv);
	shown = fsd_words_quoted(last.words);
	if (count > 0)
		fsd_complain("repeating the last mount: %s%s", command, shown);
	if (count > 0 && restore_surroundings(&last, place))
		count = -1;
	fsd_last_mount_free(&last);
	return count;
}

/* ---- adding ------------------------------------------------------------------------------------- */

static bool is_option_name(const char *name)
{
	const struct option *o = fsd_command_find("mount")->options;

	while (o->name && strcmp(o->name, name) != 0)
		o++;
	return o->name || !strcmp(name, "o");
}

bool fsd_repeat_forget(const char *names)
{
	forgotten = forgotten ? forgotten : json_array();
	FSD_EACH_PART(part, names, ", ") {
		const char *name = part + strspn(part, "-");

		if (strcmp(name, "all") != 0 && !is_option_name(name)) {
			fsd_complain(
				"--forget '%s': give the name of an option, such as local, or all",
				name);
			return false;
		}
		json_array_append_new(forgotten, json_string(name));
	}
	return true;
}

/* Does the typed word take the place of the recorded one? Patterns, mount flags and the pairs of other IDs add up. */
static bool replaces(const char *typed, const char *recorded)
{
	const char *ends = "=";

	if (fsd_word_sets(typed, "map-user") || fsd_word_sets(typed, "map-group"))
		ends = ":";
	if (fsd_word_sets(typed, "local") || fsd_word_sets(typed, "match") ||
	    fsd_word_sets(typed, "o"))
		ends = "";
	return !strncmp(typed, recorded, strcspn(typed, ends) + 1);
}

static void drop_all(json_t *words, const char *const *names)
{
	FSD_EACH_STRING(name, names)
		fsd_words_drop(words, name);
}

/* Removes the words that the command line replaces or forgets. Options that decide one thing together go together. */
static void drop_replaced(json_t *words, const struct fsd_options *options)
{
	AUTO_FREE char *listen = NULL;

	for (size_t i = json_array_size(words); i-- > 0;)
		for (size_t k = 0; k < json_array_size(options->lasting); k++)
			if (replaces(fsd_array_text(options->lasting, k),
				     fsd_array_text(words, i))) {
				json_array_remove(words, i);
				break;
			}
	for (size_t i = 0; i < json_array_size(forgotten); i++)
		fsd_words_drop(words, fsd_array_text(forgotten, i));
	if (is_typed[FSD_OPT_SECRET] || is_typed[FSD_OPT_TLS] || is_typed[FSD_OPT_INSECURE])
		drop_all(words, FSD_STRV("secret", "tls", "insecure", "tls-also-plain"));
	if (is_typed[FSD_OPT_TLS_ALSO_PLAIN])
		fsd_words_drop(words, "insecure");
	if (is_typed[FSD_OPT_PROTECT] || is_typed[FSD_OPT_NO_PROTECT])
		drop_all(words, FSD_STRV("protect", "no-protect"));
	if (is_typed[FSD_OPT_MODE])
		drop_all(words, FSD_STRV("locks", "follow-writer"));
	/* An advertised address leads to one local address. */
	if (is_typed[FSD_OPT_ADVERTISE] ||
	    (is_typed[FSD_OPT_LISTEN] &&
	     (asprintf(&listen, "--listen=%s", options->member.listen) < 0 ||
	      !fsd_array_has(words, listen))))
		fsd_words_drop(words, "advertise");
	if (is_typed[FSD_OPT_LISTEN])
		fsd_words_drop(words, "listen");
}

/* Reads the record of the node that these options start. */
static bool read_record(const struct fsd_options *options, char place[PATH_MAX],
			char data[PATH_MAX], struct fsd_last_mount *out)
{
	char fallback[PATH_MAX];
	struct fsd_data_note note;
	const char *path = options->data;

	if (fsd_path_resolve(options->mountpoint, place))
		return false;
	fsd_data_disk_recall(place, &note);
	fsd_data_disk_default(place, fallback);
	if (!path)
		path = note.data[0] ? note.data : fallback;
	return !fsd_path_resolve(path, data) &&
	       !(note.is_of_earlier_release && !strcmp(data, note.data)) &&
	       fsd_last_mount_read(data, out);
}

/* Changes to the directory in which the recorded configuration file's relative paths start. The typed paths keep their meaning. */
static int enter_directory(struct fsd_options *o, const struct fsd_last_mount *last,
			   const char *place)
{
	const char **paths[] = {&o->mountpoint, &o->data, &o->log, &o->encryption.secret,
				&o->encryption.tls};
	AUTO_FREE char *here = getcwd(NULL, 0);

	for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
		char *absolute;

		if (!*paths[i] || **paths[i] == '/')
			continue;
		if (!here || asprintf(&absolute, "%s/%s", here, *paths[i]) < 0)
			return -errno;
		*paths[i] = absolute;
	}
	return change_directory(last, place);
}

int fsd_repeat_complete(struct fsd_options *options, char ***argv)
{
	char place[PATH_MAX], data[PATH_MAX];
	AUTO_FREE char *command = NULL, *shown = NULL;
	struct fsd_last_mount last;
	int count = 0, rv = 0;

	if (fsd_array_has(forgotten, "all") || !read_record(options, place, data, &last))
		return 0;
	drop_replaced(last.words, options);
	drop_options(last.words, "--config=-"); /* that file was missing */
	command = fsd_mount_command(place, data);
	shown = fsd_words_quoted(last.words);
	if (shown[0])
		count = make_command_line(&last, command, argv);
	if (count > 0 && !fsd_is_successor())
		fsd_complain(
			"keeping these options of the last mount, unless --forget names them:%s",
			shown);
	for (int i = 1; i < count && !rv; i++)
		rv = fsd_word_sets((*argv)[i], "config") ? enter_directory(options, &last, place)
							 : 0;
	if (rv)
		fsd_complain("cannot repeat the last mount: %s", strerror(-rv));
	fsd_last_mount_free(&last);
	return rv ? -1 : count;
}
