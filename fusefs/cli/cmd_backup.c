/* dqlitefs backup MOUNTPOINT FILE [DATABASE...]: all databases as of one moment, and the files beside them; or these databases.
 *
 * The daemon lets all databases stand still for some milliseconds (wrep_quiesce()). Meanwhile a read transaction is begun in
 * each; they are open already. What is read in these is what the log says up to one entry, however long that takes, and
 * applications go on. Then come the other files, as they are by then: so a file that a row names is there, unless it was
 * removed since.
 */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/majority.h"
#include "cli/option_value.h"
#include "cli/output.h"
#include "cli/progress.h"
#include "cli/tar.h"
#include "cli/vanished.h"
#include "cli/xattr.h"
#include "copies.h"
#include "node/paths.h"
#include "raftlog.h"

#define ATTEMPTS 20    /* databases come and go */
#define LASTS_MS 2000  /* and one for each database */
#define STALE_TIMES 20 /* a file that is replaced again and again */
#define BEGINS_MS 1000 /* an SQLite writes the first pages of a database */
/* Besides those for the databases; the daemon keeps up to 128 from applications. */
#define OWN_DESCRIPTORS 16
#define DAEMON_DESCRIPTORS 192
#define PIECE (1u << 20)

struct database {
	char *name;
	struct wrep_view *view;
	struct stat st;
	bool listed; /* it was there when all stood still */
};

struct backup {
	const char *mountpoint, *data;
	char **wanted; /* names of databases, NULL behind the last; none: all, and the other files */
	json_t *wanted_set; /* the same names */
	struct fsd_output output;
	struct fsd_tar *tar;
	struct database *databases; /* by name */
	size_t count;
	json_t *directories; /* those that are written: a set of paths */
	json_t *local; /* globs of files that are a node's alone */
	uint64_t index, rate, begun_ms;
	uint64_t file_bytes; /* of the regular files, at the start */
	unsigned files;
	struct fsd_progress progress;
};

/* ---- the databases, as of one moment -------------------------------------------------------------- */

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct database *)a)->name, ((const struct database *)b)->name);
}

static struct database *find(const struct backup *b, const char *name)
{
	const struct database key = {.name = (char *)name};

	return b->count ? bsearch(&key, b->databases, b->count, sizeof(key), by_name) : NULL;
}

static void forget(struct database *d)
{
	wrep_view_close(d->view);
	free(d->name);
}

/* `advice` helps where another node has a copy, or it is not damaged. */
static void complain_of(const struct backup *b, const char *name, const char *problem,
			const char *advice)
{
	char path[2 * PATH_MAX];
	int fd;

	snprintf(path, sizeof(path), "%s/%s", b->mountpoint, name);
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0 && errno == EBADMSG)
		fsd_complain("%s is damaged, and no other node has a copy: restore it from an "
			     "earlier backup, or list the other databases after FILE to back up "
			     "only those",
			     name);
	else
		fsd_complain("cannot read %s: %s%s", name, problem, advice);
	if (fd >= 0)
		close(fd);
}

/* 1: it is open; 0: it is none any more; -errno after a line. */
static int open_database(const struct backup *b, const char *name, struct database *out)
{
	char path[2 * PATH_MAX], problem[WREP_PROBLEM_SIZE] = "";
	int rv;

	snprintf(path, sizeof(path), "%s/%s", b->mountpoint, name);
	rv = lstat(path, &out->st) ? -errno : 0;
	if (!rv)
		rv = wrep_view_open(&out->view, path, problem);
	if (!rv)
		return 1;
	if (access(path, F_OK) && errno == ENOENT)
		return 0;
	complain_of(b, name, problem[0] ? problem : strerror(-rv), "");
	return rv;
}

static bool is_wanted(const struct backup *b, const char *name)
{
	return !*b->wanted || json_object_get(b->wanted_set, name);
}

/* Is the item to be backed up? Not an ordinary file that is damaged, or behind. */
static bool is_database_item(const struct backup *b, const json_t *item)
{
	char *name;
	bool is;

	if (!strcmp(json_string_value(json_object_get(item, "mode")), "file"))
		return false;
	name = fsd_bytes_of(json_object_get(item, "name"));
	is = !name || is_wanted(b, name); /* without memory it fails later */
	free(name);
	return is;
}

/* Are those there that were asked for? 0; -ENOENT after a line. */
static int find_wanted(const struct backup *b)
{
	for (char **wanted = b->wanted; *wanted; wanted++)
		if (!find(b, *wanted)) {
			fsd_complain("there is no database %s: 'dqlitefs status %s' lists the "
				     "databases",
				     *wanted, b->mountpoint);
			return -ENOENT;
		}
	return 0;
}

/* Is a database that was asked for in the directory `path`? */
static bool leads_to_wanted(const struct backup *b, const char *path)
{
	const size_t len = strlen(path);
	char **wanted = b->wanted;

	while (*wanted && (strncmp(*wanted, path, len) || (*wanted)[len] != '/'))
		wanted++;
	return *wanted || !*b->wanted;
}

/* Take `listed`, what the daemon says there is, for what is to be backed up, and open what is not open yet. 0 or -errno. */
static int take_list(struct backup *b, const json_t *listed)
{
	struct database *now = calloc(json_array_size(listed) + 1, sizeof(*now));
	size_t n = 0, i;
	json_t *item;
	int rv = now ? 0 : -ENOMEM;

	json_array_foreach(listed, i, item)
	{
		struct database *known;

		if (rv < 0 || !is_database_item(b, item))
			continue;
		now[n].name = fsd_bytes_of(json_object_get(item, "name"));
		known = now[n].name ? find(b, now[n].name) : NULL;
		if (known && known->view) {
			now[n].view = known->view;
			now[n].st = known->st;
			known->view = NULL;
			rv = 1;
		} else {
			rv = now[n].name ? open_database(b, now[n].name, &now[n]) : -ENOMEM;
		}
		if (rv > 0)
			n++;
		else
			free(now[n].name);
	}
	for (i = 0; i < b->count; i++)
		forget(&b->databases[i]);
	free(b->databases);
	b->databases = now;
	b->count = n;
	if (n)
		qsort(now, n, sizeof(*now), by_name);
	return rv < 0 ? rv : 0;
}

/* Are all of those open? */
static bool is_all_open(struct backup *b, const json_t *listed)
{
	json_t *item;
	size_t i;

	for (i = 0; i < b->count; i++)
		b->databases[i].listed = false;
	json_array_foreach(listed, i, item)
	{
		const bool counts = is_database_item(b, item);
		char *name = counts ? fsd_bytes_of(json_object_get(item, "name")) : NULL;
		struct database *known = name ? find(b, name) : NULL;

		if (known)
			known->listed = true;
		free(name);
		if (!known && counts)
			return false;
	}
	return true;
}

typedef int step_fn(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE]);

static int each_listed(struct backup *b, step_fn *step)
{
	char problem[WREP_PROBLEM_SIZE] = "";
	int rv = 0;

	for (size_t i = 0; i < b->count && !rv; i++) {
		rv = b->databases[i].listed ? step(b->databases[i].view, problem) : 0;
		if (rv)
			fsd_complain("cannot read %s: %s", b->databases[i].name, problem);
	}
	return rv;
}

/* 1: all are in their transactions, as of b->index; 0: others are there now, and open; -errno after a line. While the
 * databases stand still none can be opened, nor closed. */
static int try_to_begin(struct backup *b)
{
	json_t *still = fsd_client_call(b->data, json_pack("{s:s, s:i, s:o}", "command", "quiesce",
							   "lasts_ms", LASTS_MS + (int)b->count,
							   "opened", fsd_number_json(b->count)));
	const json_t *listed = json_object_get(still, "databases");
	const bool begins = still && is_all_open(b, listed);
	json_t *end;
	int rv;

	if (!still)
		return -EIO;
	b->index = fsd_number_of(json_object_get(still, "index"));
	rv = begins ? each_listed(b, wrep_view_hold) : 0;
	end = fsd_client_call(b->data, json_pack("{s:s, s:O}", "command", "resume", "ticket",
						 json_object_get(still, "ticket")));
	if (!rv && !end)
		rv = -EIO;
	if (!rv && begins)
		rv = each_listed(b, wrep_view_begin);
	if (!rv)
		rv = take_list(b, listed);
	json_decref(b->local);
	b->local = json_incref(json_object_get(still, "local"));
	json_decref(still);
	json_decref(end);
	return rv ? rv : begins;
}

static bool has_descriptors(const char *whose, uint64_t needed, uint64_t limit)
{
	if (needed > limit)
		fsd_complain(
			"a backup opens all its databases at once, so %s needs %" PRIu64
			" file descriptors, and its limit is %" PRIu64
			": raise that (ulimit -Hn, or LimitNOFILE= of a service), or name fewer "
			"databases after FILE",
			whose, needed, limit);
	return needed <= limit;
}

/* Refuses before the daemon runs out of them, which would fail its applications too. 0; -EMFILE after a line. */
static int check_descriptors(const struct backup *b, const json_t *listed)
{
	json_t *item, *daemon = fsd_client_ask(b->data, json_pack("{s:s}", "command", "pid"));
	const uint64_t limit = fsd_number_of(json_object_get(daemon, "descriptor_limit"));
	uint64_t own = OWN_DESCRIPTORS, daemons = DAEMON_DESCRIPTORS;
	size_t i;

	json_decref(daemon);
	json_array_foreach(listed, i, item)
	{
		const bool is_wal = !strcmp(json_string_value(json_object_get(item, "mode")), "wal");

		if (!is_database_item(b, item))
			continue;
		own += is_wal ? 4 : 2;
		daemons += is_wal ? 9 : 3; /* with the write fence */
	}
	if (limit && !has_descriptors("the daemon", daemons, limit))
		return -EMFILE;
	return has_descriptors("this command", own, (uint64_t)sysconf(_SC_OPEN_MAX)) ? 0 : -EMFILE;
}

static int begin(struct backup *b)
{
	json_t *status = fsd_client_call(b->data, json_pack("{s:s}", "command", "status"));
	const json_t *listed = json_object_get(status, "databases");
	int rv = status ? check_descriptors(b, listed) : -EIO;

	if (!rv)
		rv = take_list(b, listed);
	b->file_bytes = fsd_number_of(json_object_get(json_object_get(status, "files"), "bytes"));
	json_decref(status);
	if (!rv)
		rv = find_wanted(b);
	for (int i = 0; i < ATTEMPTS && rv >= 0; i++) {
		rv = try_to_begin(b);
		if (rv)
			return rv < 0 ? rv : find_wanted(b);
	}
	if (rv >= 0)
		fsd_complain("databases are constantly being created and removed: try again");
	return rv < 0 ? rv : -EAGAIN;
}

/* ---- what is written ------------------------------------------------------------------------------ */

static int put(struct backup *b, const void *bytes, size_t len)
{
	int rv = fsd_tar_put(b->tar, bytes, len);
	uint64_t due;

	b->progress.passed += len;
	fsd_progress_show(&b->progress, 0);
	if (b->rate) {
		due = b->begun_ms + b->progress.passed * 1000 / b->rate;
		while (rlog_clock_ms() < due)
			usleep(10000);
	}
	return rv;
}

static int put_database(struct backup *b, struct database *d)
{
	char problem[WREP_PROBLEM_SIZE] = "", path[2 * PATH_MAX];
	const void *page;
	size_t len = 1;
	int rv;

	/* Its directories may have gone since it was opened. `restore` makes them. */
	snprintf(path, sizeof(path), "%s", d->name);
	for (char *slash; (slash = strrchr(path, '/'));) {
		*slash = '\0';
		json_object_set_new_nocheck(b->directories, path, json_true());
	}
	snprintf(path, sizeof(path), "%s/%s", b->mountpoint, d->name);
	fsd_tar_take_xattrs(b->tar, path);
	rv = fsd_tar_add(b->tar, d->name, &d->st, wrep_view_size(d->view), NULL);
	while (!rv && len) {
		rv = wrep_view_next(d->view, &page, &len, problem);
		if (rv)
			complain_of(b, d->name, problem,
				    "; try again, preferably on a follower");
		else if (len)
			rv = put(b, page, len);
	}
	wrep_view_close(d->view);
	d->view = NULL;
	return rv;
}

/* Those first that keep writers out as long as they are read. */
static int put_databases(struct backup *b)
{
	int rv = 0;

	for (int keeps_out = 1; keeps_out >= 0; keeps_out--)
		for (size_t i = 0; i < b->count && !rv; i++)
			if (b->databases[i].view &&
			    wrep_view_keeps_writers_out(b->databases[i].view) == keeps_out)
				rv = put_database(b, &b->databases[i]);
	return rv;
}

/* As long as its header says, whatever becomes of it. */
static int put_content(struct backup *b, const char *path, int fd, const struct stat *st)
{
	static char bytes[PIECE];
	struct stat now;
	int rv = 0;

	for (uint64_t left = (uint64_t)st->st_size; left && !rv;) {
		size_t want = left < PIECE ? (size_t)left : PIECE;
		ssize_t got = read(fd, bytes, want);

		if (got < 0) {
			fsd_complain("cannot read %s: %s", path, strerror(errno));
			return -EIO;
		}
		if (!got) /* it was cut meanwhile */
			memset(bytes, 0, want);
		rv = put(b, bytes, got ? (size_t)got : want);
		left -= got ? (size_t)got : want;
	}
	if (!rv && st->st_size &&
	    (fstat(fd, &now) || now.st_size != st->st_size ||
	     memcmp(&now.st_mtim, &st->st_mtim, sizeof(now.st_mtim)))) {
		fsd_progress_clear(&b->progress);
		fsd_complain("%s changed while it was read", path);
	}
	return rv;
}

static bool has_header(int fd)
{
	char head[16] = "";

	return pread(fd, head, sizeof(head), 0) == sizeof(head) &&
	       !memcmp(head, "SQLite format 3", sizeof(head));
}

/* Is it one, or about to be? An SQLite makes the -journal before it writes the first page, and others may see nothing of
 * that until it is committed. So what has content, and no -journal any more, has its header now, or is none. */
static bool is_database(int fd, const char *path)
{
	const uint64_t until_ms = rlog_clock_ms() + BEGINS_MS;
	char journal[2 * PATH_MAX];
	bool begins;

	snprintf(journal, sizeof(journal), "%s-journal", path);
	for (;;) {
		begins = !access(journal, F_OK);
		if (has_header(fd))
			return true;
		if (!begins || rlog_clock_ms() >= until_ms)
			return false;
		usleep(1000);
	}
}

static int put_file(struct backup *b, const char *path, const char *from)
{
	int fd = -1, rv = 0;
	struct stat st;

	errno = ESTALE;
	for (int i = 0; i < STALE_TIMES && fd < 0 && errno == ESTALE; i++)
		fd = fsd_path_open(from, O_RDONLY);
	if (fd < 0 || fstat(fd, &st)) {
		rv = errno != ESTALE && fsd_has_vanished(errno) ? 0 : -errno;
		if (rv)
			fsd_complain("cannot read %s: %s", path, strerror(-rv));
	} else if (S_ISREG(st.st_mode) && !is_database(fd, from)) { /* else it is newer */
		fsd_tar_take_xattrs(b->tar, from);
		rv = fsd_tar_add(b->tar, path, &st, (uint64_t)st.st_size, NULL);
		if (!rv)
			rv = put_content(b, path, fd, &st);
		b->files++;
	}
	if (fd >= 0)
		close(fd);
	return rv;
}

static int put_link(struct backup *b, const char *path, const char *from, const struct stat *st)
{
	char target[PATH_MAX];
	ssize_t len = readlink(from, target, sizeof(target) - 1);

	if (len < 0 && (fsd_has_vanished(errno) || errno == EINVAL))
		return 0;
	if (len < 0) {
		fsd_complain("cannot read %s: %s", path, strerror(errno));
		return -EIO;
	}
	target[len] = '\0';
	b->files++;
	return fsd_tar_add(b->tar, path, st, 0, target);
}

/* Is it a database's, or this node's alone? */
static bool is_left_out(const struct backup *b, const char *path, const char *name)
{
	size_t length, i;
	json_t *glob;

	if (find(b, path) || json_object_get(b->directories, path) || !strcmp(path, FSD_TAR_LIST) ||
	    wrep_is_side_file(path, &length))
		return true;
	json_array_foreach(b->local, i, glob)
	{
		char *pattern = fsd_bytes_of(glob);
		bool matches = pattern && !fnmatch(pattern, name, 0);

		free(pattern);
		if (matches)
			return true;
	}
	return false;
}

/* Each directory is written once, by the first walk that meets it. A name is of one kind in the backup, whatever it has
 * become meanwhile. */
static int put_directory(struct backup *b, FTS *fts, FTSENT *f, const char *path)
{
	if (find(b, path) || !leads_to_wanted(b, path))
		return fts_set(fts, f, FTS_SKIP);
	if (json_object_get(b->directories, path))
		return 0;
	json_object_set_new_nocheck(b->directories, path, json_true());
	fsd_tar_take_xattrs(b->tar, f->fts_accpath);
	return fsd_tar_add(b->tar, path, f->fts_statp, 0, NULL);
}

static int put_rest(struct backup *b, FTS *fts, FTSENT *f, bool directories)
{
	const char *path = f->fts_path + strlen(b->mountpoint);

	path += *path == '/';
	if (f->fts_info == FTS_DNR || f->fts_info == FTS_ERR || f->fts_info == FTS_NS) {
		if (*path && fsd_has_vanished(f->fts_errno))
			return 0;
		fsd_complain("cannot read %s: %s", f->fts_path, strerror(f->fts_errno));
		return -EIO;
	}
	if (!*path || f->fts_info == FTS_DP)
		return 0;
	if (f->fts_info == FTS_D)
		return put_directory(b, fts, f, path);
	if (directories || is_left_out(b, path, f->fts_name))
		return 0;
	if (f->fts_info == FTS_F)
		return put_file(b, path, f->fts_accpath);
	return f->fts_info == FTS_SL || f->fts_info == FTS_SLNONE
		       ? put_link(b, path, f->fts_accpath, f->fts_statp)
		       : 0;
}

static int compare_names(const FTSENT **a, const FTSENT **b)
{
	return strcmp((*a)->fts_name, (*b)->fts_name);
}

/* The directories alone, or all that is not written yet. */
static int walk(struct backup *b, bool directories)
{
	char *const roots[] = {(char *)b->mountpoint, NULL};
	FTS *fts = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, compare_names);
	FTSENT *f;
	int rv = 0;

	if (!fts) {
		fsd_complain("cannot read %s: %s", b->mountpoint, strerror(errno));
		return -EIO;
	}
	while (!rv && (errno = 0, f = fts_read(fts)))
		rv = put_rest(b, fts, f, directories);
	if (!rv && errno) {
		rv = -errno;
		fsd_complain("cannot read %s: %s", b->mountpoint, strerror(-rv));
	}
	fts_close(fts);
	return rv;
}

static int write_all(struct backup *b)
{
	char when[32];
	const time_t now = time(NULL);
	uint64_t bytes = *b->wanted ? 0 : b->file_bytes;
	int rv;

	strftime(when, sizeof(when), "%Y-%m-%dT%H:%M:%SZ", gmtime(&now));
	for (size_t i = 0; i < b->count; i++)
		bytes += wrep_view_size(b->databases[i].view);
	fsd_progress_begin(&b->progress, "backing up", bytes, NULL);
	rv = walk(b, true);
	if (!rv)
		rv = put_databases(b);
	if (!rv && !*b->wanted)
		rv = walk(b, false);
	if (!rv)
		rv = fsd_tar_finish(b->tar, json_pack("{s:s, s:o}", "taken", when, "index",
						      fsd_number_json(b->index)));
	return rv;
}

/* ---- the command ---------------------------------------------------------------------------------- */

static void clear(struct backup *b)
{
	for (size_t i = 0; i < b->count; i++)
		forget(&b->databases[i]);
	free(b->databases);
	json_decref(b->local);
	json_decref(b->directories);
	json_decref(b->wanted_set);
	fsd_tar_free(b->tar);
	fsd_output_close(&b->output);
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

static int back_up(struct backup *b, const char *file, const struct fsd_mountinfo *mount)
{
	int rv = fsd_output_open(&b->output, file, mount);

	raise_limit();
	b->wanted_set = json_object();
	for (char **name = b->wanted; *name; name++)
		json_object_set_new_nocheck(b->wanted_set, *name, json_true());
	if (!rv)
		rv = begin(b);
	if (!rv) {
		fsd_warn_without_majority(b->data);
		b->directories = json_object();
		b->tar = fsd_tar_write(b->output.fd, b->output.shown);
		rv = b->tar ? write_all(b) : -EIO;
	}
	fsd_progress_clear(&b->progress);
	if (!rv)
		rv = fsd_output_commit(&b->output);
	if (!rv)
		fprintf(b->output.is_stdout ? stderr : stdout,
			"backed up %zu database%s as of log index %" PRIu64
			", and %u other file%s, %" PRIu64 " MiB\n",
			b->count, b->count == 1 ? "" : "s", b->index, b->files,
			b->files == 1 ? "" : "s", b->progress.passed >> 20);
	clear(b);
	return rv ? FSD_EXIT_FAILED : 0;
}

int fsd_cmd_backup(int argc, char **argv)
{
	const struct fsd_size_range rates = {.min_bytes = 1,
					     .max_bytes = UINT64_MAX,
					     .is_rate = true};
	struct backup b = {.begun_ms = rlog_clock_ms()};
	struct fsd_mountinfo mount;
	const char *arguments[2];
	char path[PATH_MAX];
	bool wants_progress = false;
	int c, first;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		wants_progress |= c == FSD_OPT_PROGRESS;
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
	fsd_xattr_hidden(mount.source);
	return back_up(&b, arguments[1], &mount);
}
