/* See units.h. */
#include "client/units.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/addr.h"
#include "base/json.h"
#include "base/text.h"
#include "base/values.h"
#include "daemon/data_disk.h"
#include "daemon/last_mount.h"
#include "scope.h"

static char *text_of(const char *format, ...) __attribute__((format(printf, 1, 2)));
static char *text_of(const char *format, ...)
{
	va_list args;
	char *text;

	va_start(args, format);
	if (vasprintf(&text, format, args) < 0)
		abort();
	va_end(args);
	return text;
}

char *fsd_units_enabled(const char *kind, const char *path)
{
	AUTO_FREE char *link =
		text_of(FSD_UNITS_ENABLED "/%s@%s.service", kind, FSD_UNITS_INSTANCE(path));
	struct stat st;

	return lstat(link, &st) ? NULL : fsd_units_word(kind, path);
}

/* How the node was started last. A record of an earlier release names no starter. An operator's unit has another name than
 * dqlitefs@, so only our configuration counts there, in either spelling. */
static enum fsd_starter last_starter(const char *path)
{
	AUTO_FREE char *file = text_of(FSD_UNITS_ETC "/%s.conf", FSD_UNITS_INSTANCE(path));
	struct fsd_data_note note;
	struct fsd_last_mount last;
	enum fsd_starter starter;

	fsd_data_disk_recall(path, &note);
	if (fsd_unescape(file) || !note.data[0] || !fsd_last_mount_read(note.data, &last))
		return FSD_BY_OTHER;
	/* A bind of the mount names the same data directory. */
	starter = last.mountpoint && !strcmp(last.mountpoint, path) ? last.starter : FSD_BY_OTHER;
	for (size_t i = 0; last.was_service && i < json_array_size(last.words); i++) {
		AUTO_FREE char *word = fsd_bytes_of(json_array_get(last.words, i));

		if (word && !strncmp(word, "--config=", strlen("--config=")) &&
		    !fsd_unescape(word) && strstr(word, file))
			starter = FSD_BY_UNIT;
	}
	fsd_last_mount_free(&last);
	return starter;
}

char *fsd_units_command(const char *verb, const char *path)
{
	AUTO_FREE char *unit = fsd_units_enabled("dqlitefs", path);

	if (!unit && last_starter(path) == FSD_BY_UNIT)
		unit = fsd_units_word("dqlitefs", path);
	return unit ? text_of("systemctl %s %s", verb, unit) : NULL;
}

char *fsd_units_start_command(const char *path)
{
	char *command = fsd_units_command("start", path);

	return command ? command : fsd_starter_command(last_starter(path), path, false);
}

json_t *fsd_units_record(const char *path)
{
	AUTO_FREE char *file = text_of(FSD_UNITS_ETC "/setup/%s.json", FSD_UNITS_INSTANCE(path));

	return json_load_file(file, 0, NULL);
}

bool fsd_units_is_set_up(const char *path)
{
	json_auto_t *record = fsd_units_record(path);
	const char *stage = fsd_string_at(record, "stage");

	return stage && !strcmp(stage, "moved");
}

char *fsd_units_lost_address(const char *path)
{
	AUTO_FREE char *file = text_of(FSD_UNITS_ETC "/%s.conf", FSD_UNITS_INSTANCE(path));
	AUTO_FREE char *configured = NULL;
	json_auto_t *record = fsd_units_record(path);
	const char *listen = fsd_string_at(record, "listen");

	/* After an edit of the configuration, the record is outdated. */
	if (!listen || !fsd_says_at(record, "stage", "moved") ||
	    fsd_text_read_file(file, 1 << 20, &configured) || !strstr(configured, listen) ||
	    !fsd_addr_is_foreign(listen))
		return NULL;
	return text_of(
		"this machine no longer has the address of its node, %s. Give it that address again, for good, or run "
		"'dqlitefs setup %s --listen NEW_ADDRESS'. If this machine is a clone of a member, do neither: "
		"clone one that was never set up",
		listen, FSD_SHELL_WORD(path));
}

char *fsd_units_unfinished_setup(const char *path)
{
	json_auto_t *record = fsd_units_record(path);
	const char *stage = fsd_string_at(record, "stage");

	if (!stage || !strcmp(stage, "moved") || !strcmp(stage, "retired"))
		return NULL;
	if (!strcmp(stage, "planned") || !strcmp(stage, "moving"))
		return text_of(
			"its setup is unfinished; to finish it, or with --undo to go back, run: "
			"dqlitefs setup %s",
			FSD_SHELL_WORD(path));
	return text_of(
		"the undo of its setup is unfinished; to finish it, run: dqlitefs setup %s --undo",
		FSD_SHELL_WORD(path));
}
