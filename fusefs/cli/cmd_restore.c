/* dqlitefs restore FILE MOUNTPOINT: what `backup` wrote, into a mount. (Of a directory that `archive` wrote see moment.c.)
 *
 * All of the file is read first, and checked against the mount (preflight.c). Then each database is one transaction, as if `cp`
 * had written it. Every name is reached from a descriptor of the mount's root, without following a symbolic link: whoever can
 * write to the mount could have made one, to anywhere.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "cli/archive.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/moment.h"
#include "cli/preflight.h"
#include "cli/put.h"
#include "cli/staging.h"
#include "cli/tar.h"
#include "cli/tree.h"
#include "cli/xattr.h"
#include "copies.h"
#include "node/paths.h"

struct restore {
	struct fsd_preflight what;
	/* Where the member at hand goes: a directory of the mount, and its name in there. */
	int at_fd;
	char name[NAME_MAX + 1];
	unsigned databases, files, unsound;
	struct fsd_progress *progress;
};

/* ---- before anything is changed ------------------------------------------------------------------- */

/* Copy a pipe into a temporary file. A descriptor, or -1 after a line. */
static int spool(int from, const char *shown)
{
	const char *temp = fsd_temporary_directory();
	int rv = 0, fd = open(temp, O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	char bytes[1 << 16];
	ssize_t got = 0;

	if (fd < 0) {
		fsd_complain("cannot make a temporary file in %s: %s: set TMPDIR", temp,
			     strerror(errno));
		return -1;
	}
	while (!rv && (got = read(from, bytes, sizeof(bytes))) > 0)
		rv = fsd_write_all(fd, bytes, (size_t)got);
	if (!rv && !got)
		return fd;
	if (rv)
		fsd_complain("cannot store the input from %s in %s: %s", shown, temp,
			     strerror(-rv));
	else
		fsd_complain("cannot read %s: %s", shown, strerror(errno));
	close(fd);
	return -1;
}

/* What can be read twice; -1 after a line. */
static int open_source(const char *file, const char *shown)
{
	struct stat st;
	int fd, copy;

	if (!strcmp(file, "-"))
		return spool(STDIN_FILENO, shown);
	fd = open(file, O_RDONLY | O_NOCTTY | O_CLOEXEC);
	if (fd < 0)
		fsd_complain("cannot read %s: %s", file, strerror(errno));
	if (fd < 0 || (!fstat(fd, &st) && (S_ISREG(st.st_mode) || S_ISBLK(st.st_mode))))
		return fd;
	copy = spool(fd, shown);
	close(fd);
	return copy;
}

/* ---- into the mount -------------------------------------------------------------------------------- */

/* A backup lacks the member of a directory that was made, or renamed, while it was taken. 0; -errno after a line. */
static int find_place(struct restore *r, const struct fsd_tar_member *m)
{
	r->at_fd = fsd_put_place(r->what.mount_fd, m->path, true, r->name);
	if (r->at_fd >= 0)
		return 0;
	fsd_complain("cannot restore %s: %s", m->path, fsd_put_why_not(r->at_fd, false));
	return r->at_fd;
}

static int restore_directory(struct restore *r, const struct fsd_tar_member *m)
{
	int fd, rv = 0;

	if (mkdirat(r->at_fd, r->name, m->st.st_mode & 07777) && errno != EEXIST)
		return -errno;
	fd = openat(r->at_fd, r->name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0 || fchown(fd, m->st.st_uid, m->st.st_gid) || fchmod(fd, m->st.st_mode & 07777))
		rv = -errno;
	if (fd >= 0)
		close(fd);
	return rv;
}

static int restore_link(struct restore *r, const struct fsd_tar_member *m)
{
	if (r->what.force)
		unlinkat(r->at_fd, r->name, 0);
	r->files++;
	return symlinkat(m->target, r->at_fd, r->name) ||
			       fchownat(r->at_fd, r->name, m->st.st_uid, m->st.st_gid,
					AT_SYMLINK_NOFOLLOW)
		       ? -errno
		       : 0;
}

/* What SQLite says of it. */
static void look_at(struct restore *r, const char *path)
{
	char full[NAME_MAX + 32], problem[WREP_PROBLEM_SIZE];

	r->databases++;
	snprintf(full, sizeof(full), "/proc/self/fd/%d/%s", r->at_fd, r->name);
	if (!wrep_check_database(full, problem))
		return;
	r->unsound++;
	fsd_complain("%s was restored unchanged, but SQLite reports a problem: %s", path,
		     problem);
}

static int restore_file(struct restore *r, struct fsd_tar *tar, const struct fsd_tar_member *m)
{
	bool is_database = false, first = true;
	const void *bytes;
	struct fsd_put put;
	size_t len = 1;
	int rv = fsd_put_begin(&put, r->at_fd, r->name, m->st.st_mode);

	/* It is damaged, or a symbolic link. */
	if ((rv == -EBADMSG || rv == -ELOOP) && r->what.force && !unlinkat(r->at_fd, r->name, 0))
		rv = fsd_put_begin(&put, r->at_fd, r->name, m->st.st_mode);
	if (rv)
		goto out;
	while (!rv && len) {
		rv = fsd_tar_get(tar, &bytes, &len);
		if (first)
			is_database = !rv && len >= 16 && !memcmp(bytes, "SQLite format 3", 16);
		first = false;
		if (!rv && len)
			rv = fsd_put_write(&put, bytes, len);
	}
	rv = fsd_put_end(&put, &m->st, rv);
	if (!rv && is_database)
		look_at(r, m->path);
	r->files += !rv && !is_database;
out:
	if (rv)
		fsd_complain("cannot restore %s: %s", m->path, fsd_put_why_not(rv, is_database));
	return rv;
}

static void restore_xattrs(const struct restore *r, struct fsd_tar *tar,
			   const struct fsd_tar_member *m)
{
	char full[NAME_MAX + 32];
	int rv;

	snprintf(full, sizeof(full), "/proc/self/fd/%d/%s", r->at_fd, r->name);
	rv = fsd_tar_give_xattrs(tar, full);
	if (rv)
		fsd_xattr_lost(m->path, rv);
}

static int restore_member(struct restore *r, struct fsd_tar *tar, const struct fsd_tar_member *m)
{
	int rv;

	if (S_ISREG(m->st.st_mode)) {
		rv = restore_file(r, tar, m);
	} else {
		rv = S_ISDIR(m->st.st_mode)   ? restore_directory(r, m)
		     : S_ISLNK(m->st.st_mode) ? restore_link(r, m)
					      : 0;
		if (rv)
			fsd_complain("cannot restore %s: %s", m->path, strerror(-rv));
	}
	if (!rv && (S_ISREG(m->st.st_mode) || S_ISDIR(m->st.st_mode)))
		restore_xattrs(r, tar, m);
	return rv;
}

static int restore_all(struct restore *r, struct fsd_tar *tar)
{
	struct fsd_tar_member m;
	int rv = fsd_tar_rewind(tar, r->what.source_fd);

	fsd_tar_show_progress(tar, r->what.source_fd, r->progress, "restoring");
	while (!rv && (rv = fsd_tar_next(tar, &m, NULL)) > 0) {
		rv = find_place(r, &m);
		if (rv)
			break;
		rv = restore_member(r, tar, &m);
		close(r->at_fd);
	}
	return rv;
}

/* ---- the command ------------------------------------------------------------------------------------ */

static int finish(const struct restore *r, int rv, const json_t *about)
{
	char taken[FSD_SHOWN_SIZE];

	fsd_progress_clear(r->progress);
	if (rv) {
		fsd_complain(
			"the files restored so far stay: remove the cause, and repeat the command "
			"with --force");
		return FSD_EXIT_FAILED;
	}
	printf("restored %u database%s and %u other file%s, as of %s\n", r->databases,
	       r->databases == 1 ? "" : "s", r->files, r->files == 1 ? "" : "s",
	       fsd_client_text((json_t *)about, "taken", taken));
	return r->unsound || fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

/* Closes `fd`, which is negative after a line. */
static int restore(struct restore *r, int fd)
{
	struct fsd_tar *tar = fd < 0 ? NULL : fsd_tar_read(fd);
	int code = FSD_EXIT_FAILED;
	json_t *about = NULL;

	r->what.source_fd = fd;
	if (tar)
		fsd_tar_show_progress(tar, fd, r->progress, "checking");
	if (tar && !fsd_preflight(&r->what, tar, &about))
		code = finish(r, restore_all(r, tar), about);
	json_decref(about);
	fsd_tar_free(tar);
	if (fd >= 0)
		close(fd);
	return code;
}

/* ---- from an archive -------------------------------------------------------------------------------- */

/* When it was so. */
static const char *taken(const struct fsd_restored *restored, char out[2 * FSD_TIME_SIZE])
{
	char when[FSD_TIME_SIZE];

	snprintf(out, 2 * FSD_TIME_SIZE, "%s, log index %" PRIu64,
		 fsd_time_text(restored->from_ms, when), restored->index);
	return out;
}

/* Into a directory. */
static int restore_moment(const struct fsd_restore_request *request, const char *dir)
{
	struct fsd_restored restored;
	char when[2 * FSD_TIME_SIZE];

	if (fsd_restore_moment(request, dir, &restored))
		return FSD_EXIT_FAILED;
	fsd_progress_clear(request->progress);
	printf("restored %zu database%s and %zu other file%s, as of %s\n", restored.databases,
	       restored.databases == 1 ? "" : "s", restored.files, restored.files == 1 ? "" : "s",
	       taken(&restored, when));
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

/* And from there into the mount, as a backup. */
static int restore_moment_there(struct restore *r, const struct fsd_restore_request *request)
{
	char when[2 * FSD_TIME_SIZE];
	struct fsd_restored restored;
	struct fsd_staging staging;
	int fd = -1;

	if (fsd_staging_begin_temporary(&staging))
		return FSD_EXIT_FAILED;
	if (!fsd_restore_moment_in(request, &staging, &restored))
		fd = fsd_tree_pack(staging.path, fsd_temporary_directory(), taken(&restored, when));
	fsd_staging_end(&staging, false);
	return restore(r, fd);
}

static bool is_directory(const char *path)
{
	struct stat st;

	return !stat(path, &st) && S_ISDIR(st.st_mode);
}

static bool is_mount(const char *dir)
{
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	return !fsd_path_resolve(dir, path) && !fsd_mountinfo_at(path, &mount) &&
	       !strcmp(mount.fstype, FSD_FSTYPE);
}

struct arguments {
	struct fsd_restore_request request; /* `from.dir` is also the FILE of a backup */
	const char *target;
	bool force, wants_progress;
};

static bool parse(int argc, char **argv, struct arguments *a)
{
	struct fsd_source_place *from = &a->request.from;
	const char *two[2];
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_TO && !fsd_moment_parse(optarg, &a->request.moment)))
			return false;
		a->force |= c == FSD_OPT_FORCE;
		a->wants_progress |= c == FSD_OPT_PROGRESS;
		if (c == FSD_OPT_LIST)
			from->list = optarg;
		if (c == FSD_OPT_FETCH)
			from->fetch = optarg;
	}
	if ((from->list || from->fetch) &&
	    (!from->list || !from->fetch || !from->list[0] || !from->fetch[0])) {
		fsd_complain(
			"give both --list, a command that prints the archive's file names, and "
			"--fetch, a command that copies the file named $1 to the path $2");
		return false;
	}
	if (from->fetch && optind + 1 == argc) {
		a->target = fsd_only_argument(argc, argv, "DIR or MOUNTPOINT");
		return a->target;
	}
	if (!fsd_two_arguments(argc, argv, "FILE and a MOUNTPOINT", two))
		return false;
	from->dir = two[0];
	a->target = two[1];
	return true;
}

int fsd_cmd_restore(int argc, char **argv)
{
	struct fsd_progress progress;
	struct arguments a = {.request = {.moment.kind = FSD_MOMENT_LAST, .progress = &progress}};
	struct restore r = {.progress = &progress};
	struct fsd_mountinfo mount;
	char path[PATH_MAX];
	const char *file;
	bool archived;
	int code;

	if (!parse(argc, argv, &a))
		return FSD_EXIT_USAGE;
	fsd_progress_init(&progress, a.wants_progress);
	file = a.request.from.dir;
	if (file && strcmp(file, "-") != 0 && access(file, F_OK)) {
		fsd_complain("cannot read %s: %s", file, strerror(errno));
		return FSD_EXIT_FAILED;
	}
	archived = !file || is_directory(file);
	if (archived && !is_mount(a.target))
		return restore_moment(&a.request, a.target);
	if (!archived && (a.request.moment.kind != FSD_MOMENT_LAST || a.request.from.fetch)) {
		fsd_complain("%s is for a directory that 'dqlitefs archive' wrote, and %s is not "
			     "one",
			     a.request.from.fetch ? "--fetch" : "--to", file);
		return FSD_EXIT_USAGE;
	}
	if (fsd_client_find_or(
		    a.target,
		    "a backup goes into a mount; elsewhere 'tar -xf FILE -C DIR' unpacks it", path,
		    &mount) ||
	    fsd_client_wants_lead(&mount, "restore"))
		return FSD_EXIT_FAILED;
	r.what.data = mount.source;
	r.what.force = a.force;
	r.what.source = !file ? "the archive" : strcmp(file, "-") ? file : "standard input";
	r.what.mount_fd = fsd_mount_root_open(&mount);
	if (r.what.mount_fd < 0)
		return FSD_EXIT_FAILED;
	code = archived ? restore_moment_there(&r, &a.request)
			: restore(&r, open_source(file, r.what.source));
	close(r.what.mount_fd);
	return code;
}
