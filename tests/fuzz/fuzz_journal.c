/* A rollback journal or a -wal that is copied in beside its database. An input is that file. It is
 * played into a database of two pages. */
#include <endian.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "../rig/replica_wal.h"
#include "fuzz.h"
#include "pages/playback.h"
#include "sqlite/formats.h"

#define PAGE 512u

static const uint8_t journal_magic[] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
static const uint8_t database[2 * PAGE] = "SQLite format 3\0\2\0\1\1\0\100\40\40";

static bool plays(int fd, int (*play)(int fd, struct wrep_overlay *o, int base_fd))
{
	const int dir_fd = open(fuzz_directory(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int base_fd = fuzz_file(database, sizeof database);
	struct wrep_overlay *overlay;
	bool changed;

	MUST(dir_fd >= 0 && wrep_overlay_open(&overlay, dir_fd, sizeof database) == 0);
	changed = play(fd, overlay, base_fd) == 0 && wrep_overlay_dirty(overlay);
	wrep_overlay_close(overlay);
	close(base_fd);
	close(dir_fd);
	return changed;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	const int fd = fuzz_file(input, len);
	char path[WREP_SUPER_PATH_MAX];
	bool accepted = wrep_journal_super(fd, path);

	if (accepted)
		MUST(memchr(path, '\0', sizeof path));
	if (wrep_playback_journal_holds(fd) == 1)
		accepted |= plays(fd, wrep_playback_journal);
	if (wrep_playback_wal_holds(fd) == 1)
		accepted |= plays(fd, wrep_playback_wal);
	close(fd);
	return accepted;
}

static void append_number(struct fuzz_bytes *to, uint32_t number)
{
	fuzz_append(to, &(uint32_t){htobe32(number)}, 4);
}

static void seed_journals(void)
{
	static const uint32_t header[] = {1, 7, 2, PAGE, PAGE};
	static struct fuzz_bytes journal;

	fuzz_append(&journal, journal_magic, sizeof journal_magic);
	for (size_t i = 0; i < FUZZ_COUNT(header); i++)
		append_number(&journal, header[i]);
	journal.len = PAGE;
	append_number(&journal, 1);
	fuzz_append(&journal, database, PAGE);
	append_number(&journal, wrep_journal_checksum(database, PAGE, header[1]));
	fuzz_seed(journal.data, journal.len);

	append_number(&journal, (1u << 30) / PAGE + 1); /* the lock page, and a super-journal */
	fuzz_append(&journal, "/a", 2);
	append_number(&journal, 2);
	append_number(&journal, '/' + 'a');
	fuzz_append(&journal, journal_magic, sizeof journal_magic);
	fuzz_seed(journal.data, journal.len);
}

static void seed_wal(void)
{
	struct wrep_wal_header header = {.page_size = PAGE};
	struct wrep_wal_frame frame = {.pgno = 1, .page_count = 2};
	uint8_t bytes[WREP_WAL_HEADER_BYTES];
	static struct fuzz_bytes wal;

	wal_header_encode(&header, bytes);
	fuzz_append(&wal, bytes, WREP_WAL_HEADER_BYTES);
	wal_frame_encode(&header, header.sum, &frame, database, bytes);
	fuzz_append(&wal, bytes, WREP_FRAME_HEADER_BYTES);
	fuzz_append(&wal, database, PAGE);
	fuzz_seed(wal.data, wal.len);
}

void fuzz_seeds(void)
{
	seed_journals();
	seed_wal();
}
