#include "cli/courier.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include "cli/shell.h"
#include "node/log.h"
#include "raftlog.h"

#define RETRY_MS 1000 /* after the first failure; then twice as long each time, up to */
#define RETRY_MAX_MS 60000
#define LOOK_MS 1000
#define EMPTY "empty" FSD_ARCHIVE_PART

/* ---- what is taken ------------------------------------------------------------------------------- */

/* It is empty from now on. Of each kind the newest stays, which tells how far the archive is. */
static int note_sent(const struct fsd_courier *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE], sent[FSD_ARCHIVED_NAME_SIZE + 8];
	struct fsd_archived *all;
	size_t count;
	int fd, rv;

	fsd_archived_name(&c->carries, name);
	snprintf(sent, sizeof(sent), "%s" FSD_ARCHIVE_SENT, name);
	if (renameat(c->dir_fd, name, c->dir_fd, sent))
		return -errno;
	/* Replaced, not truncated: a restore may have the file open, and the command may have made a hard link to it. */
	fd = openat(c->dir_fd, EMPTY, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd >= 0 && !close(fd))
		renameat(c->dir_fd, EMPTY, c->dir_fd, sent);
	rv = fsd_archive_list(c->dir_fd, &all, &count);
	if (rv)
		return rv;
	for (size_t i = 0; i < count; i++) {
		if (!all[i].is_sent || all[i].is_base != c->carries.is_base ||
		    all[i].cluster != c->carries.cluster || all[i].last >= c->carries.last)
			continue;
		snprintf(sent, sizeof(sent), "%s" FSD_ARCHIVE_SENT,
			 fsd_archived_name(&all[i], name));
		unlinkat(c->dir_fd, sent, 0);
	}
	free(all);
	return fsync(c->dir_fd) ? -errno : 0;
}

static void fail(struct fsd_courier *c, const char *why)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	uint64_t ms = RETRY_MS << (c->failures < 6 ? c->failures : 6);

	if (c->carries_idle_mark) {
		if (!c->idle_mark_fails)
			fsd_log('W', "the upload command failed for the idle mark error=\"%s\"", why);
		c->idle_mark_fails = true;
		return;
	}
	snprintf(c->problem, sizeof(c->problem), "the upload command fails: %s", why);
	if (!c->failures++)
		fsd_log('W', "the upload command failed for a file; trying again file=%s "
			     "error=\"%s\"",
			fsd_archived_name(&c->carries, name), why);
	c->not_before_ms = rlog_clock_ms() + (ms < RETRY_MAX_MS ? ms : RETRY_MAX_MS);
}

static void end(struct fsd_courier *c)
{
	char why[FSD_SHELL_FAILURE_SIZE], name[FSD_ARCHIVED_NAME_SIZE];
	int status, rv;

	if (!c->child || waitpid(c->child, &status, WNOHANG) != c->child)
		return;
	c->child = 0;
	if (fsd_shell_has_failed(status, why)) {
		fail(c, why);
		return;
	}
	if (c->carries_idle_mark) {
		c->idle_mark_fails = false;
		return;
	}
	rv = note_sent(c);
	if (rv) {
		fail(c, strerror(-rv));
		return;
	}
	if (c->failures)
		fsd_log('I', "the upload command works again");
	if (c->carries.is_base)
		fsd_log('I', "the upload command accepted a base backup file=%s",
			fsd_archived_name(&c->carries, name));
	c->failures = 0;
	c->not_before_ms = 0;
}

/* ---- what is to be taken ------------------------------------------------------------------------- */

static bool find(struct fsd_courier *c)
{
	struct fsd_archived *all;
	size_t count, i = 0;
	bool found;

	if (fsd_archive_list(c->dir_fd, &all, &count))
		return false;
	while (i < count && all[i].is_sent)
		i++;
	found = i < count;
	if (found)
		c->carries = all[i];
	free(all);
	return found;
}

static void start(struct fsd_courier *c, const char *name, bool is_idle_mark)
{
	char path[PATH_MAX + FSD_ARCHIVED_NAME_SIZE];
	pid_t child;

	snprintf(path, sizeof(path), "%s/%s", c->dir, name);
	c->carries_idle_mark = is_idle_mark;
	c->not_before_ms = 0;
	child = fsd_shell_start(c->command, path, NULL, STDOUT_FILENO);
	c->child = child < 0 ? 0 : child;
	if (child < 0)
		fail(c, strerror(-child));
}

void fsd_courier_turn(struct fsd_courier *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	if (!c->command)
		return;
	end(c);
	if (c->child || rlog_clock_ms() < c->not_before_ms)
		return;
	if (find(c)) {
		start(c, fsd_archived_name(&c->carries, name), false);
	} else if (c->has_idle_mark && rlog_clock_ms() >= c->idle_not_before_ms) {
		c->has_idle_mark = false;
		c->idle_not_before_ms = rlog_clock_ms() + c->idle_every_ms;
		start(c, fsd_idle_mark_name(c->idle_cluster, name), true);
	} else {
		c->not_before_ms = rlog_clock_ms() + LOOK_MS;
	}
}

void fsd_courier_hurry(struct fsd_courier *c)
{
	c->not_before_ms = c->idle_not_before_ms = 0;
}

bool fsd_courier_carries_idle_mark(const struct fsd_courier *c)
{
	return c->child && c->carries_idle_mark;
}

void fsd_courier_offer_idle_mark(struct fsd_courier *c, uint32_t cluster)
{
	c->has_idle_mark = true;
	c->idle_cluster = cluster;
}

size_t fsd_courier_backlog(const struct fsd_courier *c, uint64_t *oldest)
{
	struct fsd_archived *all;
	size_t count, unsent = 0;

	*oldest = c->command ? 0 : UINT64_MAX;
	if (!c->command || fsd_archive_list(c->dir_fd, &all, &count))
		return 0;
	*oldest = UINT64_MAX;
	for (size_t i = 0; i < count; i++)
		if (!all[i].is_sent && !unsent++)
			*oldest = all[i].last;
	free(all);
	return unsent;
}

const char *fsd_courier_problem(const struct fsd_courier *c)
{
	return c->failures ? c->problem : NULL;
}

bool fsd_courier_rests(const struct fsd_courier *c)
{
	return !c->command || (!c->child && c->not_before_ms);
}
