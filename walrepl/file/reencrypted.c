/* See reencrypted.h. */
#include "file/reencrypted.h"

#include <errno.h>
#include <stdlib.h>
#include "db/shm.h"
#include "kind/role.h"
#include "pages/capture.h"
#include "scope.h"
#include "sqlite/cipher.h"
#include "txn/encrypted.h"
#include "whole.h"

#define ATTEMPTS 100 /* to read the wal-index while a writer publishes its commit */

/* Finds the frames that a checkpoint may copy now. False: the wal-index does not tell. */
static bool find_range(struct wrep_db *db, const struct wrep_wal_position *at,
		       struct wrep_frame_range *range) REQUIRES(db->lock)
{
	struct wrep_file *shm = db->files[WREP_SHM];
	struct wrep_wal_index_head head;

	/* With locking_mode=EXCLUSIVE the wal-index is in the memory of the only connection. */
	*range = (struct wrep_frame_range){.end = at->frame_count};
	if (!shm || shm->fd < 0)
		return true;
	for (int i = 0; i < ATTEMPTS; i++)
		if (wrep_shm_read_head(shm, &head))
			return wrep_wal_index_checkpoint_range(&head, at->salt, range) &&
			       range->end <= at->frame_count;
	return false;
}

/* PRAGMA rekey may have encrypted a plain database. Then the checkpoint begins with page 1. */
static bool is_encrypted(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	return w->off ? wrep_encrypted_is_stored(db)
		      : wrep_cipher_page1_is_encrypted(w->bytes, (uint32_t)w->len);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
int wrep_reencrypted_write(struct wrep_db *db, const struct wrep_write *w)
{
	const struct wrep_pagesum *sum = &db->state.sum;
	struct wrep_wal_position at;
	struct wrep_frame_range range;
	AUTO_FREE uint8_t *page = NULL;
	uint32_t pgno;
	int rc;

	if (!db->capture || wrep_wal_content_position(db->capture, &at) < 0 || !at.frame_count ||
	    w->len != at.page_size || w->off % w->len || w->off / w->len >= UINT32_MAX ||
	    !wrep_opens_as(w->op->handle->flags, WREP_SQLITE_WRITER) || !is_encrypted(db, w) ||
	    !find_range(db, &at, &range))
		return -EPERM;
	pgno = (uint32_t)(w->off / w->len) + 1;
	page = malloc(w->len);
	if (!page)
		return -ENOMEM;
	rc = wrep_wal_content_read(db->capture, pgno, range, wrep_db_is_current(db) ? sum : NULL,
				   page);
	if (rc)
		return rc == -ENOENT ? -EPERM : rc;
	db->sync.unsynced = true;
	w->op->stored_other_bytes = true;
	return rlog_write_all(w->file->fd, page, w->len, w->off);
}
// NOLINTEND(clang-analyzer-unix.Malloc)
