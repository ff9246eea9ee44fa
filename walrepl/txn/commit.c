/* Sends an application's transaction through Raft. encode.c builds its entries, and group.c joins the
 * commits of several databases.
 *
 * WAL mode: capture.c says which write completed the transaction; its pages are read back from the
 * backing -wal (and from that write), become one COMMIT entry, and the write waits. Rollback mode: the
 * pages are in the overlay, and what waits is the removal, truncation or zeroing of the journal.
 *
 * A transaction that does not fit one entry is preceded by PAGES entries, its *parts*. They are read and
 * submitted a few at a time: each that is delivered back to this node makes room for the next one. When all
 * have been delivered, the COMMIT follows by itself.
 *
 *   PAGES 0 ..    delivered | in flight, at most window()     | not read yet        COMMIT
 *                           next_part - in_flight             next_part
 *
 * Of a very large one most parts have left before, while it was being written (txn/streaming.c): then the window
 * begins behind these, and only what they do not hold already is sent.
 *
 * So memory does not grow with the transaction; and as long as parts are on their way, the COMMIT has
 * not been submitted. Should one of them end as anything but delivered, or in another term than the
 * others (leadership was lost), no more is submitted: nobody ever sees a COMMIT, so the transaction is
 * refused for certain, even where the end of a part is unknown. What has gone out already is thrown
 * away by all nodes when the DISCARD that follows is delivered, from here or from the next leader, or
 * any other entry of a newer term. A node that delegates may still write after a change of leader, so
 * it then sends the whole transaction again, under a new sequence number. It does the same if the
 * COMMIT is delivered without all of its parts: in a later term, or after a DISCARD or the parts of a
 * previous holder came between them.
 * Meanwhile nothing moves the images: SQLite waits for its write, others are refused because of
 * `db->pending`, and the applier leaves a database with an undecided transaction alone.
 *
 * One transaction of a database is undecided at a time: SQLite's writers' lock sees to that, and a
 * second one is refused. When the outcome is refused or unknown the application gets EIO, and its
 * files show the state before: the held write never reaches the -wal, so no recovery can bring it
 * back; the overlay stays under its hot journal, which SQLite rolls back. Should an unknown one turn
 * out committed later, it arrives at deliver.c without its request, like any other node's, and the
 * applier brings it in; until then `local.version` lags `version`, and commits built on it are
 * refused here before they are sent.
 */
#include "txn/commit.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "advice.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/room.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/held.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/shm.h"
#include "db/table.h"
#include "fresh/gate.h"
#include "fresh/watcher.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/pagesum.h"
#include "pages/wal_chain.h"
#include "record/entry.h"
#include "sqlite/formats.h"
#include "state/state.h"
#include "txn/admission.h"
#include "txn/encode.h"
#include "txn/encrypted.h"
#include "txn/inside.h"
#include "txn/lost.h"
#include "txn/retry.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/waits.h"

/* ---- telling the outcome ------------------------------------------------------------------------ */

void wrep_commit_free(struct wrep_commit *c)
{
	if (!c)
		return;
	wrep_db_unref(c->db);
	assert(!c->sending.out || !c->sending.out->in_flight);
	free(c->sending.out);
	free(c->sending.unsent);
	free(c->sending.dropped);
	free(c->changes);
	free(c);
}

static void tell(struct wrep_op *op, int result)
{
	while (op) {
		struct wrep_op *next = op->next;

		op->done(op, result);
		op = next;
	}
}

void wrep_commit_tell(struct wrep_commit *c, int result)
{
	struct wrep_op *op = c->op, *sharers = c->sharers;

	/* `sharers` are not linked behind `op`, whose `next` is somebody else's. */
	if (op)
		op->done(op, result);
	tell(sharers, result);
}

void wrep_commit_end(struct wrep_commit *c, int result)
{
	if (result < 0 && c->refused) {
		c->refused(c, result);
		return;
	}
	wrep_commit_tell(c, result);
	wrep_commit_free(c);
}

/* Every other commit waits behind the parts in flight, so there are fewer while others commit. */
#define SHARED_WINDOW_PARTS 2u
#define SHARED_FOR_PARTS 32u /* after the last entry of others */
#define RECENT_MS 100u
#define REPETITIONS_MAX 16 /* a loss may be reported at once, so the timeout alone is no bound */

/* ---- space --------------------------------------------------------------------------------------- */

/* Allocates the bytes [off, end) of the file, and keeps its size. 0 or -ENOSPC. A failure may have allocated a part. */
static int allocate(struct wrep_commit *c, uint64_t off, uint64_t end) REQUIRES(c->db->lock)
{
	int rc;

	if (off >= end)
		return 0;
	rc = fallocate(c->db->files[WREP_DB]->fd, FALLOC_FL_KEEP_SIZE, (off_t)off,
		       (off_t)(end - off));
	if (rc && errno != ENOSPC && errno != EDQUOT)
		return 0;
	c->reserved = true;
	return rc ? wrep_space_asked(c->db->w, -ENOSPC) : 0;
}

/* Does the `i`-th changed page fill a hole of the file, or lie behind its end? */
static bool is_new_page(const struct wrep_commit *c, uint32_t i) REQUIRES(c->db->lock)
{
	const struct wrep_pagesum *sum = &c->db->state.sum;
	const uint64_t old = (c->changes[i].pgno - 1ULL) * c->page_size;

	return old >= (uint64_t)sum->page_count * sum->page_size ||
	       !sum->hash[old / sum->page_size];
}

/* Allocates only the new pages of a regular file, so that its holes stay holes. 0 or -ENOSPC. */
static int reserve_pages(struct wrep_commit *c) REQUIRES(c->db->lock)
{
	int rc = 0;

	for (uint32_t first = 0, end; first < c->change_count && !rc; first = end) {
		end = first + 1;
		if (!is_new_page(c, first))
			continue;
		while (end < c->change_count && is_new_page(c, end) &&
		       c->changes[end].pgno == c->changes[end - 1].pgno + 1)
			end++;
		rc = allocate(c, (c->changes[first].pgno - 1ULL) * c->page_size,
			      (uint64_t)c->changes[end - 1].pgno * c->page_size);
	}
	return rc;
}

/* Allocates all new pages behind a database's end, where padding is a hole. 0 or -ENOSPC. */
static int reserve_growth(struct wrep_commit *c) REQUIRES(c->db->lock)
{
	uint64_t end = (uint64_t)c->db->state.sum.page_count * c->db->state.sum.page_size;
	struct stat st;

	if (fstat(c->db->files[WREP_DB]->fd, &st) == 0 && (uint64_t)st.st_size < end)
		end = (uint64_t)st.st_size;
	return allocate(c, end, (uint64_t)c->page_count * c->page_size);
}

/* Allocates the room that a commit from the overlay needs in the file. 0 or -ENOSPC. */
static int reserve(struct wrep_commit *c) REQUIRES(c->db->lock)
{
	uint64_t new_bytes = 0;
	int rc;

	if (!wrep_txn_is_plain(c->db))
		return reserve_growth(c);
	for (uint32_t i = 0; i < c->change_count; i++)
		new_bytes += is_new_page(c, i) ? c->page_size : 0;
	rc = wrep_admission_commit(c, new_bytes);
	if (!rc)
		rc = c->mode == WREP_COMMIT_PLAIN ? reserve_pages(c) : reserve_growth(c);
	if (!rc)
		wrep_admission_sending(c, c->change_count);
	return rc;
}

int wrep_commit_admit_overwrite(const struct wrep_commit *c, uint64_t *total)
{
	const struct wrep_file *f = c->db->files[WREP_DB];
	struct wrep_demand demand = {.name = c->db->name, .leaves = WREP_LEAVES_LITTLE};
	/* It moves in slices, each of which frees what it takes. */
	const bool is_whole_file = c->mode == WREP_COMMIT_PLAIN && !c->sending.guessed &&
				   c->change_count == c->page_count;

	if (!f || !c->sending.parts || c->mode == WREP_COMMIT_WAL || is_whole_file)
		return 0;
	for (uint32_t i = 0; i < c->change_count; i++)
		demand.bytes += is_new_page(c, i) ? 0 : c->page_size;
	demand.bytes += *total;
	*total = demand.bytes;
	if (demand.bytes <= WREP_LARGE_BYTES || !wrep_ask_room(f->fd, demand.bytes))
		return 0;
	return wrep_is_copy_on_write(f->fd) ? wrep_room_admit(c->db->w, &demand) : 0;
}

/* The commit has failed: releases the space behind the end of the file that reserve() allocated. */
static void unreserve(struct wrep_commit *c) REQUIRES(c->db->lock)
{
	struct wrep_file *f = c->db->files[WREP_DB];
	const int rc =
		c->reserved && f && c->db->life != WREP_RETIRED ? wrep_release_room(f->fd) : 0;

	if (rc)
		wrep_logf(c->db->w, 'W', "cannot release disk space database=%s error=\"%s\"",
			  c->db->name, strerror(-rc));
	c->reserved = false;
}

static void commit_done(struct rlog_request *req, enum rlog_outcome outcome);

/* ---- submitting ---------------------------------------------------------------------------------- */

void wrep_commit_detach(struct wrep_db *db)
{
	assert(db->pending);
	/* SQLite rolls back by its journal. Without one, wrep_commit_end() has the applier discard the pages. */
	if (db->txn.state == WREP_TXN_COMMITTING)
		wrep_txn_enter(db,
			       wrep_txn_lacks_journal(db) ? WREP_TXN_ABORTING : WREP_TXN_WRITING);
	db->pending = NULL;
	wrep_waits_look(db->w);
}

/* Detaches a failed commit from its database, and releases its room. tell_refused() follows. */
static void end_refused(struct wrep_db *db, struct wrep_commit *c, int result) REQUIRES(db->lock)
{
	assert(db->pending == c);
	wrep_retry_after_failure(c, result);
	wrep_commit_detach(db);
	if (c->mode == WREP_COMMIT_WAL) {
		wrep_capture_refused(db->capture);
		wrep_db_extra(db)->wal_ended = result;
	}
	unreserve(c);
	wrep_db_settled(db);
}

/* Discards the sent parts of a failed commit, and answers its requests. Takes `c`. No lock held. */
static void tell_refused(struct wrep_commit *c, int result)
{
	struct wrep_db *db = c->db;

	if (c->sending.out->next_part > 0)
		wrep_submit_discard(db->w, db->id, db->w->origin, c->sending.out->sequence);
	wrep_commit_end(c, result);
}

void wrep_commit_dismiss(struct wrep_commit *c, bool refused)
{
	struct wrep_db *db = c->db;
	struct wrep_outgoing *out = c->sending.out;

	pthread_mutex_lock(&db->lock);
	assert(db->pending == c);
	wrep_commit_detach(db);
	unreserve(c);
	wrep_db_settled(db);
	if (refused) { /* some may still be on their way */
		c->sending.out = NULL;
		wrep_outgoing_give_up(db, out, -EIO);
		wrep_txn_unlock(db);
	} else {
		pthread_mutex_unlock(&db->lock);
		if (out->next_part > 0)
			wrep_submit_discard(db->w, db->id, db->w->origin, out->sequence);
	}
	wrep_commit_free(c);
}

static const struct wrep_source source;

static bool may_send_again(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock)
{
	const unsigned timeout_ms = wrep_commit_timeout_ms(db->w);

	if (!c->sending.repetitions)
		c->sending.lost_ms = wrep_now_ms();
	return wrep_delegating(db->w) && wrep_db_may_go_on(db) && db->life == WREP_LIVE &&
	       db->state.version == c->base_version && c->sending.repetitions < REPETITIONS_MAX &&
	       wrep_now_ms() - c->sending.lost_ms < timeout_ms;
}

bool wrep_commit_rewind(struct wrep_db *db, struct wrep_commit *c)
{
	struct wrep_outgoing *out =
		may_send_again(db, c) ? wrep_outgoing_new(db->w, &source) : NULL;

	if (!out)
		return false;
	assert(db->pending == c);
	if (c->sending.out->next_part > 0)
		wrep_logf(db->w, 'I',
			  "sending a large transaction again: its parts did not reach the log "
			  "under one leader database=%s",
			  db->name);
	wrep_outgoing_give_up(db, c->sending.out, -EIO);
	c->sending.out = out;
	free(c->sending.unsent);
	free(c->sending.dropped);
	c->sending.unsent = c->sending.dropped = NULL;
	c->sending.guessed = c->sending.dropped_count = 0;
	c->sending.unsent_count = c->change_count;
	c->sending.sent = c->member.started = c->member.arrived = false;
	c->sending.repetitions++;
	wrep_commit_count_parts(c);
	return true;
}

bool wrep_commit_send_again(struct wrep_commit *c)
{
	struct wrep_db *db = c->db;
	bool again;

	pthread_mutex_lock(&db->lock);
	again = c->sending.parts && wrep_commit_rewind(db, c);
	wrep_txn_unlock(db);
	return again;
}

static unsigned window(struct wrep *w, struct wrep_outgoing *out)
{
	/* Off by one while a part is being delivered. */
	const uint64_t others = atomic_load(&w->delivery.last) - (out->next_part - out->in_flight);

	if (others > out->others_index + 1) {
		if (out->others_index)
			out->shared_until_part = out->next_part + SHARED_FOR_PARTS;
		out->others_index = others;
	}
	return out->next_part < out->shared_until_part && out->window > SHARED_WINDOW_PARTS
		       ? SHARED_WINDOW_PARTS
		       : out->window;
}

/* Encodes the commit's next entry, or returns NULL if none is due. See struct wrep_source. */
static struct rlog_request *next(struct wrep_db *db) REQUIRES(db->lock);

static struct rlog_request *next(struct wrep_db *db)
{
	struct wrep_commit *c = db->pending;
	struct rlog_request *req;
	bool part;
	int rc;

	if (c->sending.out->is_lost && !c->member.count && !wrep_commit_rewind(db, c))
		c->sending.out->is_lost = false;
	if (c->sending.sent || c->sending.out->failed)
		return NULL;
	assert(c->sending.out->next_part <= c->sending.parts);
	assert(c->sending.out->in_flight <= c->sending.out->next_part);
	part = c->sending.out->next_part < c->sending.parts;
	if (c->member.count && (!part || !c->member.started))
		return NULL; /* its turn comes; its COMMIT goes into the entry of all members */
	if (c->sending.out->in_flight >= (part ? window(db->w, c->sending.out) : 1))
		return NULL;
	rc = part ? 0 : wrep_commit_admit_overwrite(c, &(uint64_t){0});
	if (rc >= 0)
		rc = part ? wrep_commit_encode_part(c, &req) : wrep_commit_encode(c, &req);
	if (rc < 0) {
		wrep_outgoing_fail(db, c->sending.out, rc);
		return NULL;
	}
	c->sending.sent = !part;
	c->request.done = commit_done;
	return req;
}

static struct wrep_outgoing *outgoing(struct wrep_db *db) REQUIRES(db->lock)
{
	return db->pending->sending.sent ? NULL : db->pending->sending.out;
}

static void run_parts_done(struct wrep_due *due)
{
	struct wrep_commit *c =
		(struct wrep_commit *)((char *)due - offsetof(struct wrep_commit, due));

	c->member.parts_done(c);
}

static void run_tell_refused(struct wrep_due *due)
{
	struct wrep_commit *c =
		(struct wrep_commit *)((char *)due - offsetof(struct wrep_commit, due));

	tell_refused(c, c->sending.out->failed);
}

static void drained(struct wrep_db *db) REQUIRES(db->lock);

static void drained(struct wrep_db *db)
{
	struct wrep_commit *c = db->pending;

	if (c->sending.out->in_flight)
		return;
	if (c->member.count) {
		if (!c->member.started || c->member.arrived ||
		    (!c->sending.out->failed && c->sending.out->next_part < c->sending.parts))
			return;
		c->member.arrived = true;
		c->due.run = run_parts_done;
		wrep_txn_later(db, &c->due);
		return;
	}
	if (c->sending.sent || !c->sending.out->failed)
		return;
	/* Other errors, such as a full disk, have their own log lines. */
	if (c->sending.out->failed == -EIO)
		wrep_commit_log_refused(db, WREP_REFUSED_NO_LEADER);
	end_refused(db, c, c->sending.out->failed);
	c->due.run = run_tell_refused;
	wrep_txn_later(db, &c->due);
}

static const struct wrep_source source = {
	.next = next,
	.outgoing = outgoing,
	.part_failed = wrep_outgoing_fail,
	.drained = drained,
};

#define REFUSED_LOG_MS 1000 /* between two such lines of a database */

void wrep_commit_log_refused(struct wrep_db *db, enum wrep_commit_refusal refusal)
{
	const char *why = "the database has changed since it began";

	if (!rlog_allowance_take(&wrep_db_extra(db)->refusal_lines, wrep_now_ms(), 1,
				 REFUSED_LOG_MS))
		return;
	if (refusal == WREP_REFUSED_NO_LEADER)
		why = wrep_delegating(db->w) && wrep_writers_may_go_on(db->w)
			      ? "this node lacks the write delegation, or no leader took the commit"
			      : wrep_why_no_writes(db->w);
	wrep_logf(
		db->w, 'W',
		"commit refused, and certain not to happen: %s; the application got an error, and "
		"may try again database=%s",
		why, db->name);
}

void wrep_commit_report_refused(struct wrep_db *db, enum wrep_commit_refusal refusal)
{
	pthread_mutex_lock(&db->lock);
	wrep_commit_log_refused(db, refusal);
	pthread_mutex_unlock(&db->lock);
}

/* Called by raftlog if the COMMIT entry is refused, or its outcome is unknown: fails the commit. */
static void commit_done(struct rlog_request *req, enum rlog_outcome outcome)
{
	struct wrep_commit *c = (struct wrep_commit *)req;
	struct wrep_db *db = c->db;

	wrep_watcher_failed(db->w, req, outcome);
	if (outcome == RLOG_UNKNOWN)
		wrep_logf(db->w, 'W',
			  "commit outcome unknown: no majority answered in time, or this node is "
			  "catching up; the application got EIO database=%s base_version=%llu",
			  db->name, (unsigned long long)c->base_version);
	else if (req->error == -ENOSPC)
		wrep_space_refused(db->w);
	else if (wrep_commit_error(req, outcome) == -EIO)
		wrep_commit_report_refused(db, WREP_REFUSED_NO_LEADER);
	pthread_mutex_lock(&db->lock);
	if (outcome == RLOG_REFUSED)
		wrep_outgoing_forget(db, c->sending.out);
	end_refused(db, c, wrep_commit_error(req, outcome));
	pthread_mutex_unlock(&db->lock);
	if (outcome == RLOG_UNKNOWN && c->mode != WREP_COMMIT_PLAIN)
		wrep_commit_doubt(db);
	tell_refused(c, wrep_commit_error(req, outcome));
}

/* Takes over the parts that were streamed before the transaction was complete, if they are of use. */
static void take_streamed(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock)
{
	const struct wrep_complete complete = {
		.mode = c->mode,
		.page_size = c->page_size,
		.page_count = c->page_count,
		.changes = c->changes,
		.change_count = c->change_count,
	};
	struct wrep_streamed s;

	c->sending.unsent_count = c->change_count;
	if (!wrep_streaming_take(db, &complete, &s))
		return;
	if (c->member.count && s.dropped_count > wrep_entry_group_dropped_max(c->member.count)) {
		wrep_outgoing_give_up(db, s.out, -EIO);
		free(s.unsent);
		free(s.dropped);
		return;
	}
	c->sending.out = s.out;
	c->sending.out->source = &source;
	c->sending.guessed = c->sending.out->next_part;
	c->sending.unsent = s.unsent;
	c->sending.unsent_count = s.unsent_count;
	c->sending.dropped = s.dropped;
	c->sending.dropped_count = s.dropped_count;
}

/* Has this node just committed to another file? */
static bool others_are_busy(const struct wrep_db *db) REQUIRES(db->lock)
{
	return atomic_load(&db->w->delivery.last) > db->state.index + WREP_WINDOW_MAX &&
	       wrep_now_ms() - atomic_load(&db->w->txns->wrote_ms) < RECENT_MS;
}

/* Makes `c` the undecided commit, and fills in its base version and checksum. 0 or -errno. After 0,
 * wrep_txn_unlock() is to follow, and `c` then belongs to its requests. */
static int start(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock)
{
	assert(c->db == db && !c->sending.out);
	/* A regular file that is renamed stays valid for those who have it open. */
	if (db->life != WREP_LIVE ||
	    (db->names.renames_pending && !wrep_db_keeps_users(db) && !wrep_db_is_uploaded(db)) ||
	    !wrep_db_is_current(db)) {
		wrep_commit_log_refused(db, WREP_REFUSED_TOO_LATE);
		return -EIO; /* built on a state that is no longer the database's */
	}
	/* file/database.c has checked the size of the writes, but not growth by truncation. */
	if ((uint64_t)c->change_count * c->page_size > db->w->config.max_transaction_bytes)
		return wrep_refuse_large(db);
	take_streamed(db, c);
	if (!c->sending.out)
		c->sending.out = wrep_outgoing_new(db->w, &source);
	if (!c->sending.out)
		return -ENOMEM;
	c->base_version = db->state.version;
	c->checksum = wrep_pagesum_preview(&db->state.sum, c->page_size, c->page_count, c->changes,
					   c->change_count);
	wrep_commit_count_parts(c);
	assert(c->sending.unsent_count <= c->change_count);
	assert(c->sending.guessed == c->sending.out->next_part);
	if (c->sending.parts && others_are_busy(db))
		c->sending.out->shared_until_part = c->sending.out->next_part + WREP_WINDOW_MAX;
	if (c->mode != WREP_COMMIT_WAL)
		wrep_txn_enter(db, WREP_TXN_COMMITTING);
	db->pending = c;
	c->request.urgent = wrep_gate_announce(db);
	atomic_store(&db->w->txns->wrote_ms, wrep_now_ms());
	return 0;
}

/* ---- where a commit begins: in the -wal, or in the overlay --------------------------------------- */

int wrep_commit_wal(struct wrep_db *db, const struct wrep_wal_txn *txn, struct wrep_op *op)
{
	struct wrep_commit *c = calloc(1, sizeof *c);
	int rc = -ENOMEM;

	if (!c)
		goto fail;
	c->db = wrep_db_ref(db);
	c->op = op;
	c->mode = WREP_COMMIT_WAL;
	c->spoils_index = wrep_previous_may_write_wal(db, op->tid);
	c->txn = txn;
	c->page_size = txn->page_size;
	c->page_count = txn->page_count;
	c->change_count = txn->image_count;
	c->changes = malloc(((size_t)txn->image_count + 1) * sizeof *c->changes);
	if (!c->changes)
		goto fail;
	for (uint32_t i = 0; i < txn->image_count; i++)
		c->changes[i] = (struct wrep_page_change){txn->images[i].pgno, txn->images[i].hash};
	rc = wrep_space_asked(db->w, wrep_capture_reserve(db->capture));
	if (rc == 0)
		rc = start(db, c);
	if (rc == 0)
		return WREP_PENDING;
fail:
	wrep_capture_refused(db->capture);
	wrep_db_extra(db)->wal_ended = rc;
	wrep_commit_free(c); /* the caller has a reference to the database, too */
	return rc;
}

void wrep_commit_reached_wal(const struct wrep_commit *c)
{
	wrep_held_note_commit(c->db);
	if (c->spoils_index)
		wrep_shm_spoil(c->db->files[WREP_SHM]);
}

int wrep_commit_error_of_rest(struct wrep_db *db, uint64_t off)
{
	if (db->extra->wal_ended && !wrep_capture_is_retry(db->capture, off))
		wrep_db_extra(db)->wal_ended = 0;
	return db->extra->wal_ended;
}

/* Would the commit leave the database as it is? */
static bool changes_nothing(const struct wrep_db *db, const struct wrep_commit *c)
	REQUIRES(db->lock)
{
	return wrep_db_is_current(db) && !c->change_count &&
	       c->page_count == db->state.sum.page_count &&
	       (c->page_size == db->state.sum.page_size || !c->page_count);
}

/* Does the overlay hold a complete rollback, while newer commits wait to be applied? They wait for
 * the lock of the program that rolls back. On a node that no longer leads, that is mostly a reader
 * that has found the journal of a refused commit. */
static bool is_older(struct wrep_db *db) REQUIRES(db->lock)
{
	return !wrep_db_is_current(db) && wrep_overlay_restores(db);
}

/* Did the transaction commit, rather than roll back? A commit needs a majority even if it changes nothing, because its
 * application relies on it (a lease renewed by UPDATE t SET x=x). A rollback needs none, and must not, or nobody could
 * read what a dead writer left.
 *
 * A commit usually changes the counter in page 1, but with locking_mode=EXCLUSIVE only the first one does. Then the
 * writes tell. A rollback restores pages that differed before, so without a journal it is a commit if none ever did.
 * With a journal, SQLite writes the header before the pages (syncJournal()). A rollback writes no header, and a
 * recovery reopens the journal. So it is a commit if no page has differed since the header was written.
 *
 * This errs towards a majority if a rolled-back transaction last spilled unchanged pages. It errs the other way only if
 * spilled pages changed back, without a journal or with synchronous=OFF. */
static bool is_commit(struct wrep_db *db, const struct wrep_commit *c) REQUIRES(db->lock)
{
	const bool announced = db->extra->journal.announces;

	if (announced)
		wrep_db_extra(db)->journal.announces = false;
	if (!wrep_overlay_dirty(db->overlay))
		return false;
	if (c->member.count || c->mode != WREP_COMMIT_ROLLBACK)
		return true;
	return db->txn.kind == WREP_TXN_UNJOURNALED ? !db->txn.differs : announced;
}

/* Extends the commit of a copy to the whole file, also beyond the size that its header names. */
static void keep_all_bytes(const struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock)
{
	const uint64_t size = wrep_overlay_size(db->overlay);

	c->page_count = (uint32_t)(size / c->page_size);
	c->tail = (uint16_t)(size % c->page_size);
	c->page_count += c->tail != 0;
}

/* Cuts off the zeros that a rollback leaves behind the database's end. SQLite may have grown the file itself before its first
 * write (SQLITE_FCNTL_SIZE_HINT), and its rollback truncates only the overlay. The zeros do no harm if the cut fails. */
static void cut_padding(struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t end = (uint64_t)db->state.sum.page_count * db->state.sum.page_size;
	const uint64_t size = wrep_overlay_size(db->overlay);
	const int fd = db->files[WREP_DB]->fd;
	struct stat st;

	if (size >= end && wrep_db_is_current(db) && !fstat(fd, &st) && size < (uint64_t)st.st_size)
		db->sync.unsynced |= ftruncate(fd, (off_t)size) == 0;
}

static int refuse_headerless(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_encrypted_hides_header(db))
		return wrep_encrypted_refuse(db, WREP_CIPHER_HIDES_HEADER);
	wrep_logf(db->w, 'W', "commit refused: the content is not a SQLite database database=%s",
		  db->name);
	return -EIO;
}

int wrep_commit_overlay(struct wrep_db *db, struct wrep_commit *c)
{
	uint8_t head[WREP_DB_HEADER_BYTES];
	bool whole, commit;
	int rc;

	c->db = wrep_db_ref(db);
	if (!c->mode)
		c->mode = WREP_COMMIT_ROLLBACK;
	assert(c->mode != WREP_COMMIT_WAL);
	if (db->pending || db->txn.state != WREP_TXN_WRITING || !db->files[WREP_DB]) {
		rc = -EIO;
		goto fail;
	}
	wrep_lost_expect_nothing(db, wrep_txn_owner(db));
	if (c->mode == WREP_COMMIT_PLAIN) {
		wrep_overlay_plain_shape(db, &c->page_size, &c->page_count, &c->tail);
	} else if (!wrep_overlay_header_and_shape(db, head, &c->page_size, &c->page_count,
						  &whole)) {
		rc = refuse_headerless(db);
		goto fail;
	}
	if (c->mode == WREP_COMMIT_REPLACE && c->page_size && !c->copy.is_played)
		keep_all_bytes(db, c);
	if (c->may_be_undone)
		c->page_count = wrep_overlay_uncut_pages(db, c->page_size, c->page_count);
	c->sets_wal_mode = c->mode == WREP_COMMIT_PLAIN || !c->page_count;
	if (c->page_count) {
		rc = wrep_overlay_changes(db, c->page_size, c->page_count, &c->changes,
					  &c->change_count);
		if (rc < 0)
			goto fail;
	}
	/* Emptying an empty database needs no commit. */
	commit = is_commit(db, c) && (c->page_count || c->mode == WREP_COMMIT_PLAIN);
	if (!commit && (changes_nothing(db, c) || is_older(db))) {
		/* The database file holds it already. */
		if (c->mode == WREP_COMMIT_ROLLBACK)
			cut_padding(db);
		wrep_txn_drop(db, WREP_TXN_IDLE);
		wrep_commit_free(c);
		return 0;
	}
	rc = c->mode == WREP_COMMIT_ROLLBACK && c->page_count
		     ? wrep_encrypted_admit_commit(db, head)
		     : 0;
	/* An engine would commit to a copy through further files, which may be local ones. */
	if (rc == 0 && c->page_count &&
	    (c->mode == WREP_COMMIT_ROLLBACK ||
	     (c->mode == WREP_COMMIT_REPLACE && !db->w->config.replicates_files)))
		rc = wrep_admit_format(db, head);
	if (rc == 0)
		rc = reserve(c);
	if (rc == 0)
		rc = start(db, c);
	if (rc == 0)
		return WREP_PENDING;
fail:
	assert(rc != WREP_PENDING);
	unreserve(c);
	wrep_commit_free(c);
	return rc;
}

int wrep_commit_journaled(struct wrep_db *db, const struct wrep_commit *like, struct wrep_op *op)
{
	struct wrep_commit *c = malloc(sizeof *c + like->journal.len);

	if (!c)
		return -ENOMEM;
	*c = *like;
	c->op = op;
	if (like->journal.len)
		c->journal.bytes = memcpy(c + 1, like->journal.bytes, like->journal.len);
	return wrep_commit_overlay(db, c);
}

int wrep_refuse_large(struct wrep_db *db)
{
	wrep_logf(db->w, 'W',
		  "transaction refused: it is larger than %llu MiB database=%s; split it, or mount "
		  "with a larger --max-transaction",
		  (unsigned long long)(db->w->config.max_transaction_bytes >> 20), db->name);
	return -ENOSPC;
}
