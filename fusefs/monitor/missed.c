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
#include "durable.h"
#include "guarded.h"
#include "node/json.h"
#include "node/log.h"
#include "node/process.h"
#include "node/values.h"
#include "scope.h"
#include "whole.h"

#define LISTED_MAX 16
#define DRAFT FSD_MISSED_DIRECTORY "/draft"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static json_t *unstored GUARDED_BY(lock); /* the last record that the disk did not take */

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

static int store(int state_fd, const char *stem, const json_t *record)
{
	const int fd = rlog_draft_open(state_fd, DRAFT);
	char path[80];

	if (fd < 0)
		return fd;
	snprintf(path, sizeof(path), "%s.json", stem);
	return rlog_draft_finish(state_fd, DRAFT, path, fd, json_dumpfd(record, fd, 0) ? -EIO : 0);
}

void fsd_missed_keep(int state_fd, const char *data_path, const struct wrep_missed_commit *commit)
{
	static unsigned count;
	const pid_t pid = commit->tid ? fsd_process_of(commit->tid) : 0;
	const time_t now = time(NULL);
	char program[32], stem[64], wal[80], path[PATH_MAX + 96];
	json_t *record;
	int rv;

	fsd_process_name(pid, program, sizeof(program));
	snprintf(stem, sizeof(stem), FSD_MISSED_DIRECTORY "/%lld-%u", (long long)now, ++count);
	snprintf(wal, sizeof(wal), "%s-wal", stem);
	snprintf(path, sizeof(path), "%s/.dqlitefs/%s", data_path, wal);
	if (mkdirat(state_fd, FSD_MISSED_DIRECTORY, 0700) == 0)
		rlog_sync_parent(state_fd, FSD_MISSED_DIRECTORY);
	rv = copy_wal(state_fd, wal, commit);
	fsd_log('E',
		"a commit has returned success, but is not replicated, and is lost; the "
		"database's handles are revoked database=%s pid=%d program=%s %s=%s",
		commit->name, pid, program, rv ? "error" : "wal", rv ? strerror(-rv) : path);
	record = json_pack("{s:o, s:i, s:o, s:I, s:o}", "name", fsd_bytes_json(commit->name), "pid",
			   pid, "program", fsd_bytes_json(program), "at", (json_int_t)now, "wal",
			   rv ? json_null() : fsd_bytes_json(path));
	if (store(state_fd, stem, record) != 0) {
		LOCK_SCOPE(lock);

		json_decref(unstored);
		unstored = json_incref(record);
	}
	json_decref(record);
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

json_t *fsd_missed_json(int state_fd)
{
	const int fd = openat(state_fd, FSD_MISSED_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	json_t *records = json_array();
	const struct dirent *entry;

	while (dir && json_array_size(records) + 1 < LISTED_MAX && (entry = readdir(dir)))
		if (fnmatch("*.json", entry->d_name, 0) == 0)
			json_array_append_new(records, load(fd, entry->d_name));
	if (dir)
		closedir(dir);
	else if (fd >= 0)
		close(fd);
	LOCK_SCOPE(lock);
	if (unstored)
		json_array_append_new(records, json_deep_copy(unstored));
	return records;
}
