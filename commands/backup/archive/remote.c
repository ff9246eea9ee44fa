#include "backup/archive/remote.h"

#include <assert.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "backup/tree/room.h"
#include "base/log.h"
#include "client/cli.h"
#include "durable.h"
#include "scope.h"
#include "whole.h"

/* ---- commands ----------------------------------------------------------------------------------- */

#define DELETE_TIMEOUT_MS 3600000

/* Describes `sh -c command` with the parameters $1 and $2, which are never parsed as shell code; a NULL ends them. It shares our
 * terminal and streams. A transfer or a listing has no time limit, because it grows with the archive. */
#define SHELL(command, first, second)                                                       \
	((struct fsd_child){.argv = (const char *const[]){"sh", "-c", command, "sh", first, \
							  second, NULL},                    \
			    .program = "/bin/sh",                                           \
			    .output_fd = STDOUT_FILENO,                                     \
			    .errors_fd = STDERR_FILENO,                                     \
			    .timeout_ms = FSD_CHILD_NO_TIMEOUT,                             \
			    .death_signal = SIGTERM,                                        \
			    .keeps_input = true})

/* Says why the command has failed, such as "exit code 3". Returns `why`. */
static const char *failure_of(const struct fsd_child *child, char why[FSD_FAILURE_SIZE])
{
	if (child->signal)
		snprintf(why, FSD_FAILURE_SIZE, "signal %d", child->signal);
	else if (child->code < 0)
		snprintf(why, FSD_FAILURE_SIZE, "a shell that %.50s", child->failure);
	else
		snprintf(why, FSD_FAILURE_SIZE, "exit code %d", child->code);
	return why;
}

int fsd_remote_delete(const char *command, const char *name, char why[FSD_FAILURE_SIZE])
{
	struct fsd_child child = SHELL(command, name, NULL);

	child.timeout_ms = DELETE_TIMEOUT_MS;
	if (!fsd_child_run(&child))
		return 0;
	failure_of(&child, why);
	return -EIO;
}

/* ---- uploads ------------------------------------------------------------------------------------ */

#define RETRY_MS 1000 /* after the first failure; then twice as long each time, up to */
#define RETRY_MAX_MS 60000
#define LOOK_MS 1000
#define NOT_READ_BACK 125 /* the exit code of a child that did not run the command */
#define EMPTY "empty" FSD_ARCHIVE_PART

/* Empties an uploaded file. Only the newest base and the newest part of the log keep their names. */
static int note_sent(const struct fsd_uploader *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE], sent[FSD_ARCHIVED_NAME_SIZE + 8];
	AUTO_FREE struct fsd_archived *all = NULL;
	size_t count;
	int fd, rv;

	assert(!c->file.is_sent && !c->sends_stamp);
	fsd_archived_name(&c->file, name);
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
		if (!all[i].is_sent || all[i].is_base != c->file.is_base ||
		    all[i].cluster != c->file.cluster || all[i].last >= c->file.last)
			continue;
		snprintf(sent, sizeof(sent), "%s" FSD_ARCHIVE_SENT,
			 fsd_archived_name(&all[i], name));
		unlinkat(c->dir_fd, sent, 0);
	}
	return fsync(c->dir_fd) ? -errno : 0;
}

static void upload_failed(struct fsd_uploader *c, const char *why)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	uint64_t ms = RETRY_MS << (c->failures < 6 ? c->failures : 6);

	if (c->sends_stamp) {
		if (!c->stamp_fails)
			fsd_log('W', "the upload command failed for a mark file=%s error=\"%s\"",
				fsd_stamp_name(&c->stamp, name), why);
		c->stamp_fails = true;
		c->stamp_not_before_ms = rlog_clock_ms() + c->idle_every_ms;
		c->has_idle_mark |= c->stamp.kind == FSD_STAMP_IDLE;
		c->idle_not_before_ms = c->stamp_not_before_ms;
		return;
	}
	snprintf(c->problem, sizeof(c->problem), "the upload command fails: %s", why);
	if (!c->failures++)
		fsd_log('W',
			"the upload command failed for a file; trying again file=%s "
			"error=\"%s\"",
			fsd_archived_name(&c->file, name), why);
	c->not_before_ms = rlog_clock_ms() + (ms < RETRY_MAX_MS ? ms : RETRY_MAX_MS);
}

static void note_stamp_sent(struct fsd_uploader *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE], sent[FSD_ARCHIVED_NAME_SIZE + 8];

	snprintf(sent, sizeof(sent), "%s" FSD_ARCHIVE_SENT, fsd_stamp_name(&c->stamp, name));
	if (c->stamp.kind != FSD_STAMP_IDLE && renameat(c->dir_fd, name, c->dir_fd, sent))
		upload_failed(c, strerror(errno));
	else
		c->stamp_fails = false;
}

static void end_upload(struct fsd_uploader *c)
{
	char why[FSD_FAILURE_SIZE], name[FSD_ARCHIVED_NAME_SIZE];
	int rv = c->child.pid ? fsd_child_poll(&c->child) : -EINPROGRESS;

	if (rv == -EINPROGRESS)
		return;
	if (rv) {
		if (c->child.code < 0 || c->child.code == NOT_READ_BACK)
			c->version = (struct fsd_file_version){0};
		/* A file that is gone, or was damaged, is no failure of the command. The upkeep reports the loss. */
		if (c->sends_stamp ||
		    !faccessat(c->dir_fd, fsd_archived_name(&c->file, name), F_OK, 0) ||
		    errno != ENOENT)
			upload_failed(c, failure_of(&c->child, why));
		return;
	}
	c->has_uploaded = true;
	if (c->sends_stamp) {
		note_stamp_sent(c);
		return;
	}
	fsd_stall_note_success(&c->stall);
	rv = note_sent(c);
	if (rv) {
		upload_failed(c, strerror(-rv));
		return;
	}
	if (c->failures)
		fsd_log('I', "the upload command works again");
	if (c->file.is_base)
		fsd_log('I', "the upload command accepted a base backup file=%s",
			fsd_archived_name(&c->file, name));
	if (c->failures)
		c->stamp_not_before_ms = 0;
	c->failures = 0;
	c->not_before_ms = 0;
}

/* In the upload's child: verifies the file. Returns 0, or an exit code if it must not be uploaded. */
static int read_back(void *uploader)
{
	struct fsd_uploader *c = uploader;

	return fsd_read_back(c->dir_fd, &c->file, &c->version) ? NOT_READ_BACK : 0;
}

static void start_upload(struct fsd_uploader *c, const char *name, bool is_stamp, bool reads_back)
{
	char path[PATH_MAX + FSD_ARCHIVED_NAME_SIZE], why[FSD_FAILURE_SIZE];

	assert(!c->child.pid); /* one upload at a time keeps the order */
	snprintf(path, sizeof(path), "%s/%s", c->dir, name);
	c->sends_stamp = is_stamp;
	c->not_before_ms = 0;
	c->child = SHELL(c->command, path, NULL);
	c->child.prepare = reads_back ? read_back : NULL;
	c->child.arg = c;
	if (fsd_child_start(&c->child))
		upload_failed(c, failure_of(&c->child, why));
}

static void start_stamp(struct fsd_uploader *c, const struct fsd_stamp *stamp)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	c->stamp = *stamp;
	start_upload(c, fsd_stamp_name(stamp, name), true, false);
}

/* Writes a gap stamp if `file` does not continue the uploaded log. Its upload removes the name of the previous part, which
 * would hide that a part between them is missing. */
static int note_gap(const struct fsd_uploader *c, const struct fsd_catalog *spool,
		    const struct fsd_archived *file)
{
	const uint64_t position = fsd_catalog_upload_position(spool, file->cluster);

	if (!c->notes_gaps || file->is_base || !position || file->first <= position + 1)
		return 0;
	return fsd_stamp_write(c->dir_fd, &(struct fsd_stamp){.cluster = file->cluster,
							      .kind = FSD_STAMP_GAP,
							      .mark.index = file->first - 1});
}

/* Begins the upload of a file. While the store is away, an unchanged file is not read back again for each attempt. */
static void start_file(struct fsd_uploader *c, const struct fsd_catalog *spool,
		       const struct fsd_archived *file)
{
	const int rv = note_gap(c, spool, file);
	bool is_read = !fsd_archived_compare(file, &c->file);
	char name[FSD_ARCHIVED_NAME_SIZE];
	struct stat st = {0};

	is_read &= !fstatat(c->dir_fd, fsd_archived_name(file, name), &st, 0) &&
		   fsd_file_version_equals(c->version, fsd_file_version_of(&st));
	c->file = *file;
	c->sends_stamp = false;
	c->version = rv ? (struct fsd_file_version){0} : fsd_file_version_of(&st);
	if (rv)
		upload_failed(c, strerror(-rv));
	else
		start_upload(c, name, false, !is_read);
}

/* Begins the next upload. Returns false if nothing is due. */
static bool start_next(struct fsd_uploader *c, const struct fsd_catalog *spool)
{
	const uint64_t now = rlog_clock_ms();

	for (size_t i = 0; now >= c->stamp_not_before_ms && i < spool->stamp_count; i++) {
		if (spool->stamps[i].kind > FSD_STAMP_ORIGIN || spool->stamps[i].is_sent)
			continue;
		start_stamp(c, &spool->stamps[i]);
		return true;
	}
	for (size_t i = 0; i < spool->file_count; i++) {
		if (spool->files[i].is_sent)
			continue;
		start_file(c, spool, &spool->files[i]);
		return true;
	}
	if (!c->has_idle_mark || now < c->idle_not_before_ms)
		return false;
	c->has_idle_mark = false;
	c->idle_not_before_ms = now + c->idle_every_ms;
	start_stamp(c, &c->idle);
	return true;
}

void fsd_uploader_turn(struct fsd_uploader *c)
{
	struct fsd_catalog spool = {0};
	int rv;

	if (!c->command)
		return;
	end_upload(c);
	if (c->child.pid)
		fsd_stall_watch(&c->stall, c->child.pid, "the upload command");
	if (c->child.pid || rlog_clock_ms() < c->not_before_ms)
		return;
	rv = fsd_catalog_add_directory(&spool, c->dir_fd);
	fsd_catalog_sort(&spool);
	if (rv || !start_next(c, &spool))
		c->not_before_ms = rlog_clock_ms() + LOOK_MS;
	fsd_catalog_clear(&spool);
}

void fsd_uploader_hurry(struct fsd_uploader *c)
{
	c->not_before_ms = c->idle_not_before_ms = c->stamp_not_before_ms = 0;
}

bool fsd_uploader_sends_idle_mark(const struct fsd_uploader *c)
{
	return c->child.pid && c->sends_stamp && c->stamp.kind == FSD_STAMP_IDLE;
}

void fsd_uploader_offer_idle_mark(struct fsd_uploader *c, const struct fsd_stamp *idle)
{
	c->has_idle_mark = true;
	c->idle = *idle;
}

bool fsd_uploader_has_place(const struct fsd_uploader *c)
{
	return !c->command || c->has_uploaded;
}

size_t fsd_uploader_backlog(const struct fsd_uploader *c, uint64_t *oldest)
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

const char *fsd_uploader_problem(const struct fsd_uploader *c)
{
	return c->failures ? c->problem : NULL;
}

bool fsd_uploader_is_idle(const struct fsd_uploader *c)
{
	return !c->command || (!c->child.pid && c->not_before_ms);
}

/* ---- downloads ---------------------------------------------------------------------------------- */

#define SEPARATORS " \t\r\n/\"',<>"
#define LISTING_MAX (1u << 30) /* bytes; ten years of files at the default interval */
#define AT_ONCE 8 /* downloads: the files are small, so the time goes into round trips */
#define ATTEMPTS 3
#define LOOK_US 2000

int fsd_remote_open(struct fsd_remote *r, const char *fetch)
{
	int rv;

	*r = (struct fsd_remote){.fetch = fetch};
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
}

/* Reads to the end. A NUL, as `find -print0` writes it, becomes a newline. */
static int read_listing(char **listing, int fd)
{
	const ssize_t len = rlog_stream_read_all(fd, LISTING_MAX, listing);

	for (ssize_t i = 0; i < len; i++)
		if (!(*listing)[i])
			(*listing)[i] = '\n';
	return len < 0 ? (int)len : 0;
}

/* Runs the --list command, and returns its output in `*listing`. Only exit code 0 counts, because a listing that breaks off
 * could hide the newest files. A pipe, unlike a captured stream, also waits for the command's background jobs. */
static int run_list(const char *command, char **listing)
{
	struct fsd_child child = SHELL(command, NULL, NULL);
	char why[FSD_FAILURE_SIZE];
	int ends[2], rv = pipe2(ends, O_CLOEXEC) ? -errno : 0;

	if (!rv) {
		child.output_fd = ends[1];
		rv = fsd_child_start(&child);
		close(ends[1]);
		rv = rv ? rv : read_listing(listing, ends[0]);
		close(ends[0]);
	}
	if (child.pid)
		fsd_child_wait(&child);
	if (rv) {
		fsd_complain("cannot read the output of the --list command: %s", strerror(-rv));
		return rv;
	}
	if (!child.code)
		return 0;
	fsd_complain("the --list command failed with %s: it must print the archive's file names, "
		     "and exit with 0",
		     failure_of(&child, why));
	return -EIO;
}

int fsd_remote_list(const char *command, struct fsd_catalog *catalog)
{
	AUTO_FREE char *listing = NULL;
	const int rv = run_list(command, &listing);

	for (const char *at = rv ? "" : listing; *at; at += strspn(at, SEPARATORS)) {
		const size_t len = strcspn(at, SEPARATORS);
		char name[FSD_ARCHIVED_NAME_SIZE] = "";

		if (len < sizeof(name))
			memcpy(name, at, len);
		at += len;
		if (!strstr(name, FSD_ARCHIVE_SENT) && fsd_catalog_add(catalog, name)) {
			fsd_complain("out of memory");
			return -ENOMEM;
		}
	}
	return rv;
}

struct download {
	char name[FSD_ARCHIVED_NAME_SIZE]; /* empty: it is done */
	struct fsd_child child;		   /* has no pid between attempts */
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
	char path[PATH_MAX + FSD_ARCHIVED_NAME_SIZE], why[FSD_FAILURE_SIZE];
	int rv;

	if (!d->child.pid) {
		if (rlog_clock_ms() < d->not_before_ms)
			return 0;
		if (fsd_room_admit(r->downloads.fd, 0))
			return -ENOSPC;
		/* Without the precision, GCC 14 takes the whole array of downloads for the name. */
		snprintf(path, sizeof(path), "%s/%.*s", r->path, FSD_ARCHIVED_NAME_SIZE - 1,
			 d->name);
		d->child = SHELL(r->fetch, d->name, path);
		d->child.output_fd = STDERR_FILENO;
		return fsd_child_start(&d->child)
			       ? download_failed(r, d, failure_of(&d->child, why))
			       : 0;
	}
	rv = fsd_child_poll(&d->child);
	if (rv)
		return rv == -EINPROGRESS ? 0 : download_failed(r, d, failure_of(&d->child, why));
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
	for (struct download *d = slots; d < slots + AT_ONCE; d++)
		if (d->child.pid)
			fsd_child_wait(&d->child);
	return rv;
}

int fsd_remote_fetch_stamp(struct fsd_remote *r, const struct fsd_stamp *stamp)
{
	struct download d = {0};
	int rv = 0;

	if (is_downloaded(r, fsd_stamp_name(stamp, d.name)))
		return 0;
	while (!rv && d.name[0]) {
		rv = advance(r, &d);
		usleep(LOOK_US);
	}
	return rv;
}
