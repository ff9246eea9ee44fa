/* See recast.h. */
#include "txn/recast.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include "db/files.h"
#include "delegation/delegation.h"
#include "pages/playback.h"
#include "txn/abort.h"
#include "txn/base_pages.h"
#include "txn/commit.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"

/* Begins a transaction that keeps the file's time. Its overlay keeps the descriptor open. */
static int begin(struct wrep_db *db, enum wrep_txn_kind kind) REQUIRES(db->lock)
{
	struct stat st;
	int rc = wrep_db_pin(db, false);

	if (rc)
		return rc;
	rc = fstat(db->files[WREP_DB]->fd, &st) < 0 ? -errno : wrep_txn_begin(db, kind);
	if (!rc) {
		db->writing->mtime = st.st_mtim;
		wrep_overlay_touch(db->overlay);
	}
	wrep_db_unpin(db);
	return rc;
}

static bool is_image(struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_overlay_is_image(db) && !wrep_overlay_keeps_lock_page(db);
}

/* Returns `verdict`, or -EIO if a read of the overlay has failed. */
static int if_read(struct wrep_db *db, int verdict) REQUIRES(db->lock)
{
	return wrep_overlay_has_failed_read(db->overlay) ? -EIO : verdict;
}

int wrep_recast_is_image(struct wrep_db *db)
{
	int rc = begin(db, WREP_TXN_PLAIN);

	if (rc)
		return rc;
	rc = if_read(db, is_image(db));
	wrep_txn_drop(db, WREP_TXN_IDLE);
	return rc;
}

int wrep_recast_as_regular(struct wrep_db *db, struct wrep_op *op)
{
	const int rc = db->txn.kind ? 0 : begin(db, WREP_TXN_PLAIN);

	if (rc)
		return rc;
	if (!wrep_txn_is_plain(db))
		clock_gettime(CLOCK_REALTIME, &db->writing->mtime);
	db->txn.kind = WREP_TXN_PLAIN;
	db->txn.is_promoted = false;
	wrep_streaming_forget(db);
	return wrep_unjournaled_submit(db, op);
}

int wrep_recast_as_database(struct wrep_db *db, struct wrep_op *op)
{
	const int rc = begin(db, WREP_TXN_PLAIN);

	if (rc)
		return rc;
	if (db->opens) /* from now on, writers on other nodes wait for these readers */
		wrep_delegation_opened(db->w, db->id, WREP_USE_DATABASE, false);
	db->txn.kind = WREP_TXN_COPY;
	db->txn.is_promoted = true;
	db->txn.joins = true;
	return wrep_unjournaled_submit(db, op);
}

/* Have the side files brought every page from byte `end` on? */
static bool covers_from(struct wrep_db *db, uint64_t end) REQUIRES(db->lock)
{
	uint32_t page_size, page_count;
	bool is_whole;

	if (!wrep_overlay_shape(db, &page_size, &page_count, &is_whole))
		return false;
	for (uint64_t page = end / page_size; page < page_count; page++)
		if (!wrep_overlay_holds(db->overlay, page * page_size))
			return false;
	return true;
}

/* Plays the side files into the overlay. -EBADMSG unless that gives a complete database. One that
 * was copied during a checkpoint can be shorter than its header says, but so can half a copy. */
static int play(struct wrep_db *db, const struct wrep_input *journal, const struct wrep_input *wal)
	REQUIRES(db->lock)
{
	const uint64_t size = wrep_overlay_size(db->overlay);
	const bool was_image = is_image(db);
	const int rc = wrep_playback_sides(journal, wal, db->overlay, db->files[WREP_DB]->fd);

	if (rc || !wrep_overlay_size(db->overlay))
		return rc;
	return is_image(db) && (was_image || covers_from(db, size)) ? 0 : -EBADMSG;
}

int wrep_recast_play(struct wrep_db *db, const struct wrep_input *journal,
		     const struct wrep_input *wal, struct wrep_op *op)
{
	int rc = begin(db, WREP_TXN_PLAIN);

	if (rc)
		return rc;
	rc = if_read(db, play(db, journal, wal));
	if (rc || !op || (db->state.is_unqueried && wrep_overlay_restores(db))) {
		wrep_txn_drop(db, WREP_TXN_IDLE);
		return rc;
	}
	db->txn.is_played = true;
	/* The join of an emptied file ends here, and leaves the side files to SQLite. */
	db->txn.joins = wrep_overlay_size(db->overlay) || db->state.is_unqueried;
	clock_gettime(CLOCK_REALTIME, &db->writing->mtime);
	return wrep_unjournaled_submit(db, op);
}

/* Plays the -wal into the overlay. -EBADMSG unless that raises the change counter, by which connections notice a commit. */
static int play_update(struct wrep_db *db, const struct wrep_input *wal) REQUIRES(db->lock)
{
	struct wrep_base_header before, after;
	const int rc = play(db, &(struct wrep_input){.fd = -1}, wal);

	if (rc)
		return rc;
	if (wrep_base_header(db, false, &before) <= 0 || wrep_base_header(db, true, &after) <= 0)
		return -EIO;
	return (int32_t)(after.counter - before.counter) > 0 ? 0 : -EBADMSG;
}

int wrep_recast_update(struct wrep_db *db, const struct wrep_input *wal, struct wrep_op *op)
{
	/* Where no lock keeps readers from the overlay, opens wait as they do for a copy. */
	int rc = begin(db, db->opens ? WREP_TXN_UNJOURNALED : WREP_TXN_COPY);
	struct wrep_commit *c;

	if (rc)
		return rc;
	rc = if_read(db, play_update(db, wal));
	c = rc ? NULL : malloc(sizeof *c);
	if (c) {
		*c = (struct wrep_commit){.op = op,
					  .refused = wrep_txn_abort_refused,
					  .mode = WREP_COMMIT_ROLLBACK,
					  .trigger = WREP_TRIGGER_SYNC,
					  .copy.is_played = true};
		rc = wrep_commit_overlay(db, c);
	} else if (!rc) {
		rc = -ENOMEM;
	}
	if (rc < 0)
		wrep_txn_drop(db, WREP_TXN_IDLE);
	return rc;
}

bool wrep_recast_refused_copy(struct wrep_commit *c)
{
	struct wrep_db *db = c->db;
	bool is_copy;

	pthread_mutex_lock(&db->lock);
	is_copy = c->mode == WREP_COMMIT_REPLACE && db->txn.state == WREP_TXN_COMMITTING &&
		  db->txn.write_count && !db->txn.is_played;
	if (is_copy) {
		wrep_txn_enter(db, WREP_TXN_WRITING);
		wrep_commit_detach(db);
		if (wrep_recast_as_regular(db, NULL) == WREP_PENDING) {
			db->pending->op = c->op;
			db->pending->sharers = c->sharers;
			c->op = c->sharers = NULL;
		}
	}
	wrep_txn_unlock(db);
	if (is_copy) {
		wrep_commit_tell(c, -EIO);
		wrep_commit_free(c);
	}
	return is_copy;
}
