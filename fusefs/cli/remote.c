#include "cli/remote.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/shell.h"
#include "whole.h"

#define SEPARATORS " \t\r\n/\"',<>"
#define LISTING_MAX (1u << 30) /* bytes; ten years of files at the default interval */
#define AT_ONCE 8 /* downloads: the files are small, so the time goes into round trips */
#define ATTEMPTS 3
#define RETRY_MS 1000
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

/* ---- the listing --------------------------------------------------------------------------------- */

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
	char why[FSD_SHELL_FAILURE_SIZE];
	int ends[2], status = 0, rv = pipe2(ends, O_CLOEXEC) ? -errno : 0;

	if (!rv) {
		const pid_t child = fsd_shell_start(r->list, NULL, NULL, ends[1]);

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
	if (!fsd_shell_has_failed(status, why))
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

/* ---- downloads ----------------------------------------------------------------------------------- */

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

static int fail(const struct fsd_remote *r, struct download *d, const char *why)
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
	char path[PATH_MAX + FSD_ARCHIVED_NAME_SIZE], why[FSD_SHELL_FAILURE_SIZE];
	int status = 0;
	pid_t pid;

	if (!d->child) {
		if (rlog_clock_ms() < d->not_before_ms)
			return 0;
		snprintf(path, sizeof(path), "%s/%s", r->path, d->name);
		pid = fsd_shell_start(r->fetch, d->name, path, STDERR_FILENO);
		d->child = pid < 0 ? 0 : pid;
		return pid < 0 ? fail(r, d, strerror(-pid)) : 0;
	}
	pid = waitpid(d->child, &status, WNOHANG);
	if (!pid)
		return 0;
	d->child = 0;
	if (pid < 0)
		return fail(r, d, strerror(errno));
	if (fsd_shell_has_failed(status, why))
		return fail(r, d, why);
	if (!is_downloaded(r, d->name))
		return fail(r, d, "no file at $2");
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
