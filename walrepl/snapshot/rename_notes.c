/* The file is a sequence of notes, oldest first. Numbers are little-endian.
 *
 *    0: u64 XXH3-64 of the rest of the note | 8: u64 index | 16: u64 id | 24: u16 bytes of the name, with its NUL | 26: name
 *
 * Each note is synced before its file moves on, so a torn one at the end means nothing.
 *
 * Undoing goes from the newest note to the oldest, and passes over a file that is moved-ID already. A file that still exists
 * is thus found by its own newest note, before an older note can take it for the previous owner of that name. A file that was
 * removed since may get the content of a newer file, as it does without notes; the log removes it again.
 */
#include "snapshot/rename_notes.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/array.h"
#include "bytes.h"
#include "db/directory.h"
#include "db/state_files.h"
#include "durable.h"
#include "sqlite/names.h"
#include "whole.h"

#define NOTES "renamed"
#define HASH_BYTES 8u
#define HEAD_BYTES 26u

static int append(int state_fd, const uint8_t *bytes, size_t len, uint64_t at)
{
	const int flags = O_WRONLY | O_CLOEXEC | O_NOFOLLOW | (at ? 0 : O_CREAT | O_TRUNC);
	const int fd = openat(state_fd, NOTES, flags, 0600);
	int rc;

	if (fd < 0)
		return -errno;
	rc = rlog_sync_and_close(fd, rlog_write_all(fd, bytes, len, at));
	return rc || at ? rc : rlog_sync_parent(state_fd, NOTES);
}

int wrep_rename_notes_add(struct wrep_rename_notes *notes, int state_fd,
			  const struct wrep_rename_note *note)
{
	const size_t name_bytes = strlen(note->name) + 1, len = HEAD_BYTES + name_bytes;
	uint8_t bytes[HEAD_BYTES + WREP_PATH_MAX + 1];
	int rc;

	rlog_put64(bytes + 8, note->index);
	rlog_put64(bytes + 16, note->id);
	rlog_put16(bytes + 24, (uint16_t)name_bytes);
	memcpy(bytes + HEAD_BYTES, note->name, name_bytes);
	rlog_put64(bytes, XXH3_64bits(bytes + HASH_BYTES, len - HASH_BYTES));
	notes->last_index = note->index;
	rc = append(state_fd, bytes, len, notes->bytes);
	notes->has_failed = rc;
	notes->bytes += len;
	notes->count++;
	return rc;
}

void wrep_rename_notes_outdate(struct wrep_rename_notes *notes, int state_fd, uint64_t names_index)
{
	if (!notes->count || notes->last_index > names_index)
		return;
	unlinkat(state_fd, NOTES, 0); /* notes that outlive this are passed over by their index */
	*notes = (struct wrep_rename_notes){0};
}

int wrep_rename_notes_discard(int state_fd)
{
	return rlog_remove_file(state_fd, NOTES);
}

/* ---- after a restart --------------------------------------------------------------------------- */

/* The length of the note at `bytes`, or 0 if there is none. */
static size_t parse(const uint8_t *bytes, size_t left, struct wrep_rename_note *out)
{
	const size_t len = left > HEAD_BYTES ? HEAD_BYTES + rlog_get16(bytes + 24) : 0;

	if (len <= HEAD_BYTES || len > left || bytes[len - 1] ||
	    rlog_get64(bytes) != XXH3_64bits(bytes + HASH_BYTES, len - HASH_BYTES))
		return 0;
	*out = (struct wrep_rename_note){.index = rlog_get64(bytes + 8),
					 .id = rlog_get64(bytes + 16),
					 .name = (const char *)bytes + HEAD_BYTES};
	return wrep_names_path_valid(out->name, len - HEAD_BYTES - 1) ? len : 0;
}

static int take_back(int data_fd, int state_fd, const struct wrep_rename_note *note)
{
	char moved[WREP_MOVED_SIZE];
	struct stat st;

	wrep_moved_name(moved, note->id);
	if (fstatat(state_fd, moved, &st, AT_SYMLINK_NOFOLLOW) == 0)
		return 0;
	if (errno != ENOENT)
		return -errno;
	if (fstatat(data_fd, note->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT || errno == ENOTDIR ? 0 : -errno;
	if (!S_ISREG(st.st_mode)) /* it was removed, and a directory has the name now */
		return 0;
	if (renameat(data_fd, note->name, state_fd, moved) < 0 || fsync(state_fd) < 0)
		return -errno;
	return rlog_sync_parent(data_fd, note->name);
}

static int undo_all(int data_fd, int state_fd, const uint8_t *bytes, size_t len,
		    uint64_t names_index)
{
	struct wrep_rename_note *all = NULL, note;
	size_t count = 0, room = 0, one;
	int rc = 0;

	for (size_t at = 0; !rc && (one = parse(bytes + at, len - at, &note)); at += one) {
		rc = wrep_array_reserve(&all, &room, count + 1, sizeof *all);
		if (!rc && note.index > names_index)
			all[count++] = note;
	}
	while (!rc && count)
		rc = take_back(data_fd, state_fd, &all[--count]);
	free(all);
	return rc;
}

int wrep_rename_notes_undo(int data_fd, int state_fd, uint64_t names_index)
{
	const int fd = openat(state_fd, NOTES, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	uint8_t *bytes = NULL;
	struct stat st;
	int rc;

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	rc = fstat(fd, &st) < 0 ? -errno : 0;
	if (!rc) {
		bytes = malloc((size_t)st.st_size + 1);
		rc = bytes ? rlog_read_exact(fd, bytes, (size_t)st.st_size, 0) : -ENOMEM;
	}
	close(fd);
	if (!rc)
		rc = undo_all(data_fd, state_fd, bytes, (size_t)st.st_size, names_index);
	free(bytes);
	/* What an interrupted attempt has moved must last before the notes go. */
	if (!rc && fsync(state_fd) < 0)
		rc = -errno;
	return rc ? rc : wrep_rename_notes_discard(state_fd);
}
