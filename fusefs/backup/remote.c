#include "backup/remote.h"

#include <assert.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include "client/cli.h"
#include "durable.h"
#include "node/log.h"
#include "raftlog.h"
#include "scope.h"
#include "whole.h"

#define FAILURE_SIZE 32

/* ---- commands ----------------------------------------------------------------------------------- */

/* Like fork(), but returns -errno. The child blocks no signal, and gets SIGTERM if the calling thread ends. */
static pid_t fork_child(void)
{
	const pid_t parent = getpid(), child = fork();
	sigset_t none;

	if (child)
		return child < 0 ? -errno : child;
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	prctl(PR_SET_PDEATHSIG, SIGTERM);
	if (getppid() != parent)
		_exit(127);
	return 0;
}

/* Starts `sh -c command` with the parameters $1 and $2; a NULL ends them. They are never parsed as shell code. The standard
 * output goes to `output_fd`. Returns the pid, or -errno. */
static pid_t shell_start(const char *command, const char *first, const char *second, int output_fd)
{
	const pid_t child = fork_child();

	if (child)
		return child;
	if (output_fd == STDOUT_FILENO || dup2(output_fd, STDOUT_FILENO) >= 0)
		execl("/bin/sh", "sh", "-c", command, "sh", first, second, (char *)NULL);
	_exit(127);
}

/* Takes a status of waitpid(2). Returns false for exit code 0; otherwise `why` says "exit code N" or "signal N". */
static bool shell_has_failed(int status, char why[FAILURE_SIZE])
{
	if (WIFEXITED(status))
		snprintf(why, FAILURE_SIZE, "exit code %d", WEXITSTATUS(status));
	else
		snprintf(why, FAILURE_SIZE, "signal %d", WTERMSIG(status));
	return !WIFEXITED(status) || WEXITSTATUS(status);
}

/* ---- expiry ------------------------------------------------------------------------------------- */

/* Only the listing decides, so the base that stays is really there. Returns NULL, or why it has stopped. */
static const char *delete_expired(const struct fsd_courier *c, char why[FAILURE_SIZE])
{
	struct fsd_remote remote = {.list = c->list};
	AUTO_FREE struct fsd_archived *all = NULL;
	char name[FSD_ARCHIVED_NAME_SIZE], previous[FSD_ARCHIVED_NAME_SIZE] = "";
	size_t count = 0;
	const int rv = fsd_remote_list(&remote, &all, &count);

	free(remote.listing);
	if (rv)
		return "the --list command failed";
	fsd_archive_sort(all, count);
	count = fsd_archive_expired(all, count, c->new_base.cluster,
				    fsd_time_now_ms() - (int64_t)c->keep_ms);
	for (size_t i = 0; i < count; i++) {
		int status;
		pid_t child;

		if (!strcmp(fsd_archived_name(&all[i], name), previous)) /* it was listed twice */
			continue;
		memcpy(previous, name, sizeof(name));
		child = shell_start(c->delete, name, NULL, STDOUT_FILENO);
		if (child < 0 || waitpid(child, &status, 0) != child)
			return strerror(child < 0 ? -child : errno);
		if (shell_has_failed(status, why))
			return why;
	}
	return NULL;
}

/* Runs when no file waits, so every uploaded base has the entries that complete it. Thousands of files may expire at once, and
 * the uploads must not wait for that. */
static void expire(struct fsd_courier *c)
{
	char why[FAILURE_SIZE];
	const char *failure;
	pid_t child;

	if (c->expirer && waitpid(c->expirer, NULL, WNOHANG))
		c->expirer = 0;
	if (c->expirer || !c->delete || !c->new_base.is_base)
		return;
	assert(c->list && c->keep_ms);
	child = fork_child();
	if (child > 0) {
		c->expirer = child;
		c->new_base = (struct fsd_archived){0};
	}
	if (child)
		return;
	closefrom(STDERR_FILENO + 1); /* the archive's lock, and the feed that holds the Raft log */
	failure = delete_expired(c, why);
	if (failure)
		fsd_log('W',
			"cannot delete the expired uploads; trying again after the next base "
			"backup error=\"%s\"",
			failure);
	_exit(0);
}

/* ---- uploads ------------------------------------------------------------------------------------ */

#define RETRY_MS 1000 /* after the first failure; then twice as long each time, up to */
#define RETRY_MAX_MS 60000
#define LOOK_MS 1000
#define EMPTY "empty" FSD_ARCHIVE_PART

/* Empties an uploaded file. Only the newest base and the newest part of the log keep their names. */
static int note_sent(const struct fsd_courier *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE], sent[FSD_ARCHIVED_NAME_SIZE + 8];
	AUTO_FREE struct fsd_archived *all = NULL;
	size_t count;
	int fd, rv;

	assert(!c->carries.is_sent && !c->carries_idle_mark);
	fsd_archived_name(&c->carries, name);
	snprintf(sent, sizeof(sent), "%s" FSD_ARCHIVE_SENT, name);
	if (renameat(c->dir_fd, name, c->dir_fd, sent))
		return -errno;
	/* Replaced, not truncated: a restore may have the file open, and the command may have made a hard link to it. */
	fd = rlog_draft_open(c->dir_fd, EMPTY);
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
	return fsync(c->dir_fd) ? -errno : 0;
}

static void upload_failed(struct fsd_courier *c, const char *why)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	uint64_t ms = RETRY_MS << (c->failures < 6 ? c->failures : 6);

	if (c->carries_idle_mark) {
		if (!c->idle_mark_fails)
			fsd_log('W', "the upload command failed for the idle mark error=\"%s\"",
				why);
		c->idle_mark_fails = true;
		return;
	}
	snprintf(c->problem, sizeof(c->problem), "the upload command fails: %s", why);
	if (!c->failures++)
		fsd_log('W',
			"the upload command failed for a file; trying again file=%s "
			"error=\"%s\"",
			fsd_archived_name(&c->carries, name), why);
	c->not_before_ms = rlog_clock_ms() + (ms < RETRY_MAX_MS ? ms : RETRY_MAX_MS);
}

static void end_upload(struct fsd_courier *c)
{
	char why[FAILURE_SIZE], name[FSD_ARCHIVED_NAME_SIZE];
	int status, rv;

	if (!c->child || waitpid(c->child, &status, WNOHANG) != c->child)
		return;
	c->child = 0;
	if (shell_has_failed(status, why)) {
		upload_failed(c, why);
		return;
	}
	if (c->carries_idle_mark) {
		c->idle_mark_fails = false;
		return;
	}
	rv = note_sent(c);
	if (rv) {
		upload_failed(c, strerror(-rv));
		return;
	}
	if (c->failures)
		fsd_log('I', "the upload command works again");
	if (c->carries.is_base) {
		c->new_base = c->carries;
		fsd_log('I', "the upload command accepted a base backup file=%s",
			fsd_archived_name(&c->carries, name));
	}
	c->failures = 0;
	c->not_before_ms = 0;
}

static bool find_unsent(struct fsd_courier *c)
{
	AUTO_FREE struct fsd_archived *all = NULL;
	size_t count, i = 0;

	if (fsd_archive_list(c->dir_fd, &all, &count))
		return false;
	while (i < count && all[i].is_sent)
		i++;
	if (i < count)
		c->carries = all[i];
	return i < count;
}

static void start_upload(struct fsd_courier *c, const char *name, bool is_idle_mark)
{
	char path[PATH_MAX + FSD_ARCHIVED_NAME_SIZE];
	pid_t child;

	assert(!c->child); /* one upload at a time keeps the order */
	snprintf(path, sizeof(path), "%s/%s", c->dir, name);
	c->carries_idle_mark = is_idle_mark;
	c->not_before_ms = 0;
	child = shell_start(c->command, path, NULL, STDOUT_FILENO);
	c->child = child < 0 ? 0 : child;
	if (child < 0)
		upload_failed(c, strerror(-child));
}

void fsd_courier_turn(struct fsd_courier *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	if (!c->command)
		return;
	end_upload(c);
	if (c->child || rlog_clock_ms() < c->not_before_ms)
		return;
	if (find_unsent(c)) {
		start_upload(c, fsd_archived_name(&c->carries, name), false);
		return;
	}
	expire(c);
	if (c->has_idle_mark && rlog_clock_ms() >= c->idle_not_before_ms) {
		c->has_idle_mark = false;
		c->idle_not_before_ms = rlog_clock_ms() + c->idle_every_ms;
		start_upload(c, fsd_idle_mark_name(c->idle_cluster, name), true);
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
	AUTO_FREE struct fsd_archived *all = NULL;
	size_t count, unsent = 0;

	*oldest = c->command ? 0 : UINT64_MAX;
	if (!c->command || fsd_archive_list(c->dir_fd, &all, &count))
		return 0;
	*oldest = UINT64_MAX;
	for (size_t i = 0; i < count; i++)
		if (!all[i].is_sent && !unsent++)
			*oldest = all[i].last;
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

/* ---- downloads ---------------------------------------------------------------------------------- */

#define SEPARATORS " \t\r\n/\"',<>"
#define LISTING_MAX (1u << 30) /* bytes; ten years of files at the default interval */
#define AT_ONCE 8 /* downloads: the files are small, so the time goes into round trips */
#define ATTEMPTS 3
#define LOOK_US 2000

int fsd_remote_open(struct fsd_remote *r, const char *list, const char *fetch)
{
	int rv;

	*r = (struct fsd_remote){.list = list, .fetch = fetch};
	rv = fsd_staging_begin_temporary(&r->downloads);
	if (rv || realpath(r->downloads.path, r->path))
		return rv;
	rv = -errno;
	fsd_complain("cannot use %s for downloads: %s: set TMPDIR", fsd_temporary_directory(),
		     strerror(-rv));
	fsd_remote_close(r);
	return rv;
}

void fsd_remote_close(struct fsd_remote *r)
{
	fsd_staging_end(&r->downloads, false);
	free(r->listing);
	r->listing = NULL;
}

/* Reads to the end. A NUL, as `find -print0` writes it, becomes a newline. */
static int read_listing(struct fsd_remote *r, int fd)
{
	const ssize_t len = rlog_stream_read_all(fd, LISTING_MAX, &r->listing);

	for (ssize_t i = 0; i < len; i++)
		if (!r->listing[i])
			r->listing[i] = '\n';
	return len < 0 ? (int)len : 0;
}

/* A listing that breaks off could hide the newest files, so only exit code 0 counts. */
static int run_list(struct fsd_remote *r)
{
	char why[FAILURE_SIZE];
	int ends[2], status = 0, rv = pipe2(ends, O_CLOEXEC) ? -errno : 0;

	if (!rv) {
		const pid_t child = shell_start(r->list, NULL, NULL, ends[1]);

		close(ends[1]);
		rv = child < 0 ? child : read_listing(r, ends[0]);
		close(ends[0]);
		if (child > 0 && waitpid(child, &status, 0) != child && !rv)
			rv = -errno;
	}
	if (rv) {
		fsd_complain("cannot read the output of the --list command: %s", strerror(-rv));
		return rv;
	}
	if (!shell_has_failed(status, why))
		return 0;
	fsd_complain("the --list command failed with %s: it must print the archive's file names, "
		     "and exit with 0",
		     why);
	return -EIO;
}

int fsd_remote_list(struct fsd_remote *r, struct fsd_archived **all, size_t *count)
{
	int rv;

	free(r->listing);
	r->listing = NULL;
	rv = run_list(r);
	for (const char *at = rv ? "" : r->listing; *at; at += strspn(at, SEPARATORS)) {
		const size_t len = strcspn(at, SEPARATORS);
		char name[FSD_ARCHIVED_NAME_SIZE] = "";
		struct fsd_archived file;

		if (len < sizeof(name))
			memcpy(name, at, len);
		at += len;
		if (fsd_archived_parse(name, &file) && !file.is_sent &&
		    fsd_archive_append(all, count, &file)) {
			fsd_complain("out of memory");
			return -ENOMEM;
		}
	}
	return rv;
}

struct download {
	char name[FSD_ARCHIVED_NAME_SIZE]; /* empty: it is done */
	pid_t child;			   /* 0 between attempts */
	unsigned failures;
	uint64_t not_before_ms;
};

static bool is_downloaded(const struct fsd_remote *r, const char *name)
{
	struct stat st;

	return !fstatat(r->downloads.fd, name, &st, 0) && S_ISREG(st.st_mode);
}

static int download_failed(const struct fsd_remote *r, struct download *d, const char *why)
{
	unlinkat(r->downloads.fd, d->name, 0);
	d->not_before_ms = rlog_clock_ms() + RETRY_MS;
	if (++d->failures < ATTEMPTS)
		return 0;
	fsd_complain("the --fetch command failed %d times for %s, with %s: it must copy the file "
		     "named $1 to the path $2, and exit with 0",
		     ATTEMPTS, d->name, why);
	return -EIO;
}

/* Starts an attempt, or takes its result. Does not wait. */
static int advance(const struct fsd_remote *r, struct download *d)
{
	char path[PATH_MAX + FSD_ARCHIVED_NAME_SIZE], why[FAILURE_SIZE];
	int status = 0;
	pid_t pid;

	if (!d->child) {
		if (rlog_clock_ms() < d->not_before_ms)
			return 0;
		snprintf(path, sizeof(path), "%s/%s", r->path, d->name);
		pid = shell_start(r->fetch, d->name, path, STDERR_FILENO);
		d->child = pid < 0 ? 0 : pid;
		return pid < 0 ? download_failed(r, d, strerror(-pid)) : 0;
	}
	pid = waitpid(d->child, &status, WNOHANG);
	if (!pid)
		return 0;
	d->child = 0;
	if (pid < 0)
		return download_failed(r, d, strerror(errno));
	if (shell_has_failed(status, why))
		return download_failed(r, d, why);
	if (!is_downloaded(r, d->name))
		return download_failed(r, d, "no file at $2");
	*d = (struct download){0};
	return 0;
}

int fsd_remote_fetch(struct fsd_remote *r, const struct fsd_archived *files, size_t count,
		     struct fsd_progress *progress)
{
	struct download slots[AT_ONCE] = {0};
	size_t next = 0, active = 1;
	int rv = 0;

	while (!rv && (active || next < count)) {
		active = 0;
		for (struct download *d = slots; d < slots + AT_ONCE && !rv; d++) {
			while (!d->name[0] && next < count)
				if (is_downloaded(r, fsd_archived_name(&files[next++], d->name)))
					d->name[0] = '\0';
			rv = d->name[0] ? advance(r, d) : 0;
			active += d->name[0] != '\0';
		}
		if (!rv)
			fsd_progress_show(progress, next - active);
		if (active)
			usleep(LOOK_US);
	}
	/* After a failure: a signal would reach only the shells, whose children would go on writing. */
	for (const struct download *d = slots; d < slots + AT_ONCE; d++)
		if (d->child)
			waitpid(d->child, NULL, 0);
	return rv;
}

int fsd_remote_fetch_idle_mark(struct fsd_remote *r, uint32_t cluster)
{
	struct download d = {0};
	int rv = 0;

	if (!r->listing || !strstr(r->listing, fsd_idle_mark_name(cluster, d.name)))
		return 0;
	while (!rv && d.name[0]) {
		rv = advance(r, &d);
		usleep(LOOK_US);
	}
	return rv;
}
