/* See import_survey.h. One walk judges each entry and adds it to the totals, from which the options, the room and the time follow. */
#include "setup/survey/import_survey.h"

#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include "backup/importable.h"
#include "backup/tree/holes.h"
#include "backup/tree/staging.h"
#include "base/parse.h"
#include "base/paths.h"
#include "client/cli.h"
#include "copies.h"
#include "scope.h"
#include "setup/data/access_lists.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/data/restored.h"
#include "walrepl.h"

#define LOG_BYTES (64U << 20)	/* the default of --log-size */
#define NODE_INODES 32		/* of a new node: its folders, its identity and its Raft log */
#define XATTR_OVERHEAD_BYTES 16 /* see WREP_XATTR_ROOM */
#define MIB(bytes) (((bytes) + (1U << 20) - 1) >> 20)

/* The costs of an import on a small virtual machine; docs/reference/setup.md lists them too. */
#define START_MS 3000.0
#define MS_PER_FILE 0.3
#define MS_PER_DIRECTORY 0.5
#define MS_PER_MIB 15.0
#define MS_PER_HOLE_MIB 5.0

/* A mount option that limits the size of files, and the largest file that it applies to. */
struct limit {
	const char *option;
	uint64_t default_bytes;
	uint64_t largest_bytes;
	const char *largest; /* as shown */
};

struct survey {
	struct fsd_job *job;
	int temp_fd;
	const char *place; /* the replicated directory that is being surveyed */
	const char *top;   /* where its files are */
	dev_t device;
	bool is_refused;

	struct limit of_files, of_databases;
	uint64_t files, directories;
	double inodes;
	uint64_t stored_bytes, hole_bytes, largest_stored_bytes;
	bool has_xattrs, has_warned_of_xattrs;
	bool is_in_etc; /* one of the directories */
};

static const char *shown(const struct survey *s, const char *path)
{
	char whole[2 * PATH_MAX], out[FSD_SHOWN_SIZE];

	snprintf(whole, sizeof(whole), "%s%s%s", s->top, path[0] ? "/" : "", path);
	return fsd_setup_text("%s", fsd_shown(whole, out));
}

static int refuse(struct survey *s, const char *path, const char *why)
{
	if (!s->is_refused)
		fsd_setup_fail("cannot import %s: %s", shown(s, path), why);
	s->is_refused = true;
	return FSD_WALK_STOP;
}

/* ---- the walk ----------------------------------------------------------------------------------- */

static int add_xattr(void *bytes, const char *name, const void *value, size_t size)
{
	*(size_t *)bytes += strlen(name) + size + XATTR_OVERHEAD_BYTES;
	return 0;
}

static int survey_attributes(struct survey *s, const struct fsd_entry *e)
{
	const bool is_mount_point = !e->path[0] && !strcmp(s->place, s->job->mountpoint);
	size_t bytes = 0;

	fsd_entry_each_xattr(e, add_xattr, &bytes);
	s->has_xattrs |= bytes && !is_mount_point;
	if (bytes > (is_mount_point ? 0 : WREP_XATTR_ROOM) && !s->has_warned_of_xattrs) {
		s->has_warned_of_xattrs = true;
		fsd_job_warn(s->job,
			     fsd_setup_text("%s loses extended attributes: a file keeps at most %d "
					    "bytes of them, and a mount point none.",
					    shown(s, e->path), WREP_XATTR_ROOM));
	}
	s->is_refused |= !fsd_access_lists_check(s->job, s->top, e);
	return s->is_refused ? FSD_WALK_STOP : 0;
}

/* The file's size plus that of its -wal, all of which a checkpoint may add to a database that is in use. */
static uint64_t size_with_wal(const struct fsd_entry *e)
{
	struct stat wal;

	return (uint64_t)e->st.st_size +
	       (fstatat(e->dir_fd, fsd_setup_text("%s-wal", e->name), &wal, AT_SYMLINK_NOFOLLOW)
			? 0
			: (uint64_t)wal.st_size);
}

static void count_file(struct survey *s, const struct fsd_entry *e, bool is_database, uint64_t size)
{
	struct limit *limit = is_database ? &s->of_databases : &s->of_files;
	const uint64_t stored = is_database ? size : fsd_holes_stored_bytes(&e->st);
	/* The names of a regular file share one copy. */
	const uint64_t names = is_database ? 1 : MAX(e->st.st_nlink, 1);

	if (size > limit->largest_bytes) {
		limit->largest_bytes = size;
		limit->largest = shown(s, e->path);
	}
	s->largest_stored_bytes = MAX(s->largest_stored_bytes, stored);
	s->stored_bytes += roundup(stored, FSD_DIRECTORY_BLOCK_BYTES) / names;
	/* A file of several pages has a second one, with their hashes. */
	s->inodes += (size > FSD_DIRECTORY_BLOCK_BYTES ? 2.0 : 1.0) / (double)names;
	s->hole_bytes += (size - MIN(size, stored)) / names;
}

static int survey_file(struct survey *s, const struct fsd_entry *e)
{
	struct wrep_image *image;
	int rv;

	if (wrep_is_unfit_encrypted_at(e->dir_fd, e->name))
		return refuse(
			s, e->path,
			"it " FSD_UNFIT_ENCRYPTED
			": convert it as docs/recipes/encryption.md describes, or move it out of the directory");
	rv = wrep_image_peek(&image, e->dir_fd, e->name, s->temp_fd);
	if (!rv) {
		count_file(s, e, wrep_image_is_database(image), wrep_image_size(image));
		wrep_image_close(image);
	} else if (rv == -EBUSY) { /* directory_users.h finds out whether that program stops */
		count_file(s, e, true, size_with_wal(e));
	} else if (fsd_name_leads_to(e->dir_fd, e->name, &e->st)) {
		return refuse(s, e->path, fsd_importable_why_unreadable(rv, 0));
	} else {
		return -ESTALE;
	}
	return 0;
}

static bool is_left(const struct survey *s, const struct fsd_entry *e)
{
	char whole[2 * PATH_MAX];

	if (!S_ISDIR(e->st.st_mode) || !s->job->plan.of[FSD_PLAN_LEAVE])
		return false;
	snprintf(whole, sizeof(whole), "%s/%s", s->place, e->path);
	return fsd_plan_has(&s->job->plan, FSD_PLAN_LEAVE, whole);
}

static int survey_entry(void *survey, struct fsd_entry *e)
{
	struct survey *s = survey;
	const char *why;
	int rv;

	if (s->is_refused)
		return FSD_WALK_STOP;
	if (fsd_importable_is_skipped(e, true) || is_left(s, e))
		return FSD_WALK_SKIP;
	why = fsd_importable_obstacle(e, s->device, !strcmp(s->place, s->job->mountpoint));
	if (why)
		return refuse(s, e->path, why);
	if (S_ISREG(e->st.st_mode) && fsd_importable_is_side_file(e->dir_fd, e->name) > 0)
		return 0;
	rv = S_ISREG(e->st.st_mode) ? survey_file(s, e) : 0;
	if (rv)
		return rv;
	s->inodes += !S_ISREG(e->st.st_mode);
	*(S_ISDIR(e->st.st_mode) ? &s->directories : &s->files) += 1;
	return S_ISLNK(e->st.st_mode) ? 0 : survey_attributes(s, e);
}

/* Refuses an entry that cannot be read. ESTALE does not count: the application still runs, so a name may keep changing. */
static void fail(void *survey, const char *path, int error)
{
	if (error != ESTALE)
		refuse(survey, path, strerror(error));
}

/* Checks and counts the files of the replicated directory `place`, or its restored ones. It may be missing. False after a
 * line. */
static bool survey_tree(struct survey *s, const char *place)
{
	const char *restored = fsd_restored_find(s->job, place),
		   *path = restored ? restored : place;
	AUTO_CLOSE const int fd = fsd_path_open(path, O_RDONLY | O_DIRECTORY);
	struct fsd_entry top = {.path = "", .dir_fd = fd, .name = "."};

	if (fd < 0 || fstat(fd, &top.st))
		return errno == ENOENT ||
		       fsd_setup_fail("cannot read %s: %s", path, strerror(errno));
	s->place = place;
	s->top = path;
	s->device = top.st.st_dev;
	if (!survey_attributes(s, &top))
		fsd_walk(&(struct fsd_walk){survey_entry, .fail = fail, .ctx = s}, fd);
	return !s->is_refused;
}

/* ---- the conclusions ---------------------------------------------------------------------------- */

/* The value of a mount option in the plan; "" if it has none, and NULL if the option is not set. */
static const char *option_value(const struct fsd_job *job, const char *name)
{
	const size_t len = strlen(name);
	const char *value = NULL;

	FSD_EACH_STRING(line, fsd_plan_list(&job->plan, FSD_PLAN_MOUNT_OPTION))
		if (!strncmp(line, name, len) && strchr("=", line[len]))
			value = line + len + (line[len] == '=');
	return value;
}

static void add_option(struct fsd_job *job, const char *line)
{
	fsd_plan_add(&job->plan, FSD_PLAN_MOUNT_OPTION, FSD_STRV(line));
}

/* Fits a size limit to the largest file. A default is raised so that the file can still grow by a quarter. The operator's own
 * limit stays, and is refused if it is too small. */
static bool fit_limit(struct fsd_job *job, const struct limit *limit)
{
	const char *given = option_value(job, limit->option), *why, *option;
	uint64_t bytes = limit->default_bytes, given_bytes;
	char size[FSD_QUANTITY_SIZE];

	while (bytes - bytes / 5 < limit->largest_bytes)
		bytes *= 2;
	option = fsd_setup_text("%s=%s", limit->option, fsd_size_text(bytes, size));
	if (given) /* the node's own check refuses a value that is no size */
		return fsd_size_parse(given, &given_bytes, &why) ||
		       given_bytes >= limit->largest_bytes ||
		       fsd_setup_fail("%s has %" PRIu64 " MiB, which is more than %s=%s allows: "
				      "move it out of the directory, or give --mount-option %s",
				      limit->largest, MIB(limit->largest_bytes), limit->option,
				      given, option);
	if (bytes == limit->default_bytes)
		return true;
	add_option(job, option);
	fsd_job_warn(job, fsd_setup_text("%s has %" PRIu64 " MiB, so setup adds --mount-option %s.",
					 limit->largest, MIB(limit->largest_bytes), option));
	return true;
}

static const char *downtime(const struct survey *s)
{
	const double ms = START_MS + MS_PER_FILE * (double)s->files +
			  MS_PER_DIRECTORY * (double)s->directories +
			  MS_PER_MIB * (double)(s->stored_bytes >> 20) +
			  MS_PER_HOLE_MIB * (double)(s->hole_bytes >> 20);
	const uint64_t seconds = roundup((uint64_t)(ms / 1000), 5);
	const bool is_long = seconds >= 120;

	return fsd_setup_text("about %" PRIu64 " %s for %" PRIu64 " MiB in %" PRIu64
			      " file%s, plus the application's stop and start",
			      is_long ? (seconds + 59) / 60 : seconds, is_long ? "minutes" : "s",
			      MIB(s->stored_bytes), s->files, s->files == 1 ? "" : "s");
}

/* Has the import of `path` yet to begin? Once it has, the files may be in either place, and the import itself judges them. */
static bool is_to_be_imported(const struct fsd_job *job, const char *path)
{
	if (job->stage == FSD_STAGE_PLANNED)
		return !job->plan.of[FSD_PLAN_JOIN];
	return job->stage == FSD_STAGE_MOVED && !fsd_places_is_moved(job, path) &&
	       fsd_plan_has(&job->plan, FSD_PLAN_IMPORTED, path) && !fsd_places_aside(job, path);
}

static bool conclude(const struct survey *s)
{
	struct fsd_job *job = s->job;
	const bool is_new = job->stage == FSD_STAGE_PLANNED;
	/* Until a file is committed, its pending writes and the Raft log each have a copy. */
	const struct fsd_directory_need need = {.bytes = s->stored_bytes +
							 2 * s->largest_stored_bytes +
							 (is_new ? LOG_BYTES : 0),
						.inodes = s->inodes + (is_new ? NODE_INODES : 0),
						.is_for_node = true};

	if (!fit_limit(job, &s->of_files) || !fit_limit(job, &s->of_databases) ||
	    !fsd_directory_has_room(fsd_job_data(job), need,
				    is_new ? ", or give --data a directory on another disk" : ""))
		return false;
	if (s->has_xattrs && !option_value(job, "xattrs"))
		add_option(job, "xattrs");
	if (s->is_in_etc)
		add_option(job, FSD_LOCAL_DPKG_FILES);
	if (job->application.kind)
		job->downtime = downtime(s);
	return true;
}

bool fsd_import_survey_check(struct fsd_job *job)
{
	const char *temp = fsd_temporary_directory();
	AUTO_CLOSE const int temp_fd = open(temp, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int temp_error = errno;
	struct survey s = {.job = job,
			   .temp_fd = temp_fd,
			   .of_files = {"max-file", WREP_FILE_BYTES_DEFAULT},
			   .of_databases = {"max-transaction", WREP_TRANSACTION_BYTES_DEFAULT}};
	bool imports = false;

	FSD_EACH_STRING(path, fsd_places_replicated(job)) {
		if (!is_to_be_imported(job, path))
			continue;
		if (temp_fd < 0)
			return fsd_setup_fail("cannot open %s for temporary files: %s: set TMPDIR",
					      temp, strerror(temp_error));
		if (!survey_tree(&s, path))
			return false;
		s.is_in_etc |= !strncmp(path, "/etc/", strlen("/etc/"));
		imports = true;
	}
	return !imports || conclude(&s);
}
