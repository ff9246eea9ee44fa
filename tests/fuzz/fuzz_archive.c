/* The readers of an archive. An input has four pieces: the name of a file, the idle mark, and the
 * list and the entries of a part of the log. The tar file around the last two is always valid. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "backup/archive/archive.h"
#include "backup/tree/tar.h"
#include "bytes.h"
#include "feed.h"
#include "fuzz.h"
#include "repair/wire.h"

enum piece { NAME, IDLE, LIST, ENTRIES, PIECES };

static const struct fsd_archived sample = {.cluster = 1, .first = 10, .last = 10, .at_ms = 5678};

static int create(int dir_fd, const char *name)
{
	return openat(dir_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
}

/* A file that is listed has the name that its values give. */
static bool is_listed(int dir_fd, const struct rlog_buf *piece)
{
	char *name = fuzz_text(piece->data, piece->len), again[FSD_ARCHIVED_NAME_SIZE];
	const int fd = strchr(name, '/') ? -1 : create(dir_fd, name);
	struct fsd_archived *list = NULL;
	struct fsd_stamp stamp;
	size_t count = 0;

	if (fsd_stamp_parse(name, &stamp))
		MUST(strstr(name, fsd_stamp_name(&stamp, again)) == name);
	if (fd >= 0) {
		MUST(fsd_archive_list(dir_fd, &list, &count) == 0);
		MUST(close(fd) == 0 && unlinkat(dir_fd, name, 0) == 0);
	}
	if (count)
		MUST(strstr(name, fsd_archived_name(list, again)) == name);
	free(list);
	free(name);
	return count;
}

static bool is_idle_mark(int dir_fd, const struct rlog_buf *piece)
{
	static const char name[] = "00000001-idle.json";
	const int fd = create(dir_fd, name);
	struct fsd_stamp stamp = {.cluster = sample.cluster, .kind = FSD_STAMP_OLD_IDLE};
	bool accepted;

	MUST(fd >= 0 && write(fd, piece->data, piece->len) == (ssize_t)piece->len);
	accepted = fsd_stamp_read(dir_fd, &stamp);
	MUST(close(fd) == 0 && unlinkat(dir_fd, name, 0) == 0);
	return accepted;
}

/* Consumes `about`. */
static void write_part(int fd, json_t *about, const struct rlog_buf *entries)
{
	const struct stat st = {.st_mode = S_IFREG | 0600, .st_size = (off_t)entries->len};
	struct fsd_tar *tar = fsd_tar_write(fd, "part.tar");

	MUST(tar && fsd_tar_add(tar, &(struct fsd_entry){.path = "entries", .st = st}) == 0);
	MUST(fsd_tar_put(tar, entries->data, entries->len) == 0 && fsd_tar_finish(tar, about) == 0);
	fsd_tar_free(tar);
}

static bool is_log_part(int dir_fd, const struct rlog_buf *list, const struct rlog_buf *entries)
{
	json_t *about = json_loadb((const char *)list->data, list->len, 0, NULL);
	char name[FSD_ARCHIVED_NAME_SIZE];
	struct fsd_log_part part = {0};
	struct rlog_kept entry;
	size_t at = 0;
	int fd, rc;

	if (!about)
		return false;
	fd = create(dir_fd, fsd_archived_name(&sample, name));
	MUST(fd >= 0);
	write_part(fd, about, entries);
	rc = fsd_log_part_read(dir_fd, &sample, &part);
	MUST(close(fd) == 0 && unlinkat(dir_fd, name, 0) == 0);
	if (rc == 0) {
		MUST(part.bytes == entries->len);
		fuzz_touch(part.marks, part.mark_count * sizeof *part.marks);
		while ((rc = wrep_feed_entry(part.entries, part.bytes, &at, &entry)) == 1)
			fuzz_touch(entry.bytes, entry.len);
	}
	fsd_log_part_clear(&part);
	return rc == 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	const int dir_fd = open(fuzz_directory(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct rlog_buf *pieces[PIECES];
	bool accepted;

	MUST(dir_fd >= 0);
	for (size_t i = 0; i < PIECES; i++) {
		pieces[i] = fuzz_next_piece(&input, &len);
		if (!pieces[i])
			pieces[i] = fuzz_buf("", 0);
	}
	accepted = is_listed(dir_fd, pieces[NAME]);
	accepted &= is_idle_mark(dir_fd, pieces[IDLE]);
	accepted &= is_log_part(dir_fd, pieces[LIST], pieces[ENTRIES]);
	for (size_t i = 0; i < PIECES; i++)
		rlog_buf_unref(pieces[i]);
	close(dir_fd);
	return accepted;
}

void fuzz_seeds(void)
{
	static const char idle[] = "{\"mark\": [10, 1000, 2000]}";
	static const char list[] = "{\"marks\": [[9, 100, 200], [10, 300, 400, 1]]}";
	uint8_t entries[WREP_STREAM_ENTRY_HEAD + 8] = {10};
	char name[FSD_ARCHIVED_NAME_SIZE];
	static struct fuzz_bytes input;
	struct fsd_archived file = sample;

	rlog_put32(entries + 16, 5);
	for (int is_base = 0; is_base <= 1; is_base++) {
		file.is_base = is_base;
		fsd_archived_name(&file, name);
		input.len = 0;
		fuzz_append_piece(&input, name, strlen(name));
		fuzz_append_piece(&input, idle, strlen(idle));
		fuzz_append_piece(&input, list, strlen(list));
		fuzz_append_piece(&input, entries, sizeof entries);
		fuzz_seed(input.data, input.len);
	}
}
