/* See disturbance.h. */
#include "backup/take/disturbance.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "backup/tree/holes.h"
#include "backup/tree/output.h"
#include "backup/tree/room.h"
#include "backup/tree/staging.h"
#include "backup/tree/walk.h"
#include "base/identity.h"
#include "base/json.h"
#include "client/cli.h"
#include "scope.h"

#define SPARE_BYTES (64u << 20) /* for the Raft log of a temporary copy */

int fsd_backup_disturbed(struct fsd_backup *b, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	vsnprintf(b->why, sizeof(b->why), format, args);
	va_end(args);
	return FSD_DISTURBED;
}

int fsd_backup_cannot_read(struct fsd_backup *b, const char *name, const char *problem)
{
	return fsd_backup_disturbed(b, "%s could not be read (%s)", name, problem);
}

void fsd_backup_note_sizes(struct fsd_backup *b, const json_t *status)
{
	json_t *item;
	size_t i;

	b->file_bytes = fsd_number_at(status, "files.bytes");
	json_array_foreach(json_object_get(status, "databases"), i, item)
	{
		b->database_bytes +=
			fsd_number_at(item, "pages") * fsd_number_at(item, "page_size");
	}
}

uint64_t fsd_backup_room_for_copy(const struct fsd_backup *b)
{
	return 2 * (b->file_bytes - MIN(b->hole_bytes, b->file_bytes) + b->database_bytes) +
	       SPARE_BYTES;
}

static int count_holes(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (S_ISREG(e->st.st_mode) && e->st.st_nlink)
		b->hole_bytes +=
			((uint64_t)e->st.st_size - fsd_holes_stored_bytes(&e->st)) / e->st.st_nlink;
	return strcmp(e->path, FSD_STATE_DIR) ? 0 : FSD_WALK_SKIP;
}

bool fsd_backup_lacks_room_for_copy(struct fsd_backup *b)
{
	AUTO_CLOSE const int fd = open(fsd_temporary_directory(), O_PATH | O_CLOEXEC);
	AUTO_CLOSE const int data_fd = open(b->data, O_PATH | O_CLOEXEC);
	uint64_t free_bytes;
	struct statvfs fs;

	if (fd < 0 || fstatvfs(fd, &fs))
		return false;
	free_bytes = MIN((uint64_t)fs.f_bavail * fs.f_frsize,
			 fsd_room_spare_bytes(fd, FSD_RESERVE_COMMITS));
	if (free_bytes < fsd_backup_room_for_copy(b) && !b->has_counted_holes) {
		b->has_counted_holes = true;
		fsd_walk(&(struct fsd_walk){count_holes, .ctx = b, .root = b->data}, data_fd);
	}
	return free_bytes < fsd_backup_room_for_copy(b);
}

bool fsd_backup_can_copy(struct fsd_backup *b)
{
	return !fsd_backup_lacks_room_for_copy(b) && !access(fsd_temporary_directory(), W_OK);
}

bool fsd_backup_can_start_over(struct fsd_backup *b)
{
	return fsd_output_can_rewind(&b->output) && fsd_backup_can_copy(b);
}

int fsd_backup_lose_file(struct fsd_backup *b, const char *path, const char *how)
{
	if (fsd_backup_can_start_over(b))
		return fsd_backup_disturbed(b, "%s was %s", path, how);
	fsd_complain("%s was %s meanwhile, so the backup may not have it as its databases expect",
		     path, how);
	b->is_incomplete = true;
	return 0;
}
