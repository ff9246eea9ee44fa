/* The record is a JSON object in DATA/.dqlitefs/last-mount, mode 0600:
 *
 *   {"options": ["--mode=single", "--secret=/etc/dqlitefs/secret"], "listen": true, "directory": "/root",
 *    "revoked": "", "mode": "--mode=single", "service": false, "by": "hand", "mountpoint": "/var/lib/app"}
 *
 * "listen" tells only that --listen or --advertise was given. The address is the identity's, which `recover` may have changed
 * since, and which has the port that the kernel chose.
 */
#include "daemon/last_mount.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/escape.h"
#include "base/json.h"
#include "base/paths.h"
#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/notice.h"
#include "durable.h"
#include "scope.h"

#define RECORD FSD_LAST_MOUNT_FILE

/* ---- words -------------------------------------------------------------------------------------- */

void fsd_words_add(json_t *words, const char *prefix, const char *value)
{
	AUTO_FREE char *word = NULL;

	/* A list that lacks an option must not be recorded. */
	if (asprintf(&word, "%s%s", prefix, value) < 0 ||
	    json_array_append_new(words, fsd_bytes_json(word)))
		abort();
}

bool fsd_word_sets(const char *word, const char *name)
{
	const size_t len = strlen(name);

	if (!strcmp(name, "o"))
		return !strncmp(word, "-o", strlen("-o"));
	return !strncmp(word, "--", 2) && !strncmp(word + 2, name, len) &&
	       (!word[2 + len] || word[2 + len] == '=');
}

void fsd_words_drop(json_t *words, const char *name)
{
	for (size_t i = json_array_size(words); i-- > 0;)
		if (fsd_word_sets(fsd_array_text(words, i), name))
			json_array_remove(words, i);
}

void fsd_words_add_address(json_t *words, const struct fsd_identity *identity)
{
	fsd_words_add(words,
		      "--listen=", identity->listen[0] ? identity->listen : identity->address);
	if (identity->listen[0])
		fsd_words_add(words, "--advertise=", identity->address);
}

char *fsd_words_quoted(const json_t *words)
{
	char *text = NULL;
	size_t len;
	FILE *stream = open_memstream(&text, &len);

	if (!stream)
		abort();
	for (size_t i = 0; i < json_array_size(words); i++) {
		AUTO_FREE char *word = fsd_bytes_of(json_array_get(words, i));

		fputc(' ', stream);
		fputs(FSD_SHELL_WORD(word ? word : ""), stream);
	}
	if (fclose(stream))
		abort();
	return text;
}

char *fsd_mount_command(const char *mountpoint, const char *data)
{
	json_t *words = json_array();
	AUTO_FREE char *arguments = NULL;
	char *command;

	fsd_words_add(words, "", mountpoint);
	fsd_words_add(words, "--data=", data);
	arguments = fsd_words_quoted(words);
	json_decref(words);
	if (asprintf(&command, "dqlitefs mount%s", arguments) < 0)
		abort();
	return command;
}

/* ---- the record --------------------------------------------------------------------------------- */

/* Loads the record, unless another user could have written it: it may have options such as -osuid and --log. */
static json_t *load(int state_fd)
{
	AUTO_CLOSE const int fd =
		openat(state_fd, RECORD, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	struct stat st;

	if (fd < 0 || fstat(fd, &st) || st.st_uid != geteuid() ||
	    (st.st_mode & (S_IWGRP | S_IWOTH)))
		return NULL;
	return json_loadfd(fd, 0, NULL);
}

void fsd_last_mount_free(struct fsd_last_mount *last)
{
	json_decref(last->words);
	free(last->directory);
	free(last->revoked);
	free(last->mountpoint);
	*last = (struct fsd_last_mount){0};
}

static bool unpack(const json_t *record, const struct fsd_identity *identity,
		   struct fsd_last_mount *out)
{
	*out = (struct fsd_last_mount){
		.words = json_deep_copy(json_object_get(record, "options")),
		.directory = fsd_bytes_of(json_object_get(record, "directory")),
		.revoked = fsd_bytes_of(json_object_get(record, "revoked")),
		.was_service = fsd_flag_at(record, "service"),
		.starter = fsd_starter_named(fsd_text_at(record, "by"), FSD_BY_OTHER),
		.mountpoint = fsd_bytes_of(json_object_get(record, "mountpoint")),
	};
	if (!json_is_array(out->words) || !out->directory || !out->revoked) {
		fsd_last_mount_free(out);
		return false;
	}
	if (fsd_flag_at(record, "listen"))
		fsd_words_add_address(out->words, identity);
	return true;
}

bool fsd_last_mount_read(const char *data, struct fsd_last_mount *out)
{
	char path[PATH_MAX + 32], errmsg[FSD_ERRMSG_SIZE];
	struct fsd_identity identity;
	AUTO_CLOSE int state_fd = -1;
	json_t *record;
	bool is_read;

	snprintf(path, sizeof(path), "%s/%s", data, FSD_STATE_DIR);
	state_fd = fsd_path_open(path, O_RDONLY | O_DIRECTORY);
	if (state_fd < 0 || fsd_identity_read(state_fd, &identity, errmsg))
		return false;
	record = load(state_fd);
	is_read = unpack(record, &identity, out);
	json_decref(record);
	return is_read;
}

/* Release 0.10.0 needs "mode" after a rollback, and warns unless it has these words. */
static const char *mode_of(const struct fsd *fs)
{
	if (fs->daemon->identity.is_tiebreaker)
		return "--role=tiebreaker";
	if (fs->follow_writer)
		return "--mode=all";
	return fs->cluster_locks ? "--mode=single --locks=cluster" : "--mode=single";
}

static json_t *record_of(const struct fsd *fs, const struct fsd_options *options)
{
	const char *revoked = getenv("DQLITEFS_REVOKED");
	char directory[PATH_MAX];

	if (!options->config || !getcwd(directory, sizeof(directory)))
		snprintf(directory, sizeof(directory), "/");
	return json_pack("{s:O, s:b, s:o, s:o, s:s, s:b, s:s, s:o}", "options", options->lasting,
			 "listen", (int)options->is_address_typed, "directory",
			 fsd_bytes_json(directory), "revoked",
			 fsd_bytes_json(revoked ? revoked : ""), "mode", mode_of(fs), "service",
			 getenv("NOTIFY_SOCKET") != NULL, "by", fsd_starter_name(options->starter),
			 "mountpoint", fsd_bytes_json(fs->mountpoint));
}

static int store(int state_fd, const json_t *record)
{
	AUTO_FREE char *text = json_dumps(record, JSON_INDENT(1));

	return text ? rlog_replace_file(state_fd, RECORD ".new", RECORD, text, strlen(text))
		    : -ENOMEM;
}

void fsd_last_mount_save(const struct fsd *fs, const struct fsd_options *options)
{
	const int state_fd = fs->daemon->state_fd;
	json_t *before = load(state_fd), *now = record_of(fs, options);
	const int rv = json_equal(before, now) ? 0 : store(state_fd, now);

	json_decref(before);
	json_decref(now);
	if (!rv)
		return;
	/* If the outdated record stays, the warning and its remedy are the same. */
	(void)rlog_remove_file(state_fd, RECORD);
	fsd_notice(options, 'W',
		   "cannot record the options in the data directory (%s): give them again at the "
		   "next mount",
		   strerror(-rv));
}
