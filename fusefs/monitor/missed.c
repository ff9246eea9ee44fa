/* See missed.h. */
#include "monitor/missed.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/log.h"
#include "base/process.h"
#include "base/values.h"
#include "durable.h"
#include "guarded.h"
#include "scope.h"
#include "whole.h"

#define LISTED_MAX 16
#define DRAFT FSD_MISSED_DIRECTORY "/draft"
#define RECORD_DRAFT FSD_MISSED_DIRECTORY "/record-draft"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static json_t *unstored
	GUARDED_BY(lock); /* the records that the disk has not taken, by file name */

/* Copies the -wal to `path`, without the byte by which the capture has kept its commit frame invalid. 0 or -errno. */
static int copy_wal(int state_fd, const char *path, const struct wrep_missed_commit *commit)
{
	const int fd = rlog_draft_open(state_fd, DRAFT);
	ssize_t sent;
	off_t off = 0;
	uint8_t byte;
	int rv;

	if (fd < 0)
		return fd;
	do
		sent = sendfile(fd, commit->wal_fd, &off, INT32_MAX);
	while (sent > 0);
	rv = sent < 0 ? -errno : 0;
	if (!rv && commit->spoiled_off &&
	    !rlog_read_exact(commit->wal_fd, &byte, 1, commit->spoiled_off) &&
	    byte == commit->spoiled_byte)
		rv = rlog_write_all(fd, &(uint8_t){(uint8_t)(byte - 1)}, 1, commit->spoiled_off);
	return rlog_draft_finish(state_fd, DRAFT, path, fd, rv);
}

static int make_directory(int state_fd)
{
	if (mkdirat(state_fd, FSD_MISSED_DIRECTORY, 0700) && errno != EEXIST)
		return -errno;
	return rlog_sync_parent(state_fd, FSD_MISSED_DIRECTORY);
}

void fsd_missed_keep(int state_fd, const char *data_path, const struct wrep_missed_commit *commit)
{
	static unsigned count;
	const pid_t pid = commit->tid ? fsd_process_of(commit->tid) : 0;
	const time_t now = time(NULL);
	char program[32], name[48], wal[80], path[PATH_MAX + 96];
	json_t *record;
	int rv;

	fsd_process_name(pid, program, sizeof(program));
	snprintf(name, sizeof(name), "%lld-%u.json", (long long)now, ++count);
	snprintf(wal, sizeof(wal), FSD_MISSED_DIRECTORY "/%lld-%u-wal", (long long)now, count);
	snprintf(path, sizeof(path), "%s/.dqlitefs/%s", data_path, wal);
	rv = make_directory(state_fd);
	if (!rv)
		rv = copy_wal(state_fd, wal, commit);
	fsd_log('E',
		"a commit has returned success, but is not replicated, and is lost; the "
		"database's handles are revoked database=%s pid=%d program=%s %s=%s",
		commit->name, pid, program, rv ? "error" : "wal", rv ? strerror(-rv) : path);
	record = json_pack("{s:o, s:o, s:i, s:o, s:I, s:o}", "id", fsd_hex_json(16, commit->id),
			   "name", fsd_bytes_json(commit->name), "pid", pid, "program",
			   fsd_bytes_json(program), "at", (json_int_t)now, "wal",
			   rv ? json_null() : fsd_bytes_json(path));
	LOCK_SCOPE(lock);
	unstored = unstored ? unstored : json_object();
	json_object_set_new(unstored, name, record);
}

static json_t *copy_unstored(void)
{
	LOCK_SCOPE(lock);

	return unstored ? json_deep_copy(unstored) : json_object();
}

void fsd_missed_store(int state_fd)
{
	json_auto_t *records = copy_unstored();
	const char *name;
	json_t *record;

	json_object_foreach(records, name, record)
	{
		AUTO_FREE char *text = json_dumps(record, 0);
		char path[80];

		snprintf(path, sizeof(path), FSD_MISSED_DIRECTORY "/%s", name);
		if (!text || make_directory(state_fd) ||
		    rlog_replace_file(state_fd, RECORD_DRAFT, path, text, strlen(text)))
			return;
		LOCK_SCOPE(lock);
		json_object_del(unstored, name);
	}
}

/* A record that cannot be read still counts. */
static json_t *load(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	json_t *record = fd < 0 ? NULL : json_loadfd(fd, 0, NULL);

	if (json_is_object(record))
		return record;
	json_decref(record);
	return json_object();
}

/* Appends records until `list` has `max`. Returns whether the folder could be read. */
static bool list_records(int state_fd, json_t *list, size_t max)
{
	json_auto_t *waiting =
		copy_unstored(); /* first, since a record moves from there to the folder */
	const int fd = openat(state_fd, FSD_MISSED_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	const bool is_readable = dir || errno == ENOENT;
	const struct dirent *entry;
	const char *name;
	json_t *record;

	json_object_foreach(waiting, name, record) if (json_array_size(list) < max)
		json_array_append(list, record);
	while (dir && json_array_size(list) < max && (entry = readdir(dir)))
		if (fnmatch("*.json", entry->d_name, 0) == 0 &&
		    !json_object_get(waiting, entry->d_name))
			json_array_append_new(list, load(fd, entry->d_name));
	if (dir)
		closedir(dir);
	else if (fd >= 0)
		close(fd);
	return is_readable;
}

bool fsd_missed_load(int state_fd, json_t *records)
{
	return list_records(state_fd, records, SIZE_MAX);
}

json_t *fsd_missed_json(int state_fd)
{
	json_t *records = json_array();

	list_records(state_fd, records, LISTED_MAX);
	return records;
}
