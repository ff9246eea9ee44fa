/* See via_copy.h. */
#include "backup/take/via_copy.h"

#include <errno.h>
#include <inttypes.h>
#include <time.h>
#include "backup/backup.h"
#include "backup/point_in_time.h"
#include "backup/take/damage.h"
#include "backup/take/databases.h"
#include "backup/take/disturbance.h"
#include "backup/take/members.h"
#include "backup/tree/staging.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/progress.h"
#include "scope.h"

/* Fills `copy` with all files as of one entry. 0, or -errno after an error message. */
static int make_copy(struct fsd_backup *b, const struct fsd_staging *copy, struct fsd_restored *out)
{
	struct fsd_staging archive;
	const struct fsd_restore_request request = {.from.dir = archive.path,
						    .moment.kind = FSD_MOMENT_LAST,
						    .progress = &b->progress};
	int rv = fsd_staging_begin_temporary(&archive);

	if (rv)
		return rv;
	fsd_backup_begin_pacing(b);
	fsd_progress_begin(&b->progress, "copying", b->file_bytes + b->database_bytes, NULL);
	rv = fsd_archiver_once(b->data, archive.fd, fsd_backup_has_read, b);
	if (!rv)
		rv = fsd_restore_moment_in(&request, copy, out);
	else
		*out = (struct fsd_restored){.from_ms = (int64_t)time(NULL) * 1000};
	fsd_staging_end(&archive, false);
	return rv < 0 ? rv : 0;
}

bool fsd_backup_copy_node(const char *data, const json_t *status, struct fsd_staging *copy)
{
	struct fsd_backup b = {.data = data};
	struct fsd_restored copied = {0};
	int rv;

	fsd_progress_init(&b.progress, false);
	fsd_backup_note_sizes(&b, status);
	if (!fsd_backup_can_copy(&b) || fsd_staging_begin_temporary(copy))
		return false;
	rv = make_copy(&b, copy, &copied);
	fsd_progress_clear(&b.progress);
	json_decref(copied.omitted);
	if (rv)
		fsd_staging_end(copy, false);
	return !rv;
}

/* Leaves out the wanted files that the copy lacks. The mount tells why. 0, or -errno after an error message. */
static int leave_out_omitted(struct fsd_backup *b, json_t *omitted)
{
	const char *path;
	json_t *unused;

	b->damaged = json_object();
	json_object_foreach(omitted, path, unused)
	{
		const char *why;
		int rv;

		if (!fsd_backup_is_wanted(b, path))
			continue;
		why = fsd_backup_await_repair(b, path);
		rv = fsd_backup_leave_out(b, path,
					  why ? why
					      : "its repair came too late: repeat the backup");
		if (rv)
			return rv;
	}
	return 0;
}

static int put_wanted(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return fsd_backup_put_directory(b, e);
	return fsd_backup_is_wanted(b, e->path) ? fsd_backup_put_rest(b, e) : 0;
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
	b->has_torn_database = copied->has_torn_database;
	b->is_half_restored |= copied->restore_began_s != 0;
	if (!rv)
		rv = fsd_backup_begin_tar(b, b->file_bytes + b->database_bytes);
	if (!rv)
		rv = fsd_backup_walk(b, put_wanted, false);
	if (!rv && *b->wanted &&
	    b->databases_written + b->files < json_object_size(b->wanted_set)) {
		fsd_complain("give each database as 'dqlitefs status %s' lists it", b->mountpoint);
		rv = -ENOENT;
	}
	return rv ? rv : fsd_backup_finish_tar(b, (time_t)(copied->from_ms / 1000));
}

int fsd_backup_read_via_copy(struct fsd_backup *b)
{
	const int mount_fd = b->root_fd;
	struct fsd_restored copied = {0};
	struct fsd_staging copy;
	int rv;

	if (fsd_backup_lacks_room_for_copy(b)) {
		fsd_complain("a temporary copy needs %" PRIu64 " MiB in %s: set TMPDIR to a "
			     "directory with that much room, beyond any reserve for commits",
			     fsd_backup_room_for_copy(b) >> 20, fsd_temporary_directory());
		return -ENOSPC;
	}
	rv = fsd_staging_begin_temporary(&copy);
	if (rv)
		return rv;
	b->is_via_copy = true;
	rv = make_copy(b, &copy, &copied);
	if (!rv)
		rv = leave_out_omitted(b, copied.omitted);
	json_decref(TAKE_POINTER(copied.omitted));
	b->root_fd = copy.fd;
	if (!rv)
		rv = pack_copy(b, &copied);
	b->root_fd = mount_fd;
	fsd_staging_end(&copy, false);
	return rv;
}
