/* The daemon pauses the writers of all databases for some milliseconds (wrep_quiesce()). Meanwhile this command begins a read
 * transaction in each, which shows the state as of one Raft log entry while applications continue. The other files follow, and
 * each that existed then has to be unchanged (inventory.h), or only longer (growth.h). So a file that a row names is in the backup.
 * The daemon hands over most directories and small files in bulk, and walks through the mount find the rest.
 *
 * All of that goes by names, so programs can disturb it: another node renames a database that is being read, a transaction
 * does not end, a file changes before the walk reads it. The backup then starts over by another way, which depends on no
 * name and no lock: it takes a base as the archive does, applies the Raft log to it in a temporary directory, and packs that.
 * It takes that way at once if its locks could fail a writer (writers.h).
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "backup/staleness.h"
#include "backup/take/databases.h"
#include "backup/take/disturbance.h"
#include "backup/take/job.h"
#include "backup/take/through_mount.h"
#include "backup/take/via_copy.h"
#include "backup/tree/destination.h"
#include "backup/tree/growth.h"
#include "backup/tree/output.h"
#include "backup/tree/staging.h"
#include "backup/tree/tar.h"
#include "backup/tree/walk.h"
#include "backup/writers.h"
#include "base/escape.h"
#include "base/instance.h"
#include "base/json.h"
#include "base/owners.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "client/progress.h"
#include "raftlog.h"
#include "scope.h"

/* Forgets what one attempt at the backup has read and written. */
static void clear(struct fsd_backup *b)
{
	fsd_backup_close_databases(b);
	json_decref(b->local);
	json_decref(b->directories);
	fsd_repairs_clear(&b->repairs);
	json_decref(TAKE_POINTER(b->damaged));
	json_decref(TAKE_POINTER(b->listed_directories));
	json_decref(TAKE_POINTER(b->settled));
	json_decref(b->owed);
	json_decref(b->inventory);
	json_decref(b->firsts);
	json_decref(b->regular);
	fsd_tar_free(b->tar);
	fsd_growth_free(TAKE_POINTER(b->growth));
	b->regular = b->firsts = b->local = b->directories = b->owed = b->inventory = NULL;
	b->tar = NULL;
	b->databases_written = b->files = 0;
	b->is_incomplete = false;
}

static int start_over(struct fsd_backup *b)
{
	int rv = -ESPIPE;

	clear(b);
	fsd_progress_clear(&b->progress);
	if (fsd_output_rewind(&b->output))
		rv = fsd_backup_read_via_copy(b);
	else
		fsd_complain("cannot start over on %s: write to a file, or give --via-copy",
			     b->output.shown);
	if (rv)
		fsd_complain("the backup could not be read through the mount: %s", b->why);
	return rv;
}

/* Would reading through the mount lock an application's writer out, and is the other way open? Then `why` says so. A stale
 * node has no writer, and may refuse a copy. */
static bool spares_writer(struct fsd_backup *b, const json_t *listed)
{
	json_auto_t *names = fsd_writers_to_spare(b->mount, b->root_fd, listed);
	const char *name;
	json_t *unused;

	json_object_foreach(names, name, unused)
	{
		if (fsd_backup_is_wanted(b, name))
			return !b->staleness.is_stale && fsd_backup_can_copy(b) &&
			       fsd_backup_disturbed(b, "%s is in use, and not in WAL mode", name);
	}
	return false;
}

static int write_all(struct fsd_backup *b)
{
	json_auto_t *status = fsd_client_call(b->data, json_pack("{s:s}", "command", "status"));
	const json_t *listed = json_object_get(status, "databases");
	int rv;

	if (!status)
		return -EIO;
	fsd_client_text(status, "node", b->node);
	fsd_owners_of_status(status, &b->owners);
	fsd_backup_note_sizes(b, status);
	b->staleness = fsd_staleness_ask(b->data);
	fsd_staleness_warn(&b->staleness);
	rv = b->is_via_copy || spares_writer(b, listed)
		     ? fsd_backup_read_via_copy(b)
		     : fsd_backup_read_through_mount(b, listed,
						     fsd_number_at(status, "applied_index"));
	return rv == FSD_DISTURBED ? start_over(b) : rv;
}

static void summarize(const struct fsd_backup *b, struct fsd_backed_up *out)
{
	*out = (struct fsd_backed_up){.index = b->index,
				      .bytes = b->progress.passed,
				      .databases = b->databases_written,
				      .files = b->files,
				      .is_stdout = b->output.is_stdout};
	if (b->is_via_copy)
		memcpy(out->why, b->why, sizeof(out->why));
}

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

/* Refuses to replace `file` if an unfinished restore or a damaged file may need that very backup. 0, or -EEXIST after an
 * error message. */
static int spare_earlier_backup(const struct fsd_backup *b, const char *file, bool would_replace)
{
	if (json_object_size(b->damaged) && would_replace) {
		fsd_complain("%s is unchanged, because it may have the last good copy: give a new "
			     "name to back up the other files",
			     file);
		return -EEXIST;
	}
	if (!b->is_half_restored || !would_replace)
		return 0;
	fsd_complain(FSD_HALF_RESTORED
		     ", and %s is unchanged: finish that command, give a new name for a rescue "
		     "copy, or accept the files with 'dqlitefs app start %s --force'",
		     file, FSD_DIRECTORY_WORD(b->mountpoint));
	return -EEXIST;
}

/* Reports the backup's flaws. It is kept, because it may be the best that there is. 0, or -EUCLEAN after a line for each
 * flaw. */
static int report_flaws(const struct fsd_backup *b)
{
	if (b->is_half_restored)
		fsd_complain(FSD_HALF_RESTORED
			     ": %s has them, but only as a rescue copy; keep your earlier backups",
			     b->output.shown);
	if (b->is_incomplete)
		fsd_complain("%s has the new backup with all databases, but its other files may "
			     "not match them: repeat it with --via-copy, which needs %" PRIu64
			     " MiB in a writable TMPDIR (now %s)",
			     b->output.shown, fsd_backup_room_for_copy(b) >> 20,
			     fsd_temporary_directory());
	if (json_object_size(b->damaged))
		fsd_complain("%s has the new backup, but without the damaged files: keep your "
			     "earlier backups",
			     b->output.shown);
	return b->is_half_restored || b->is_incomplete || json_object_size(b->damaged) ? -EUCLEAN
										       : 0;
}

static int back_up(struct fsd_backup *b, const char *file, const struct fsd_mountinfo *mount,
		   struct fsd_backed_up *out)
{
	int rv;

	b->is_half_restored = fsd_restore_is_unfinished(b->mountpoint, b->data);
	rv = spare_earlier_backup(b, file, has_content(file));
	if (rv)
		return rv;
	rv = fsd_output_open(&b->output, file, mount);
	if (!rv)
		rv = check_name(file, fsd_output_is_file(&b->output));
	fsd_raise_descriptor_limit(); /* each database takes some */
	b->wanted_set = json_object();
	for (char **name = b->wanted; *name; name++)
		json_object_set_new_nocheck(b->wanted_set, *name, json_true());
	b->root_fd = rv ? rv : fsd_mount_root_open(mount);
	if (b->root_fd >= 0)
		fsd_backup_open_copied(b);
	rv = b->root_fd < 0 ? b->root_fd : write_all(b);
	fsd_progress_clear(&b->progress);
	if (rv && b->root_fd >= 0 && fsd_mount_is_dead(mount))
		fsd_complain("the daemon of %s has ended, so there is no new backup, and %s is %s: "
			     "start the node again, and repeat the command",
			     mount->mountpoint, b->output.shown,
			     fsd_output_can_rewind(&b->output) ? "unchanged" : "incomplete");
	if (!rv)
		rv = spare_earlier_backup(b, file,
					  fsd_output_can_rewind(&b->output) && has_content(file));
	if (!rv && fsd_output_is_file(&b->output) && has_content(file) &&
	    !fsd_staleness_may_replace(&b->staleness, b->index, file))
		rv = -EEXIST;
	if (!rv)
		rv = fsd_output_commit(&b->output);
	if (!rv)
		rv = report_flaws(b);
	if (!rv)
		summarize(b, out);
	clear(b);
	if (b->root_fd >= 0)
		close(b->root_fd);
	json_decref(b->wanted_set);
	fsd_output_close(&b->output);
	return rv;
}

int fsd_backup(const struct fsd_backup_request *request, struct fsd_backed_up *out)
{
	struct fsd_backup b = {.mountpoint = request->mountpoint,
			       .mount = &request->mount,
			       .data = request->mount.source,
			       .repairs.data = request->mount.source,
			       .is_via_copy = request->is_via_copy,
			       .wanted = request->wanted,
			       .rate = request->rate};

	fsd_progress_init(&b.progress, request->wants_progress);
	fsd_warn_of_hidden_xattrs(b.data);
	return back_up(&b, request->file, &request->mount, out);
}
