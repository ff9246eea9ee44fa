/* The wal-index after a writer died.
 *
 * A writer commits in two steps: the commit frame goes into the -wal, and then the new header goes
 * into the wal-index. Killed in between it leaves a committed transaction that local readers do not
 * see, and that the next writer would overwrite. SQLite notices after a restart only, when it
 * recovers the wal-index from the -wal; so here it is made to.
 *
 * The start of the -shm (section 2.1 of "WAL-mode File Format"), native byte order:
 *
 *	 0  version, 3007000       16  mxFrame: last committed frame of the -wal
 *	 4  unused                 20  size of the database in pages
 *	 8  change counter         24  checksum of that frame, 2 words
 *	12  isInit (1 byte)        32  salts, the 8 bytes as they are in the -wal's header
 *	13  big-endian checksums   40  checksum of bytes 0 to 39, 2 words
 *	14  page size (2 bytes)
 *	48  the same again. A writer writes this copy first, a reader reads it last.
 *	96  nBackfill: so many frames are in the database file; a checkpointer moves it after the copy
 *	100 aReadMark, 5 words: who reads under lock i sees so many frames
 *	128 nBackfillAttempted: what nBackfill is going to be; a checkpointer sets it before the copy
 *
 * Invalid means: isInit is 0. Everything else in the header stays, and that matters for a live
 * writer who is in a transaction of his own while this happens (SQLite's wal.c):
 *
 * - walFrames() compares his private copy of the header with this one, and when they differ takes
 *   the frames above *this* mxFrame for his own uncommitted ones that it may overwrite in place.
 *   With mxFrame untouched it is right.
 * - At his commit walIndexWriteHdr() sets isInit, computes the checksum and writes both copies
 *   whole, from his private copy. So an invalidation that falls between the commit frame and that
 *   is undone by it, and one that falls right behind it costs a recovery that finds the same.
 * - At his rollback sqlite3WalUndo() fetches his private copy from here, the 0 included. He uses of
 *   it what is still true; his next transaction begins with walIndexReadHdr(), which validates it.
 * - The next reader who finds no valid header takes the write lock, and waits for it if a writer
 *   has it: recovery and writing never meet.
 *
 * Two copies that differ are a header that is being written, or the remains of it when the writer
 * died right there. Neither needs us: the one will be valid in a moment, the other is invalid
 * already.
 */
#include "sqlite/wal_index.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>
#include "bytes.h"
#include "walrepl.h"
#include "whole.h"

#define VERSION 3007000u
#define REGION_BYTES 32768
#define NOT_USED UINT32_MAX /* as a read mark */
#define RESTARTS_MAX 255u /* few, so that a random salt does not pass for a restart */

struct shm_header {
	uint32_t version;
	uint32_t unused;
	uint32_t change;
	uint8_t is_init;
	uint8_t big_endian_checksum;
	uint16_t page_size;
	uint32_t max_frame;
	uint32_t page_count;
	uint32_t frame_checksum[2];
	uint32_t salt[2];
	uint32_t checksum[2];
};
_Static_assert(sizeof(struct shm_header) == 48, "the layout of a wal-index header");
_Static_assert(offsetof(struct shm_header, salt) == 32, "the layout of a wal-index header");

/* As SQLite's walChecksumBytes() in native byte order. */
static void header_checksum(const struct shm_header *h, uint32_t out[2])
{
	uint32_t words[offsetof(struct shm_header, checksum) / 4], s1 = 0, s2 = 0;

	memcpy(words, h, sizeof(words));
	for (size_t i = 0; i < sizeof(words) / 4; i += 2) {
		s1 += words[i] + s2;
		s2 += words[i + 1] + s1;
	}
	out[0] = s1;
	out[1] = s2;
}

static bool header_valid(const struct shm_header *h)
{
	uint32_t checksum[2];

	header_checksum(h, checksum);
	return h->is_init && memcmp(h->checksum, checksum, sizeof(checksum)) == 0;
}

static bool header_lags(const struct shm_header *h, uint32_t frames, const uint32_t salt[2])
{
	if (frames == 0)
		return h->max_frame > 0; /* the -wal it describes is gone */
	if (memcmp(h->salt, salt, sizeof(h->salt)) == 0)
		return h->max_frame < frames; /* more: published since `frames` was looked up */
	/* All frames were checkpointed and the log restarted, which the -wal itself will not show
	 * before the next commit: walRestartHdr() adds 1 to the first salt. */
	return h->max_frame > 0 ||
	       rlog_get_be32((const uint8_t *)h->salt) != rlog_get_be32((const uint8_t *)salt) + 1;
}

struct shm_head {
	struct shm_header h[2];
	uint32_t backfill, marks[WREP_SHM_READERS_COUNT];
	uint32_t locks[2];
	uint32_t backfill_attempted, unused;
};
_Static_assert(sizeof(struct shm_head) == sizeof(struct wrep_wal_index_head), "its layout");
_Static_assert(offsetof(struct shm_head, h[1].is_init) == WREP_WAL_INDEX_INIT_BYTE(1), "the same");

void wrep_wal_index_veil(struct wrep_wal_index_head *head, enum wrep_veil veil)
{
	const uint32_t beyond = UINT32_C(1) << 31;
	struct shm_head index;

	memcpy(&index, head->bytes, sizeof(index));
	index.h[1].unused = veil != WREP_VEIL_NONE;
	for (size_t i = 1; i < WREP_SHM_READERS_COUNT; i++)
		if (index.marks[i] != NOT_USED)
			index.marks[i] =
				(index.marks[i] & ~beyond) | (veil == WREP_VEIL_ALL ? beyond : 0);
	memcpy(head->bytes, &index, sizeof(index));
}

/* False: there is no valid wal-index, or it is being written. A veil changes nothing. */
static bool parse(const struct wrep_wal_index_head *head, struct shm_head *out)
{
	struct wrep_wal_index_head plain = *head;

	wrep_wal_index_veil(&plain, WREP_VEIL_NONE);
	memcpy(out, plain.bytes, sizeof(*out));
	return memcmp(&out->h[0], &out->h[1], sizeof(out->h[0])) == 0 && header_valid(&out->h[0]);
}

int wrep_wal_index_read(int shm_fd, struct wrep_wal_index_head *out)
{
	memset(out, 0, sizeof(*out));
	return pread(shm_fd, out->bytes, sizeof(out->bytes), 0) < 0 ? -errno : 0;
}

bool wrep_wal_index_is_valid(const struct wrep_wal_index_head *head)
{
	struct shm_head index;

	return parse(head, &index);
}

bool wrep_wal_index_lags(const struct wrep_wal_index_head *head, uint32_t frames,
			 const uint32_t salt[2])
{
	struct shm_head index;

	return parse(head, &index) && header_lags(&index.h[0], frames, salt);
}

uint32_t wrep_wal_index_frames(const struct wrep_wal_index_head *head,
			       bool old[WREP_SHM_READERS_COUNT])
{
	struct shm_head index;

	if (!parse(head, &index))
		return 0;
	for (size_t i = 0; i < WREP_SHM_READERS_COUNT; i++)
		old[i] = index.marks[i] < index.h[0].max_frame;
	return index.h[0].max_frame;
}

uint32_t wrep_wal_index_frames_of(const struct wrep_wal_index_head *head, const uint32_t salt[2])
{
	struct shm_head index;

	return parse(head, &index) && memcmp(index.h[0].salt, salt, sizeof(index.h[0].salt)) == 0
		       ? index.h[0].max_frame
		       : 0;
}

/* Has SQLite started the wal-index over since that generation? It does so only when all frames are copied, and before it
 * changes the -wal. Each attempt adds 1 to the first salt, and a TRUNCATE checkpoint that fails can be repeated. */
static bool header_is_restarted(const struct shm_header *h, const uint32_t salt[2])
{
	const uint32_t restarts =
		rlog_get_be32((const uint8_t *)h->salt) - rlog_get_be32((const uint8_t *)salt);

	return !h->max_frame && h->salt[1] && restarts >= 1 && restarts <= RESTARTS_MAX;
}

bool wrep_wal_index_copied(const struct wrep_wal_index_head *head, uint32_t frames,
			   const uint32_t salt[2])
{
	struct shm_head index;

	if (!parse(head, &index))
		return false;
	if (memcmp(index.h[0].salt, salt, sizeof(index.h[0].salt)) == 0)
		return index.backfill >= frames;
	return header_is_restarted(&index.h[0], salt);
}

bool wrep_wal_index_uncopied(const struct wrep_wal_index_head *head, struct wrep_frame_range *out,
			     uint32_t *page_count)
{
	struct shm_head index;

	if (!parse(head, &index))
		return false;
	*out = (struct wrep_frame_range){index.backfill, index.h[0].max_frame};
	*page_count = index.h[0].max_frame ? index.h[0].page_count : 0;
	return true;
}

bool wrep_wal_index_checkpoint_range(const struct wrep_wal_index_head *head, const uint32_t salt[2],
				     struct wrep_frame_range *out)
{
	struct shm_head index;

	memcpy(&index, head->bytes, sizeof(index));
	*out = (struct wrep_frame_range){index.backfill, index.backfill_attempted};
	return memcmp(index.h[0].salt, salt, sizeof(index.h[0].salt)) == 0;
}

void wrep_wal_index_unusable(uint8_t out[static WREP_WAL_INDEX_HEADERS_BYTES])
{
	struct shm_header h = {.version = 0, .is_init = 1};

	static_assert(2 * sizeof(h) == WREP_WAL_INDEX_HEADERS_BYTES);
	header_checksum(&h, h.checksum);
	memcpy(out, &h, sizeof(h));
	memcpy(out + sizeof(h), &h, sizeof(h));
}

int wrep_wal_index_clear_marks(int shm_fd)
{
	uint32_t not_used[WREP_SHM_READERS_COUNT - 1];

	memset(not_used, 0xff, sizeof(not_used));
	return rlog_write_all(shm_fd, not_used, sizeof(not_used),
			      offsetof(struct shm_head, marks[1]));
}

void wrep_wal_index_move_mark(int shm_fd, unsigned mark)
{
	struct wrep_wal_index_head head;
	struct shm_head index;

	if (wrep_wal_index_read(shm_fd, &head) || !parse(&head, &index) ||
	    index.h[0].version != VERSION || index.backfill == index.h[0].max_frame)
		return;
	for (size_t i = 1; i < WREP_SHM_READERS_COUNT; i++)
		if (index.marks[i] == index.h[0].max_frame)
			return;
	(void)rlog_write_all(shm_fd, &index.h[0].max_frame, sizeof(uint32_t),
			     offsetof(struct shm_head, marks) + mark * sizeof(uint32_t));
}

static int write_empty(int shm_fd, const uint32_t salt[2])
{
	struct shm_head index = {.h[0] = {.version = VERSION, .is_init = 1, .salt = {salt[0], salt[1]}},
				 .marks = {0, NOT_USED, NOT_USED, NOT_USED, NOT_USED}};

	header_checksum(&index.h[0], index.h[0].checksum);
	index.h[1] = index.h[0];
	return rlog_write_all(shm_fd, &index, sizeof(index), 0);
}

void wrep_wal_index_begin(int shm_fd)
{
	struct stat st;

	/* SQLite maps the region as soon as the file is that long, so a full disk must show here. */
	if (!fstat(shm_fd, &st) && st.st_size < WREP_WAL_INDEX_HEADERS_BYTES &&
	    !fallocate(shm_fd, 0, 0, REGION_BYTES))
		(void)write_empty(shm_fd, (uint32_t[2]){});
}

int wrep_wal_index_renew(int shm_fd)
{
	uint32_t salt[2];
	struct stat st;

	if (fstat(shm_fd, &st) || getrandom(salt, sizeof(salt), 0) < 0)
		return -errno;
	return st.st_size < REGION_BYTES ? 0 : write_empty(shm_fd, salt); /* else nobody has mapped it */
}

int wrep_wal_index_spoil(int shm_fd)
{
	const uint8_t invalid = 0;
	struct stat st;

	if (fstat(shm_fd, &st) < 0)
		return -errno;
	if (st.st_size < (off_t)(2 * sizeof(struct shm_header)))
		return 0;
	for (unsigned copy = 0; copy < 2; copy++) {
		ssize_t n = pwrite(shm_fd, &invalid, 1, WREP_WAL_INDEX_INIT_BYTE(copy));

		if (n != 1)
			return n < 0 ? -errno : -EIO;
	}
	return 1;
}
