/* The steps of `backup`: open the output, get a temporary copy of the node's files (node_copy.h), pack it, and replace the earlier
 * backup unless that may be better. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "backup/node_copy.h"
#include "backup/staleness.h"
#include "backup/take/members.h"
#include "backup/tree/output.h"
#include "backup/tree/sink.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "base/instance.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/health.h"
#include "scope.h"

struct backup {
	const struct fsd_backup_request *request;
	struct fsd_output output;
	struct fsd_node_copy copy;
	struct fsd_staleness staleness; /* at the start */
	bool is_half_restored;		/* a restore was unfinished at some time of the backup */
	bool lacks_damaged;
};

#define NOT_A_DATABASE \
	"a backup is a tar file, and 'dqlitefs export' writes files that SQLite can open"

/* May the file be an earlier backup, even a damaged one? It is empty, or is named like one, or begins like one. */
static bool may_be_backup(const char *file, int fd)
{
	static const char *const compressions[] = {"\x28\xb5\x2f\xfd", "\x1f\x8b", "\xfd\x37zXZ",
						   "\x04\x22\x4d\x18"}; /* zstd, gzip, xz, lz4 */
	char head[512] = "";
	bool may = !pread(fd, head, sizeof(head), 0) || strstr(basename(file), ".tar") ||
		   !memcmp(head + 257, "ustar", 5); /* the magic of a tar header */

	for (size_t i = 0; i < sizeof(compressions) / sizeof(compressions[0]); i++)
		may |= !memcmp(head, compressions[i], strlen(compressions[i]));
	return may;
}

/* Refuses a backup file that is a database, or that it `replaces` and is no backup. Warns if it is named like a database. 0, or
 * -EEXIST after an error message. */
static int check_name(const char *file, bool replaces)
{
	static const char *const ends[] = {".db", ".db3", ".sqlite", ".sqlite3", ".sql"};
	const char *end = strrchr(file, '.');
	struct stat st;
	const bool is_file = strcmp(file, "-") != 0 && !stat(file, &st) && S_ISREG(st.st_mode);
	AUTO_CLOSE const int fd = is_file ? open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1;

	if (is_file && (fd < 0 || pread(fd, &(char){0}, 1, 0) < 0)) {
		fsd_complain("%s may be a database, and stays: %s: remove it, or give another name",
			     file, strerror(errno));
		return -EEXIST;
	}
	if (fd >= 0 && fsd_file_is_database(fd)) {
		fsd_complain("%s is a database, and stays: give another name; " NOT_A_DATABASE,
			     file);
		return -EEXIST;
	}
	if (fd >= 0 && replaces && !may_be_backup(file, fd)) {
		fsd_complain("%s is not a backup, and stays: remove it, or give another name",
			     file);
		return -EEXIST;
	}
	for (size_t i = 0; end && i < sizeof(ends) / sizeof(ends[0]); i++)
		if (!strcasecmp(end, ends[i]))
			fsd_complain("%s will not be a database: " NOT_A_DATABASE, file);
	return 0;
}

static bool has_content(const char *file)
{
	struct stat st;

	if (!strcmp(file, "-") || stat(file, &st))
		return false;
	return S_ISREG(st.st_mode) ? st.st_size > 0 : S_ISBLK(st.st_mode) || S_ISCHR(st.st_mode);
}

/* Refuses to replace the earlier backup if an unfinished restore or a damaged file may need it. 0, or -EEXIST after an error
 * message. */
static int spare_earlier_backup(const struct backup *b, bool would_replace)
{
	if (b->lacks_damaged && would_replace) {
		fsd_complain("%s is unchanged, because it may have the last good copy: give a new "
			     "name to back up the other files",
			     b->request->file);
		return -EEXIST;
	}
	if (!b->is_half_restored || !would_replace)
		return 0;
	fsd_complain(FSD_HALF_RESTORED
		     ", and %s is unchanged: finish that command, give a new name for a rescue "
		     "copy, or accept the files with 'dqlitefs app start %s --force'",
		     b->request->file, FSD_DIRECTORY_WORD(b->request->mountpoint));
	return -EEXIST;
}

/* Reports the backup's flaws. It is kept, because it may be the best that there is. 0, or -EUCLEAN after a line for each
 * flaw. */
static int report_flaws(const struct backup *b)
{
	if (b->is_half_restored)
		fsd_complain(FSD_HALF_RESTORED
			     ": %s has them, but only as a rescue copy; keep your earlier backups",
			     b->output.shown);
	if (b->lacks_damaged)
		fsd_complain("%s has the new backup, but without the damaged files: keep your "
			     "earlier backups",
			     b->output.shown);
	fsd_staleness_report(&b->staleness, b->output.shown);
	return b->is_half_restored || b->lacks_damaged || b->staleness.is_stale ? -EUCLEAN : 0;
}

/* Checks that the copy has each named database. 0, or -errno after an error message. */
static int find_wanted(const struct backup *b)
{
	if (b->copy.wanted && b->lacks_damaged) {
		fsd_complain("to back up only the other databases, list those after FILE");
		return -EIO;
	}
	for (char **name = b->request->wanted; *name; name++) {
		char framed[PATH_MAX + 2];
		struct fsd_sink place;
		struct stat st;

		snprintf(framed, sizeof(framed), "/%s/", *name);
		AUTO_CLOSE const int dir_fd =
			strstr(framed, "//") || strstr(framed, "/./") || strstr(framed, "/../")
				? -1
				: fsd_sink_find(&place, b->copy.fd, *name, false);
		AUTO_CLOSE const int fd =
			dir_fd < 0 ? -1 : fsd_name_open_file(dir_fd, place.name, &st);

		if (fd >= 0 && (!st.st_size || fsd_file_is_database(fd)))
			continue;
		fsd_complain("there is no database %s: 'dqlitefs status %s' lists the databases",
			     *name, b->request->mountpoint);
		return -ENOENT;
	}
	return 0;
}

/* Returns the keys for the list at the end of the tar file: its moment and its flaws. */
static json_t *describe(const struct backup *b)
{
	const struct fsd_mountinfo *mount = &b->request->mount;
	json_t *about =
		json_pack("{s:o, s:o*}", "index", fsd_number_json(b->copy.index), FSD_TOP_KEY,
			  b->copy.wanted || mount->folder[0] ? NULL
							     : fsd_saved_top_json(mount->source));
	json_t *paths, *unused;
	const char *path;

	fsd_staleness_date(&b->staleness, b->copy.taken, about);
	if (b->is_half_restored)
		json_object_set_new(about, FSD_TAR_HALF_RESTORED, json_true());
	if (!b->lacks_damaged)
		return about;
	paths = json_array();
	json_object_foreach(b->copy.damaged, path, unused)
	{
		json_array_append_new(paths, fsd_bytes_json(path));
	}
	json_object_set_new(about, FSD_TAR_OMITTED, paths);
	json_object_set_new(about, FSD_TAR_LACKS_DAMAGED, json_true());
	json_object_set_new(about, FSD_TAR_INCOMPLETE, json_true());
	return about;
}

/* Writes the whole tar file. 0, or -errno after an error message. */
static int write_all(struct backup *b, struct fsd_backed_up *out)
{
	const struct fsd_mountinfo *mount = &b->request->mount;
	int rv;

	b->staleness = fsd_staleness_ask(mount->source);
	b->copy.is_stale = b->staleness.is_stale;
	b->copy.spare_fd = b->output.dir_fd;
	rv = fsd_node_copy_make(&b->copy);
	if (rv && fsd_mount_is_dead(mount))
		fsd_complain("the daemon of %s has ended, so there is no new backup, and %s is "
			     "unchanged: start the node again, and repeat the command",
			     mount->mountpoint, b->output.shown);
	if (rv)
		return rv;
	b->is_half_restored |= b->copy.is_half_restored;
	b->lacks_damaged = json_object_size(b->copy.damaged);
	*out = (struct fsd_backed_up){.index = b->copy.index, .is_stdout = b->output.is_stdout};
	rv = find_wanted(b);
	if (!rv)
		rv = spare_earlier_backup(b, has_content(b->request->file));
	if (!rv && fsd_sink_has_lost()) { /* the copy lacks extended attributes */
		fsd_complain("nothing was written: set TMPDIR to another file system");
		rv = -EOPNOTSUPP;
	}
	if (!rv)
		rv = fsd_backup_write_tar(&b->copy, &b->output, describe(b), out);
	fsd_node_copy_end(&b->copy);
	return rv;
}

int fsd_backup(const struct fsd_backup_request *request, struct fsd_backed_up *out)
{
	const char *file = request->file;
	struct fsd_progress progress;
	struct backup b = {request,
			   .copy = {&request->mount, *request->wanted ? request->wanted : NULL,
				    request->rate, .progress = &progress},
			   .is_half_restored = fsd_restore_is_unfinished(request->mountpoint,
									 request->mount.source)};
	int rv = spare_earlier_backup(&b, has_content(file));

	if (rv)
		return rv;
	fsd_progress_init(&progress, request->wants_progress);
	rv = fsd_output_open(&b.output, file, &request->mount);
	if (!rv)
		rv = check_name(file, fsd_output_is_file(&b.output));
	if (!rv)
		rv = write_all(&b, out);
	fsd_progress_clear(&progress);
	if (!rv && fsd_output_is_file(&b.output) && has_content(file) &&
	    !fsd_staleness_may_replace(&b.staleness, out->index, file))
		rv = -EEXIST;
	if (!rv)
		rv = fsd_output_commit(&b.output);
	if (!rv)
		rv = report_flaws(&b);
	fsd_output_close(&b.output);
	return rv;
}
