/* dqlitefs backup MOUNTPOINT FILE [DATABASE...]: all databases as of one moment, and the files beside them; or these databases.
 *
 * The daemon lets all databases stand still for some milliseconds (wrep_quiesce()). Meanwhile a read transaction is begun in
 * each; they are open already. What is read in these is what the log says up to one entry, however long that takes, and
 * applications go on. Then come the other files, as they are by then: so a file that a row names is there, unless it was
 * removed since.
 *
 * All of that goes by names, so programs can disturb it: another node renames a database that is being read, a transaction
 * does not end, a file moves to where the walk has been. The backup then starts over by another way, which depends on no
 * name and no lock: it takes a base as the archive does, applies the Raft log to it in a temporary directory, and packs that.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>
#include "cli/archiver.h"
#include "cli/backup.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/majority.h"
#include "cli/moment.h"
#include "cli/option_value.h"
#include "cli/output.h"
#include "cli/progress.h"
#include "cli/tar.h"
#include "cli/walk.h"
#include "copies.h"
#include "raftlog.h"
#include "scope.h"

#define BEGINS_MS 1000		/* an SQLite writes the first pages of a database */
#define SPARE_BYTES (64u << 20) /* for the Raft log of a temporary copy */
#define KEY_SIZE 24

/* ---- what is written ------------------------------------------------------------------------------ */

/* Is a database that was asked for in the directory `path`? */
static bool leads_to_wanted(const struct fsd_backup *b, const char *path)
{
	const size_t len = strlen(path);
	char **wanted = b->wanted;

	while (*wanted && (strncmp(*wanted, path, len) || (*wanted)[len] != '/'))
		wanted++;
	return *wanted || !*b->wanted;
}

/* Shows the progress, and keeps to --rate. */
static void has_read(void *backup, size_t len)
{
	struct fsd_backup *b = backup;

	b->progress.passed += len;
	fsd_progress_show(&b->progress, 0);
	while (b->rate && rlog_clock_ms() < b->begun_ms + b->progress.passed * 1000 / b->rate)
		usleep(10000);
}

static int put(struct fsd_backup *b, const void *bytes, size_t len)
{
	const int rv = fsd_tar_put(b->tar, bytes, len);

	has_read(b, len);
	return rv ? rv : fsd_output_flow(&b->output);
}

/* No path begins with a slash. A regular file and a directory keep their inode number through a rename. */
static const char *inode_key(const struct stat *st, char key[KEY_SIZE])
{
	snprintf(key, KEY_SIZE, "/%jx", (uintmax_t)st->st_ino);
	return key;
}

/* Begins a member. */
static int add(struct fsd_backup *b, const struct fsd_entry *e)
{
	char key[KEY_SIZE];

	json_object_del(b->owed, e->path);
	json_object_del(b->owed, inode_key(&e->st, key));
	return fsd_tar_add(b->tar, e);
}

static int put_database(struct fsd_backup *b, struct fsd_backup_database *d)
{
	struct fsd_entry e = {.path = d->name, .st = d->st, .dir_fd = b->root_fd, .name = d->name};
	char problem[WREP_PROBLEM_SIZE] = "", path[PATH_MAX];
	const void *page;
	size_t len = 1;
	int rv;

	/* Its directories may have gone since it was opened. `restore` makes them. */
	snprintf(path, sizeof(path), "%s", d->name);
	for (char *slash; (slash = strrchr(path, '/'));) {
		*slash = '\0';
		json_object_set_new_nocheck(b->directories, path, json_true());
	}
	e.st.st_size = (off_t)wrep_view_size(d->view);
	rv = add(b, &e);
	b->databases_written++;
	while (!rv && len) {
		rv = wrep_view_next(d->view, &page, &len, problem);
		if (rv)
			rv = fsd_backup_cannot_read(b, d->name, problem);
		else if (len)
			rv = put(b, page, len);
	}
	wrep_view_close(d->view);
	d->view = NULL;
	return rv;
}

/* Those first that keep writers out as long as they are read. */
static int put_databases(struct fsd_backup *b)
{
	int rv = 0;

	for (int keeps_out = 1; keeps_out >= 0; keeps_out--)
		for (size_t i = 0; i < b->count && !rv; i++)
			if (b->databases[i].view &&
			    wrep_view_keeps_writers_out(b->databases[i].view) == keeps_out)
				rv = put_database(b, &b->databases[i]);
	return rv;
}

/* Writes as many bytes as the member's header says, whatever becomes of the file. */
static int put_content(struct fsd_backup *b, struct fsd_entry *e)
{
	static const char zeros[1 << 16];
	struct stat now;
	int rv = 0;

	for (off_t left = e->st.st_size, len; left && !rv; left -= len) {
		const void *bytes;

		len = e->read(e, &bytes);
		if (len == -ESTALE)
			return fsd_backup_disturbed(b, "%s was overwritten", e->path);
		if (len < 0) {
			fsd_complain("cannot read %s: %s", e->path, strerror((int)-len));
			return -EIO;
		}
		if (!len) { /* it was truncated meanwhile */
			bytes = zeros;
			len = sizeof(zeros);
		}
		len = len < left ? len : left;
		rv = put(b, bytes, (size_t)len);
	}
	if (!rv && e->st.st_size &&
	    (fstat(e->fd, &now) || now.st_size != e->st.st_size ||
	     memcmp(&now.st_mtim, &e->st.st_mtim, sizeof(now.st_mtim)) != 0))
		fsd_complain("%s changed while it was read", e->path);
	return rv;
}

/* Is it one, or about to be? An SQLite makes the -journal before it writes the first page, and others may see nothing of
 * that until it is committed. So what has content, and no -journal any more, has its header now, or is none. */
static bool is_database(const struct fsd_entry *e)
{
	const uint64_t until_ms = rlog_clock_ms() + BEGINS_MS;
	char journal[NAME_MAX + 16];
	bool begins;

	snprintf(journal, sizeof(journal), "%s-journal", e->name);
	for (;;) {
		begins = !faccessat(e->dir_fd, journal, F_OK, AT_SYMLINK_NOFOLLOW);
		if (fsd_file_is_database(e->fd))
			return true;
		if (!begins || rlog_clock_ms() >= until_ms)
			return false;
		usleep(1000);
	}
}

/* Makes the result of a function that has printed its line that of a visit (walk.h). */
static int stop_unless_ok(struct fsd_backup *b, int rv)
{
	b->result = rv;
	return rv ? FSD_WALK_STOP : 0;
}

/* A regular file or a link. */
static int put_file(struct fsd_backup *b, struct fsd_entry *e)
{
	int rv = fsd_entry_open(e);

	if (rv)
		return rv;
	if (e->read && !b->is_via_copy && is_database(e)) /* it is newer than the moment */
		return 0;
	b->files++;
	rv = add(b, e);
	return stop_unless_ok(b, rv || !e->read ? rv : put_content(b, e));
}

/* Is it a database's, or this node's alone? */
static bool is_left_out(const struct fsd_backup *b, const char *path, const char *name)
{
	size_t length, i;
	json_t *glob;

	if (fsd_backup_find(b, path) || json_object_get(b->directories, path) ||
	    !strcmp(path, FSD_TAR_LIST) || wrep_is_side_file(path, &length))
		return true;
	json_array_foreach(b->local, i, glob)
	{
		AUTO_FREE char *pattern = fsd_bytes_of(glob);

		if (pattern && !fnmatch(pattern, name, 0))
			return true;
	}
	return false;
}

/* Each directory is written once, by the first walk that meets it. A name is of one kind in the backup, whatever it has
 * become meanwhile. */
static int put_directory(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (!S_ISDIR(e->st.st_mode))
		return 0;
	if (fsd_backup_find(b, e->path) || !leads_to_wanted(b, e->path))
		return FSD_WALK_SKIP;
	if (json_object_get(b->directories, e->path))
		return 0;
	json_object_set_new_nocheck(b->directories, e->path, json_true());
	return stop_unless_ok(b, add(b, e));
}

/* All that is not written yet. */
static int put_rest(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return put_directory(b, e);
	if (is_left_out(b, e->path, e->name))
		return 0;
	return S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode) ? put_file(b, e) : 0;
}

/* `is_brief` as in walk.h. Returns 0, FSD_DISTURBED, or -errno after a line. */
static int walk(struct fsd_backup *b, fsd_visit_fn *visit, bool is_brief)
{
	const struct fsd_walk walk = {visit, .ctx = b, .root = b->mountpoint, .is_brief = is_brief};
	const int rv = fsd_walk(&walk, b->root_fd);

	assert(rv != FSD_WALK_STOP || b->result < 0); /* a stopped walk is no complete backup */
	return rv == FSD_WALK_STOP ? b->result : rv;
}

static int begin_tar(struct fsd_backup *b, uint64_t bytes)
{
	assert(!b->tar && !b->files && !b->databases_written); /* nothing of an earlier attempt */
	b->directories = json_object();
	b->tar = fsd_tar_write(b->output.fd, b->output.shown);
	b->begun_ms = rlog_clock_ms();
	fsd_progress_begin(&b->progress, "backing up", bytes, NULL);
	return b->tar ? 0 : -EIO;
}

static int finish_tar(struct fsd_backup *b, time_t taken)
{
	char when[32];

	strftime(when, sizeof(when), "%Y-%m-%dT%H:%M:%SZ", gmtime(&taken));
	return fsd_tar_finish(b->tar, json_pack("{s:s, s:o}", "taken", when, "index",
						fsd_number_json(b->index)));
}

/* ---- the first way: through the mount ------------------------------------------------------------- */

/* The base, and the files that are made of it. */
static uint64_t room_for_copy(const struct fsd_backup *b)
{
	return 2 * (b->file_bytes + b->database_bytes) + SPARE_BYTES;
}

static bool lacks_room_for_copy(const struct fsd_backup *b)
{
	struct statvfs fs;

	return !statvfs(fsd_temporary_directory(), &fs) &&
	       (uint64_t)fs.f_bavail * fs.f_frsize < room_for_copy(b);
}

static int note_owed(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;
	char key[KEY_SIZE];

	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode) || S_ISDIR(e->st.st_mode)) {
		json_object_set_new_nocheck(b->owed, e->path, json_true());
		json_object_set_new_nocheck(b->owed, inode_key(&e->st, key), json_true());
	}
	return 0;
}

/* A name or a file that is there before and after the backup has to be in it. The databases are complete even so, and are not
 * given up if the backup cannot start over. */
static int find_missed(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;
	char key[KEY_SIZE];

	if ((!json_object_get(b->owed, e->path) &&
	     !json_object_get(b->owed, inode_key(&e->st, key))) ||
	    is_left_out(b, e->path, e->name))
		return 0;
	if (fsd_output_can_rewind(&b->output) && !lacks_room_for_copy(b))
		return stop_unless_ok(b,
				      fsd_backup_disturbed(b, "%s was moved or replaced", e->path));
	fsd_complain("%s was moved or replaced meanwhile, and is not in the backup: --via-copy "
		     "prevents that",
		     e->path);
	return 0;
}

static int read_through_mount(struct fsd_backup *b, const json_t *listed)
{
	const bool is_all = !*b->wanted;
	uint64_t bytes = is_all ? b->file_bytes : 0;
	time_t taken;
	int rv;

	b->owed = json_object();
	rv = is_all ? walk(b, note_owed, true) : 0;
	if (!rv)
		rv = fsd_backup_begin(b, listed);
	if (rv)
		return rv;
	taken = time(NULL);
	for (size_t i = 0; i < b->count; i++)
		bytes += wrep_view_size(b->databases[i].view);
	rv = begin_tar(b, bytes);
	if (!rv)
		rv = walk(b, put_directory, true);
	if (!rv)
		rv = put_databases(b);
	if (!rv && is_all)
		rv = walk(b, put_rest, false);
	if (!rv && json_object_size(b->owed))
		rv = walk(b, find_missed, true);
	return rv ? rv : finish_tar(b, taken);
}

/* ---- the second way: via a temporary copy --------------------------------------------------------- */

/* Fills `copy` with all files as of one entry. 0, or -errno after a line. */
static int make_copy(struct fsd_backup *b, const struct fsd_staging *copy, struct fsd_restored *out)
{
	struct fsd_staging archive;
	const struct fsd_restore_request request = {.from.dir = archive.path,
						    .moment.kind = FSD_MOMENT_LAST,
						    .progress = &b->progress};
	int rv = fsd_staging_begin_temporary(&archive);

	if (rv)
		return rv;
	b->begun_ms = rlog_clock_ms();
	fsd_progress_begin(&b->progress, "copying", b->file_bytes + b->database_bytes, NULL);
	rv = fsd_archiver_once(b->data, archive.fd, has_read, b);
	if (!rv)
		rv = fsd_restore_moment_in(&request, copy, out);
	else
		*out = (struct fsd_restored){.from_ms = (int64_t)time(NULL) * 1000};
	fsd_staging_end(&archive, false);
	return rv < 0 ? rv : 0;
}

static int put_wanted(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return put_directory(b, e);
	return fsd_backup_is_wanted(b, e->path) ? put_rest(b, e) : 0;
}

static int find_wanted_in_copy(const struct fsd_backup *b)
{
	for (char **wanted = b->wanted; *wanted; wanted++) {
		struct stat st;
		AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, *wanted, &st);

		if (fd < 0 || (st.st_size && !fsd_file_is_database(fd)))
			return fsd_backup_no_such_database(b, *wanted);
	}
	return 0;
}

static int pack_copy(struct fsd_backup *b, const struct fsd_restored *copied)
{
	int rv = find_wanted_in_copy(b);

	b->rate = 0; /* the node is not read any more */
	b->index = copied->index;
	if (!rv)
		rv = begin_tar(b, b->file_bytes + b->database_bytes);
	if (!rv)
		rv = walk(b, put_wanted, false);
	if (!rv && *b->wanted && b->files < json_object_size(b->wanted_set)) {
		fsd_complain("give each database as 'dqlitefs status %s' lists it", b->mountpoint);
		rv = -ENOENT;
	}
	b->databases_written = *b->wanted ? b->files : copied->databases;
	b->files = *b->wanted ? 0 : copied->files;
	return rv ? rv : finish_tar(b, (time_t)(copied->from_ms / 1000));
}

static int read_via_copy(struct fsd_backup *b)
{
	const int mount_fd = b->root_fd;
	struct fsd_restored copied;
	struct fsd_staging copy;
	int rv;

	if (lacks_room_for_copy(b)) {
		fsd_complain("a temporary copy needs %" PRIu64 " MiB in %s: set TMPDIR to a "
			     "directory with that much room",
			     room_for_copy(b) >> 20, fsd_temporary_directory());
		return -ENOSPC;
	}
	rv = fsd_staging_begin_temporary(&copy);
	if (rv)
		return rv;
	b->is_via_copy = true;
	b->root_fd = copy.fd;
	rv = make_copy(b, &copy, &copied);
	if (!rv)
		rv = pack_copy(b, &copied);
	b->root_fd = mount_fd;
	fsd_staging_end(&copy, false);
	return rv;
}

/* ---- the command ---------------------------------------------------------------------------------- */

/* Forgets what one attempt at the backup has read and written. */
static void clear(struct fsd_backup *b)
{
	fsd_backup_close_databases(b);
	json_decref(b->local);
	json_decref(b->directories);
	json_decref(b->owed);
	fsd_tar_free(b->tar);
	b->local = b->directories = b->owed = NULL;
	b->tar = NULL;
	b->databases_written = b->files = 0;
}

/* Each database takes some descriptors. */
static void raise_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit))
		return;
	limit.rlim_cur = limit.rlim_max;
	setrlimit(RLIMIT_NOFILE, &limit);
}

static int start_over(struct fsd_backup *b)
{
	int rv = -ESPIPE;

	clear(b);
	fsd_progress_clear(&b->progress);
	if (fsd_output_rewind(&b->output))
		rv = read_via_copy(b);
	else
		fsd_complain("cannot start over on %s: write to a file, or give --via-copy",
			     b->output.shown);
	if (rv)
		fsd_complain("the backup could not be read through the mount: %s", b->why);
	return rv;
}

static int write_all(struct fsd_backup *b)
{
	json_t *item, *status = fsd_client_call(b->data, json_pack("{s:s}", "command", "status"));
	const json_t *listed = json_object_get(status, "databases");
	size_t i;
	int rv;

	if (!status)
		return -EIO;
	b->file_bytes = fsd_number_of(json_object_get(json_object_get(status, "files"), "bytes"));
	json_array_foreach(listed, i, item)
	{
		b->database_bytes += fsd_number_of(json_object_get(item, "pages")) *
				     fsd_number_of(json_object_get(item, "page_size"));
	}
	fsd_warn_without_majority(b->data);
	rv = b->is_via_copy ? read_via_copy(b) : read_through_mount(b, listed);
	json_decref(status);
	return rv == FSD_DISTURBED ? start_over(b) : rv;
}

static void print_summary(const struct fsd_backup *b)
{
	FILE *out = b->output.is_stdout ? stderr : stdout;

	fprintf(out,
		"backed up %zu database%s as of log index %" PRIu64
		", and %zu other file%s, %" PRIu64 " MiB\n",
		b->databases_written, b->databases_written == 1 ? "" : "s", b->index, b->files,
		b->files == 1 ? "" : "s", b->progress.passed >> 20);
	if (b->is_via_copy && b->why[0]) {
		char shown[FSD_SHOWN_SIZE];

		fprintf(out, "it was made via a temporary copy, because %s\n",
			fsd_shown(b->why, shown));
	}
}

#define NOT_A_DATABASE \
	"a backup is a tar file, and 'dqlitefs export' writes files that SQLite can open"

/* A user who gives a database's name expects a database. 0, or -EEXIST after a line. */
static int check_name(const char *file)
{
	static const char *const ends[] = {".db", ".db3", ".sqlite", ".sqlite3", ".sql"};
	const char *end = strrchr(file, '.');
	struct stat st;
	const bool is_file = strcmp(file, "-") != 0 && !stat(file, &st) && S_ISREG(st.st_mode);
	AUTO_CLOSE const int fd = is_file ? open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1;

	if (fd >= 0 && fsd_file_is_database(fd)) {
		fsd_complain("%s is a database, and stays: give another name; " NOT_A_DATABASE,
			     file);
		return -EEXIST;
	}
	for (size_t i = 0; end && i < sizeof(ends) / sizeof(ends[0]); i++)
		if (!strcasecmp(end, ends[i]))
			fsd_complain("%s will not be a database: " NOT_A_DATABASE, file);
	return 0;
}

static int back_up(struct fsd_backup *b, const char *file, const struct fsd_mountinfo *mount)
{
	int rv = fsd_output_open(&b->output, file, mount);

	if (!rv)
		rv = check_name(file);
	raise_limit();
	b->wanted_set = json_object();
	for (char **name = b->wanted; *name; name++)
		json_object_set_new_nocheck(b->wanted_set, *name, json_true());
	b->root_fd = rv ? rv : fsd_mount_root_open(mount);
	rv = b->root_fd < 0 ? b->root_fd : write_all(b);
	fsd_progress_clear(&b->progress);
	if (!rv)
		rv = fsd_output_commit(&b->output);
	if (!rv)
		print_summary(b);
	clear(b);
	if (b->root_fd >= 0)
		close(b->root_fd);
	json_decref(b->wanted_set);
	fsd_output_close(&b->output);
	return rv ? FSD_EXIT_FAILED : 0;
}

int fsd_cmd_backup(int argc, char **argv)
{
	const struct fsd_size_range rates = {.min_bytes = 1,
					     .max_bytes = UINT64_MAX,
					     .is_rate = true};
	struct fsd_backup b = {0};
	struct fsd_mountinfo mount;
	const char *arguments[2];
	char path[PATH_MAX];
	bool wants_progress = false;
	int c, first;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		wants_progress |= c == FSD_OPT_PROGRESS;
		b.is_via_copy |= c == FSD_OPT_VIA_COPY;
		if (c == FSD_OPT_RATE && !fsd_option_size("rate", optarg, &rates, &b.rate))
			return FSD_EXIT_USAGE;
	}
	first = optind + 2 < argc ? optind + 2 : argc; /* of the databases' names */
	b.wanted = argv + first;
	if (!fsd_two_arguments(first, argv, "MOUNTPOINT and a FILE", arguments))
		return FSD_EXIT_USAGE;
	if (fsd_client_find(arguments[0], path, &mount) || fsd_client_wants_databases(&mount))
		return FSD_EXIT_FAILED;
	b.mountpoint = path;
	b.data = mount.source;
	fsd_progress_init(&b.progress, wants_progress);
	fsd_warn_of_hidden_xattrs(mount.source);
	return back_up(&b, arguments[1], &mount);
}
