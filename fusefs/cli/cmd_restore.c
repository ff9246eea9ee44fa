/* dqlitefs restore: a backup or an archive, into a mount or a directory.
 *
 * An archive first becomes a tree of files (moment.h). For a mount, the source is therefore a tar file or a temporary tree, and
 * it is read twice. The first pass changes nothing: it checks the source, and every entry against the mount. The second pass
 * stores the entries, each database as one transaction.
 */
#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include "cli/archive.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/moment.h"
#include "cli/sink.h"
#include "cli/staging.h"
#include "cli/tar.h"
#include "node/paths.h"
#include "scope.h"

#define SHOWN 10      /* lines of each kind */
#define BUSY_LOOKS 20 /* the daemon learns of a close(2) a moment after it has returned */
#define BUSY_US 50000

/* What the first pass keeps of an entry. */
struct member {
	char *path;
	mode_t type;
	uint64_t bytes;
	bool is_database, lacks_target;
};

struct restore {
	const char *data; /* the mount's data directory, through which the daemon is asked */
	int mount_fd;
	bool force;
	struct fsd_progress *progress;

	const char *source;  /* in messages */
	int source_fd;	     /* the backup, or the root of the tree */
	struct fsd_tar *tar; /* NULL for a tree */
	char taken[FSD_SHOWN_SIZE];
	struct member *members; /* sorted by path after the first pass */
	size_t count, room;

	unsigned present, obstacles, busy_looks;
	uint64_t new_bytes, replaced_bytes;
	unsigned databases, files, unsound;
};

/* ---- the source ---------------------------------------------------------------------------------- */

/* Copies a pipe into a temporary file. Returns a descriptor, or -1 after a line. */
static int spool(int from_fd, const char *shown)
{
	const char *temp = fsd_temporary_directory();
	AUTO_CLOSE int fd = open(temp, O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	int rv;

	if (fd < 0) {
		fsd_complain("cannot make a temporary file in %s: %s: set TMPDIR", temp,
			     strerror(errno));
		return -1;
	}
	rv = fsd_sink_content(fd, &(struct fsd_entry){.read = fsd_entry_read_fd, .fd = from_fd},
			      NULL);
	if (rv)
		fsd_complain("cannot store the input from %s in %s: %s", shown, temp,
			     strerror(-rv));
	return rv ? -1 : TAKE_FD(fd);
}

/* Returns a descriptor that can be read twice, or -1 after a line. */
static int open_backup(const char *file, const char *shown)
{
	AUTO_CLOSE int fd = -1;
	struct stat st;

	if (!strcmp(file, "-"))
		return spool(STDIN_FILENO, shown);
	fd = open(file, O_RDONLY | O_NOCTTY | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &st)) {
		fsd_complain("cannot read %s: %s", file, strerror(errno));
		return -1;
	}
	return S_ISREG(st.st_mode) || S_ISBLK(st.st_mode) ? TAKE_FD(fd) : spool(fd, shown);
}

/* One pass. Returns 0, or something else after a line. */
static int read_source(struct restore *r, const char *doing, fsd_visit_fn *visit)
{
	if (r->tar)
		return fsd_tar_walk(r->tar, doing, visit, r);
	if (r->new_bytes) /* the first pass reads too little to show */
		fsd_progress_begin(r->progress, doing, r->new_bytes, NULL);
	return fsd_walk(&(struct fsd_walk){visit, .ctx = r, .root = r->source}, r->source_fd);
}

/* ---- the first pass ------------------------------------------------------------------------------ */

/* Only the list at the end of a tar file tells whether it is a backup. So the entries are collected first, and judged then. */
static int note_member(void *restore, struct fsd_entry *e)
{
	struct restore *r = restore;
	struct member *more = r->members;
	const void *bytes = NULL;
	ssize_t got = fsd_entry_open(e);
	char *path;

	if (!got && S_ISREG(e->st.st_mode))
		got = e->read(e, &bytes);
	if (got < 0)
		return (int)got;
	if (r->count == r->room) {
		r->room = 2 * r->room + 64;
		more = reallocarray(r->members, r->room, sizeof(*more));
	}
	path = more ? strdup(e->path) : NULL;
	r->members = more ? more : r->members;
	if (!path) {
		fsd_complain("out of memory");
		return FSD_WALK_STOP;
	}
	more[r->count++] = (struct member){
		.path = path,
		.type = e->st.st_mode & S_IFMT,
		.bytes = S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0,
		.is_database = fsd_bytes_are_database(bytes, got),
		.lacks_target = S_ISLNK(e->st.st_mode) && (!e->target || !e->target[0]),
	};
	return 0;
}

/* Takes the backup's time and its true names from its list. 0 or -errno. */
static int use_list(struct restore *r, json_t *list)
{
	const bool is_base = json_object_get(list, "term");
	int rv = 0;

	if (is_base || json_object_get(list, "marks")) {
		fsd_complain("%s is %s of an archive, and cannot be restored alone: give the "
			     "directory that holds all files of the archive",
			     r->source, is_base ? "a base" : "a part of the log");
		return -EINVAL;
	}
	fsd_client_text(list, "taken", r->taken);
	for (size_t i = 0; i < r->count && !rv; i++)
		rv = fsd_tar_correct_name(r->tar, &r->members[i].path);
	return rv;
}

static int by_path(const void *a, const void *b)
{
	return strcmp(((const struct member *)a)->path, ((const struct member *)b)->path);
}

static struct member *find_member(const struct restore *r, const char *path)
{
	const struct member key = {.path = (char *)path};

	return r->count ? bsearch(&key, r->members, r->count, sizeof(key), by_path) : NULL;
}

/* Why the backup contradicts itself at this member; NULL: it does not. */
static const char *contradiction(const struct restore *r, const struct member *m)
{
	char above[PATH_MAX], *slash;

	if (!S_ISREG(m->type) && !S_ISDIR(m->type) && !S_ISLNK(m->type))
		return "it is a hard link, a device or a pipe, which no backup has";
	if (m->lacks_target)
		return "it is a symbolic link without a target";
	if (m > r->members && !by_path(m, m - 1))
		return "the backup has that name twice; 'tar -xf' unpacks it";
	if (snprintf(above, sizeof(above), "%s", m->path) >= (int)sizeof(above))
		return strerror(ENAMETOOLONG);
	while ((slash = strrchr(above, '/'))) {
		const struct member *found;

		*slash = '\0';
		found = find_member(r, above);
		if (found && !S_ISDIR(found->type))
			return "the backup has a symbolic link or a file in the place of its directory";
	}
	return NULL;
}

/* A daemon that does not know this question refuses the file when it is written. */
static int ask_daemon(const struct restore *r, const struct member *m)
{
	json_auto_t *answer =
		fsd_client_ask(r->data, json_pack("{s:s, s:o, s:o, s:b}", "command", "admits", "to",
						  fsd_bytes_json(m->path), "bytes",
						  fsd_number_json(m->bytes), "database",
						  (int)m->is_database));

	return answer ? -(int)json_integer_value(json_object_get(answer, "refusal")) : -ENOTCONN;
}

static const char *refusal(struct restore *r, const struct member *m)
{
	int rv;

	while ((rv = ask_daemon(r, m)) == -EBUSY && r->busy_looks++ < BUSY_LOOKS)
		usleep(BUSY_US);
	return rv ? fsd_sink_why_not(rv, m->is_database) : NULL;
}

/* What the mount has at the member's path. 0, or -errno as fsd_sink_find(). */
static int look_up(const struct restore *r, const struct member *m, struct stat *st)
{
	struct fsd_sink place;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, r->mount_fd, m->path, false);

	if (dir_fd < 0)
		return dir_fd;
	return fstatat(dir_fd, place.name, st, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
}

/* What keeps the member from its place, with or without --force; NULL: nothing. */
static const char *obstacle(struct restore *r, const struct member *m)
{
	struct stat st = {0}, source;
	const int rv = look_up(r, m, &st);

	if (rv && rv != -ENOENT)
		return fsd_sink_why_not(rv, m->is_database);
	r->new_bytes += m->bytes;
	if (rv)
		return refusal(r, m);
	if (S_ISDIR(m->type))
		return S_ISDIR(st.st_mode) ? NULL : fsd_sink_why_not(-ENOTDIR, false);
	if (S_ISDIR(st.st_mode))
		return "the mount has a directory of that name: move it aside";
	if (!fstat(r->source_fd, &source) && source.st_dev == st.st_dev &&
	    source.st_ino == st.st_ino)
		return "that file is the backup itself: copy it out of the mount first";
	r->replaced_bytes += (uint64_t)st.st_size;
	if (r->force)
		return refusal(r, m);
	if (r->present++ < SHOWN)
		fsd_complain("the mount has %s already", m->path);
	return NULL;
}

/* This is the least that is needed: the Raft log takes more for a while. */
static void check_room(struct restore *r)
{
	struct statvfs fs;
	uint64_t free_bytes;

	if (r->new_bytes <= r->replaced_bytes || fstatvfs(r->mount_fd, &fs) || !fs.f_blocks)
		return;
	free_bytes = (uint64_t)fs.f_bfree * fs.f_frsize;
	if (r->new_bytes - r->replaced_bytes <= free_bytes)
		return;
	r->obstacles++;
	fsd_complain("the files need %" PRIu64 " MiB more, and the mount has %" PRIu64
		     " MiB free: make room on the disk of %s",
		     ((r->new_bytes - r->replaced_bytes) >> 20) + 1, free_bytes >> 20, r->data);
}

static int judge(struct restore *r)
{
	if (r->count)
		qsort(r->members, r->count, sizeof(*r->members), by_path);
	for (size_t i = 0; i < r->count; i++) {
		const char *why = contradiction(r, &r->members[i]);

		why = why ? why : obstacle(r, &r->members[i]);
		if (why && r->obstacles++ < SHOWN)
			fsd_complain("cannot restore %s: %s", r->members[i].path, why);
	}
	check_room(r);
	if (r->present)
		fsd_complain(
			"%u file%s would be replaced, and nothing was changed: move them aside, or "
			"use --force",
			r->present, r->present == 1 ? "" : "s");
	else if (r->obstacles)
		fsd_complain("nothing was changed");
	return r->present || r->obstacles ? -ECANCELED : 0;
}

/* ---- the second pass ----------------------------------------------------------------------------- */

/* Missing directories are made: a backup lacks the member of one that appeared while it was taken. */
static int store_member(void *restore, struct fsd_entry *e)
{
	struct restore *r = restore;
	const struct member *m = find_member(r, e->path);
	const bool is_database = m && m->is_database;
	struct fsd_sink to = {.overwrites = r->force, .progress = r->tar ? NULL : r->progress};
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, r->mount_fd, e->path, true);
	int rv = dir_fd < 0 ? dir_fd : fsd_entry_open(e);

	assert(!r->present && !r->obstacles);
	if (!rv)
		rv = fsd_sink_store(&to, e);
	if (rv) {
		fsd_complain("cannot restore %s: %s", e->path, fsd_sink_why_not(rv, is_database));
		return FSD_WALK_STOP;
	}
	if (is_database)
		r->unsound += !fsd_sink_check_database(&to, e->path, "restored");
	r->databases += is_database;
	r->files += !is_database && !S_ISDIR(e->st.st_mode);
	fsd_sink_xattrs(&to, e);
	if (to.progress && m)
		to.progress->passed += m->bytes;
	return 0;
}

/* ---- the command --------------------------------------------------------------------------------- */

static int print_summary(size_t databases, size_t files, const char *taken)
{
	printf("restored %zu database%s and %zu other file%s, as of %s\n", databases,
	       databases == 1 ? "" : "s", files, files == 1 ? "" : "s", taken);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

/* Both passes. Returns the exit code. */
static int restore_source(struct restore *r)
{
	int rv = read_source(r, "checking", note_member);

	if (rv || (r->tar && use_list(r, fsd_tar_list(r->tar))) || judge(r))
		return FSD_EXIT_FAILED;
	rv = read_source(r, "restoring", store_member);
	fsd_progress_clear(r->progress);
	if (!rv)
		return print_summary(r->databases, r->files, r->taken) || r->unsound;
	fsd_complain("the files restored so far stay: remove the cause, and repeat the command "
		     "with --force");
	return FSD_EXIT_FAILED;
}

static int restore_backup(struct restore *r, const char *file)
{
	AUTO_CLOSE const int fd = open_backup(file, r->source);
	int code;

	r->source_fd = fd;
	r->tar = fd < 0 ? NULL : fsd_tar_read(fd, r->progress);
	code = r->tar ? restore_source(r) : FSD_EXIT_FAILED;
	fsd_tar_free(r->tar);
	return code;
}

static const char *moment_text(const struct fsd_restored *restored, char out[FSD_SHOWN_SIZE])
{
	char when[FSD_TIME_SIZE];

	snprintf(out, FSD_SHOWN_SIZE, "%s, log index %" PRIu64,
		 fsd_time_text(restored->from_ms, when), restored->index);
	return out;
}

static int restore_archive(struct restore *r, const struct fsd_restore_request *request)
{
	struct fsd_restored restored;
	struct fsd_staging staging;
	int code = FSD_EXIT_FAILED;

	if (fsd_staging_begin_temporary(&staging))
		return code;
	if (!fsd_restore_moment_in(request, &staging, &restored)) {
		r->source_fd = staging.fd;
		moment_text(&restored, r->taken);
		code = restore_source(r);
	}
	fsd_staging_end(&staging, false);
	return code;
}

static int restore_into_directory(const struct fsd_restore_request *request, const char *dir)
{
	struct fsd_restored restored;
	char taken[FSD_SHOWN_SIZE];

	if (fsd_restore_moment(request, dir, &restored))
		return FSD_EXIT_FAILED;
	fsd_progress_clear(request->progress);
	return print_summary(restored.databases, restored.files, moment_text(&restored, taken));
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
		return restore_into_directory(&a.request, a.target);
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
	r.data = mount.source;
	r.force = a.force;
	r.source = !file ? "the archive" : strcmp(file, "-") ? file : "standard input";
	r.mount_fd = fsd_mount_root_open(&mount);
	if (r.mount_fd < 0)
		return FSD_EXIT_FAILED;
	code = archived ? restore_archive(&r, &a.request) : restore_backup(&r, file);
	for (size_t i = 0; i < r.count; i++)
		free(r.members[i].path);
	free(r.members);
	close(r.mount_fd);
	return code;
}
