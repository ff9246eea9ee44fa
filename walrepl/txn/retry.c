/* See retry.h. */
#include "txn/retry.h"

#include <errno.h>
#include "base/io.h"
#include "base/phase.h"
#include "db/permission.h"
#include "db/users.h"
#include "pages/overlay.h"
#include "txn/txn.h"

/* Each retry sends all pages again, and a large upload must not keep a full disk full. */
#define KEPT_BYTES_MAX (16U << 20)

bool wrep_retry_is_stalled(const struct wrep_db *db)
{
	return db->txn.kind == WREP_TXN_PLAIN && db->txn.state == WREP_TXN_WRITING &&
	       db->writing->stall.error;
}

static bool has_no_leader(const struct wrep *w)
{
	return wrep_writers_may_go_on(w) && !wrep_writers_may_begin(w);
}

bool wrep_retry_must_wait(const struct wrep_db *db)
{
	return wrep_retry_is_stalled(db) && has_no_leader(db->w);
}

/* Has another node asked for the file? It gets the delegation only after the transaction has ended. */
static bool is_recalled(const struct wrep_db *db)
{
	return wrep_writers_may_begin(db->w) && !wrep_db_may_begin(db) && wrep_db_may_go_on(db);
}

/* Could a later commit of the same overlay succeed, and be right? A part of a database must not appear later, and neither may
 * content whose deferred mode or owner was refused with it, or a truncation whose call waits for this commit. */
static bool may_commit_later(const struct wrep_db *db, int error) REQUIRES(db->lock)
{
	uint64_t bytes;

	if ((error != -EIO && error != -ENOSPC) || db->txn.kind != WREP_TXN_PLAIN ||
	    db->life != WREP_LIVE || !wrep_writers_may_go_on(db->w) || is_recalled(db))
		return false;
	bytes = wrep_overlay_bytes_with(db->overlay, 0, 0);
	return bytes <= KEPT_BYTES_MAX && bytes <= db->w->config.max_transaction_bytes &&
	       !db->writing->is_lent && !db->txn.has_header && !db->writing->kept.attr.valid &&
	       !db->txn.is_unnoted;
}

/* Is `op` the close of the last descriptor that its process has of the file? Then its error tells that writer of the loss. */
static bool ends_writer(struct wrep_db *db, const struct wrep_op *op,
			const struct wrep_handle *writer) REQUIRES(db->lock)
{
	return op && op->notes.closes && op->handle == writer &&
	       wrep_hold_of(db->w, writer->process ? writer->process : op->tid,
			    db->files[WREP_DB]) < WREP_HOLD_OPEN;
}

/* Does a writer remain that may write more? `op` and the list `sharers` wait for the failed commit. */
static bool has_remaining_writer(struct wrep_db *db, const struct wrep_op *op,
				 const struct wrep_op *sharers) REQUIRES(db->lock)
{
	const struct wrep_handle *writer;
	bool remains = false;

	LIST_FOREACH(writer, &db->txn.writers, writers) {
		bool ends = ends_writer(db, op, writer);

		if (writer->closes_unseen) /* only the abort tells its write of the failure */
			return false;
		for (const struct wrep_op *sharer = sharers; sharer; sharer = sharer->next)
			ends = ends || ends_writer(db, sharer, writer);
		remains |= !ends;
	}
	return remains;
}

/* Does the failure of `op` give the writes up? That of an unlock or truncate(2), which have no handle, does. */
static bool gives_up(const struct wrep_op *op)
{
	return op && !op->handle && !op->notes.keeps_writes;
}

static bool stall(struct wrep_db *db, const struct wrep_op *op, const struct wrep_op *sharers,
		  int error) REQUIRES(db->lock)
{
	if (!may_commit_later(db, error) || gives_up(op) || !has_remaining_writer(db, op, sharers))
		return false;
	for (; sharers; sharers = sharers->next)
		if (gives_up(sharers))
			return false;
	db->writing->stall.error = error;
	db->txn.since_ms = wrep_now_ms();
	return true;
}

void wrep_retry_after_failure(struct wrep_commit *c, int error)
{
	struct wrep_db *db = c->db;

	if (db->txn.state != WREP_TXN_COMMITTING || !stall(db, c->op, c->sharers, error))
		return;
	if (error != -ENOSPC) { /* only that refusal is always certain */
		db->writing->stall.is_in_doubt = true;
		db->writing->stall.base_version = c->base_version;
		db->writing->stall.checksum = c->checksum;
		db->sender.may_return = true;
	}
	c->refused = NULL;
	wrep_txn_enter(db, WREP_TXN_WRITING);
}

bool wrep_retry_after_refusal(struct wrep_db *db, const struct wrep_op *op, int error)
{
	return db->txn.state == WREP_TXN_WRITING && stall(db, op, NULL, error);
}

int wrep_retry_admit(struct wrep_db *db, const struct wrep_write *w)
{
	const struct wrep_stall *s = &db->writing->stall;

	/* A truncation must be able to free a full disk, and the kernel drops a mapped page that is refused. */
	if ((!w->bytes || w->op->is_write_back) && !s->is_in_doubt)
		return 0;
	if (w->op->notes.has_retried)
		return s->error;
	w->op->notes.has_retried = true;
	return 1;
}

bool wrep_retry_is_committed(const struct wrep_db *db)
{
	const struct wrep_pagesum *sum = &db->state.sum;
	const uint32_t unused_bytes = db->state.tail ? sum->page_size - db->state.tail : 0;

	return wrep_retry_is_stalled(db) && db->writing->stall.is_in_doubt &&
	       db->state.version > db->writing->stall.base_version &&
	       db->writing->stall.checksum == sum->sum &&
	       wrep_overlay_size(db->overlay) ==
		       (uint64_t)sum->page_count * sum->page_size - unused_bytes;
}
