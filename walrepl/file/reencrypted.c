/* See reencrypted.h. */
#include "file/reencrypted.h"

#include <errno.h>
#include <stdlib.h>
#include "db/held.h"
#include "db/shm.h"
#include "db/users.h"
#include "kind/role.h"
#include "pages/capture.h"
#include "scope.h"
#include "sqlite/cipher.h"
#include "txn/encrypted.h"

#define ATTEMPTS 100 /* to read the wal-index while a writer publishes its commit */

/* Finds the frames that a checkpoint may copy now. False: the wal-index does not tell. */
static bool find_range(struct wrep_file *shm, const struct wrep_wal_position *at,
		       struct wrep_frame_range *range)
{
	struct wrep_wal_index_head head;

	for (int i = 0; i < ATTEMPTS; i++)
		if (wrep_shm_read_head(shm, &head))
			return wrep_wal_index_checkpoint_range(&head, at->salt, range) &&
			       range->end <= at->frame_count;
	return false;
}

static bool is_newest(const struct wrep_pagesum *sum, uint32_t pgno, const uint8_t *page)
{
	return sum && pgno <= sum->page_count &&
	       sum->hash[pgno - 1] == wrep_page_hash(pgno, page, sum->page_size);
}

/* Reads the image of the page that the checkpoint of thread `tid` copies. Returns as wrep_wal_content_read().
 *
 * With locking_mode=EXCLUSIVE the wal-index is in the memory of the only connection, which copies all frames. A -shm is then left
 * over from earlier connections. The kernel may not have reported their close yet, so the host is asked too. That is slow, and is
 * done only if the -shm yields no newest image. */
static int read_copied(struct wrep_db *db, pid_t tid, const struct wrep_wal_position *at,
		       uint32_t pgno, uint8_t *page) REQUIRES(db->lock)
{
	const struct wrep_pagesum *sum = wrep_db_is_current(db) ? &db->state.sum : NULL;
	struct wrep_file *shm = db->files[WREP_SHM];
	struct wrep_frame_range range;

	if (shm && shm->fd >= 0 && shm->side_opens) {
		const int rc = find_range(shm, at, &range)
				       ? wrep_wal_content_read(db->capture, pgno, range, sum, page)
				       : -ENOENT;

		if ((!rc && is_newest(sum, pgno, page)) ||
		    wrep_hold_of(db->w, tid, shm) != WREP_HOLD_NONE)
			return rc;
	}
	range = (struct wrep_frame_range){.end = at->frame_count};
	return wrep_wal_content_read(db->capture, pgno, range, sum, page);
}

/* Is the database encrypted? After PRAGMA rekey of a plain one only page 1 tells, which the checkpoint writes first. */
static bool is_encrypted(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	return w->off ? wrep_encrypted_is_stored(db)
		      : wrep_cipher_page1_is_encrypted(w->bytes, (uint32_t)w->len);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
int wrep_reencrypted_write(struct wrep_db *db, const struct wrep_write *w)
{
	struct wrep_wal_position at;
	AUTO_FREE uint8_t *page = NULL;
	uint32_t pgno;
	int rc;

	if (!db->capture || wrep_wal_content_position(db->capture, &at) < 0 || !at.frame_count ||
	    w->len != at.page_size || w->off % w->len || w->off / w->len >= UINT32_MAX ||
	    !wrep_opens_as(w->op->handle->flags, WREP_SQLITE_WRITER) || !is_encrypted(db, w))
		return -EPERM;
	pgno = (uint32_t)(w->off / w->len) + 1;
	page = malloc(w->len);
	if (!page)
		return -ENOMEM;
	rc = read_copied(db, w->op->tid, &at, pgno, page);
	if (rc)
		return rc == -ENOENT ? -EPERM : rc;
	db->sync.unsynced = true;
	w->op->stored_other_bytes = true;
	return wrep_held_checkpoint(db, w->file->fd, page, w->len, w->off);
}
// NOLINTEND(clang-analyzer-unix.Malloc)
