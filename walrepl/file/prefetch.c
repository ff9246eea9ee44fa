/* Whether a read would wait for the disk, and that wait without the read.
 *
 * A read holds db->lock while it goes through an overlay, or checks a page or frame of which it has only a part. So the wait must
 * come first. The bytes that are read here are thrown away: only wrep_file_read() serves any.
 */
#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include "db/db.h"
#include "pages/overlay.h"
#include "scope.h"
#include "sqlite/formats.h"

#define SCRATCH_BYTES 16384
#define PIECES 16 /* of one call, which all go to the same buffer */

/* Reads the bytes from `off` up to `end`, or to the end of the file. False: one was not to be had with these RWF_ flags. */
static bool touch(int fd, uint64_t off, uint64_t end, int flags)
{
	char scratch[SCRATCH_BYTES];
	struct iovec pieces[PIECES];
	struct stat st;

	while (off < end) {
		int count = 0;

		for (uint64_t at = off; at < end && count < PIECES; at += sizeof scratch)
			pieces[count++] = (struct iovec){scratch, MIN(end - at, sizeof scratch)};
		const ssize_t got = preadv2(fd, pieces, count, (off_t)off, flags);

		/* With RWF_NOWAIT, Linux 5.10 can return 0 before the end of the file. */
		if (got <= 0)
			return !fstat(fd, &st) && off >= (uint64_t)st.st_size;
		off += (uint64_t)got;
	}
	return true;
}

/* Widens the range to the pages or frames that the read checks. Returns as wrep_overlay_open_disk(). */
static int widen(const struct wrep_file *f, uint64_t *off, uint64_t *end)
{
	struct wrep_db *db = f->db;
	LOCK_SCOPE(db->lock);
	const uint32_t page_size = db->state.sum.page_size;

	if (page_size && f->kind == WREP_WAL) {
		*off -= MIN(*off, wrep_wal_frame_bytes(page_size));
		*end += wrep_wal_frame_bytes(page_size);
	} else if (page_size && f->kind == WREP_DB) {
		*off -= *off % page_size;
		*end = roundup(*end, page_size);
	}
	return db->overlay && db->files[WREP_DB] == f ? wrep_overlay_open_disk(db->overlay) : -1;
}

static bool touch_sources(struct wrep_file *f, size_t len, uint64_t off, int flags)
{
	uint64_t end = off + len;

	f = wrep_file_now(f);
	AUTO_CLOSE const int overlay_fd = f->db ? widen(f, &off, &end) : -1;

	return touch(f->fd, off, end, flags) &&
	       (overlay_fd < 0 || touch(overlay_fd, off, end, flags));
}

bool wrep_file_is_cached(struct wrep_file *f, size_t len, uint64_t off)
{
	return touch_sources(f, len, off, RWF_NOWAIT);
}

void wrep_file_prefetch(struct wrep_file *f, size_t len, uint64_t off)
{
	touch_sources(f, len, off, 0);
}

void wrep_file_uncache(struct wrep_file *f, size_t len, uint64_t off)
{
	f = wrep_file_now(f);
	if (f->kind == WREP_DB)
		posix_fadvise(f->fd, (off_t)off, (off_t)len, POSIX_FADV_DONTNEED);
}
