/* One thread at a time submits, so that the entries of a database are submitted in their order. What others
 * bring about meanwhile it sees when it looks again.
 *
 * Parts that are given up wait until none of them is in flight; then a DISCARD goes behind them.
 */
#include "txn/sender.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/spool.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/watcher.h"
#include "record/entry.h"
#include "record/sequence.h"
#include "txn/commit.h"
#include "txn/inside.h"

#define FIRST_WINDOW 2u
#define QUEUE_MS 100u /* for so long a part may wait behind the others */

static void part_done(struct rlog_request *req, enum rlog_outcome outcome);

struct wrep_discard {
	struct rlog_request request; /* first */
	struct wrep *w;
	/* To submit it again: raftlog does not give the entry back. */
	uint64_t db_id, origin, sequence;
	bool ends_doubt; /* see wrep_commit_doubt() */
	bool is_query;
	struct wrep_discard *next;
};

static void submit_later(struct wrep_discard *d)
{
	d->next = atomic_load(&d->w->txns->refused_discards);
	while (!atomic_compare_exchange_weak(&d->w->txns->refused_discards, &d->next, d))
		;
}

static void discard_done(struct rlog_request *req, enum rlog_outcome outcome)
{
	struct wrep_discard *d = (struct wrep_discard *)req;

	if (d->ends_doubt || (!d->is_query && outcome == RLOG_REFUSED && req->error == -ENOSPC))
		submit_later(d);
	else /* it is in the log, or the next leader submits another */
		free(d);
}

static void submit(struct wrep_discard *d)
{
	const struct wrep_entry e = {
		.type = WREP_ENTRY_DISCARD,
		.db_id = d->db_id,
		.origin = d->origin,
		.sequence = d->sequence,
		.is_query = d->is_query,
	};

	d->request = (struct rlog_request){.buf = wrep_entry_encode(&e), .done = discard_done};
	d->request.format = wrep_entry_level(&e);
	if (d->request.buf)
		rlog_submit(d->w->log, &d->request);
	else
		submit_later(d);
}

void wrep_discards_again(struct wrep *w)
{
	struct wrep_discard *d = atomic_exchange(&w->txns->refused_discards, NULL), *next;

	for (; d; d = next) {
		next = d->next;
		submit(d);
	}
}

void wrep_discards_free(struct wrep *w)
{
	struct wrep_discard *d = atomic_exchange(&w->txns->refused_discards, NULL), *next;

	for (; d; d = next) {
		next = d->next;
		free(d);
	}
}

void wrep_submit_discard(struct wrep *w, uint64_t db_id, uint64_t origin, uint64_t sequence)
{
	struct wrep_discard *d = malloc(sizeof *d);

	if (!d)
		return;
	*d = (struct wrep_discard){.w = w, .db_id = db_id, .origin = origin, .sequence = sequence};
	submit(d);
}

void wrep_submit_query(struct wrep *w, uint64_t db_id, uint64_t version)
{
	struct wrep_discard *d = malloc(sizeof *d);

	if (!d)
		return;
	*d = (struct wrep_discard){.w = w, .db_id = db_id, .sequence = version, .is_query = true};
	submit(d);
}

static uint64_t next_sequence(struct wrep *w)
{
	return wrep_sequence_make((uint32_t)w->node_id, atomic_fetch_add(&w->txns->sequence, 1));
}

void wrep_commit_doubt(struct wrep_db *db)
{
	struct wrep *w = db->w;
	struct wrep_discard *d = wrep_delegating(w) ? malloc(sizeof *d) : NULL;

	if (!d)
		return;
	*d = (struct wrep_discard){.w = w,
				   .db_id = db->id,
				   .origin = w->origin,
				   .sequence = next_sequence(w),
				   .ends_doubt = true};
	wrep_delegation_doubt(w, db->id, true);
	w->up->delegation_changed(w, db->id);
	submit(d);
}

void wrep_discard_delivered(struct rlog_request *req)
{
	struct wrep_discard *d = (struct wrep_discard *)req;

	if (d && d->ends_doubt)
		wrep_delegation_doubt(d->w, d->db_id, false);
	free(d);
}

/* Their COMMIT will never commit: the images of the parts need not be kept here. The replicated state
 * goes on to count them, until the log says otherwise. db->lock held. */
void wrep_outgoing_forget(struct wrep_db *db, const struct wrep_outgoing *out)
{
	struct wrep_spool *spool = wrep_spool_of(db->state.parts);

	if (wrep_spool_is_of(spool, db->w->origin, out->sequence))
		atomic_store(&spool->dead, true);
}

struct wrep_outgoing *wrep_outgoing_new(struct wrep *w, const struct wrep_source *source)
{
	struct wrep_outgoing *out = calloc(1, sizeof *out);

	if (out) {
		out->source = source;
		out->window = FIRST_WINDOW;
		out->fastest_ms = UINT64_MAX;
		out->sequence = next_sequence(w);
	}
	return out;
}

struct rlog_request *wrep_outgoing_part(struct wrep_db *db, struct wrep_outgoing *out,
					struct rlog_buf *buf)
{
	struct wrep_part_request *r = calloc(1, sizeof *r);

	assert(!out->failed && !out->given_up);
	if (!r) {
		rlog_buf_unref(buf);
		return NULL;
	}
	r->request.buf = buf;
	r->request.done = part_done;
	r->request.single_term = true;
	r->db = wrep_db_ref(db);
	r->out = out;
	out->next_part++;
	out->in_flight++;
	return &r->request;
}

/* Nobody owns them any more, and none is in flight. */
static void retire(struct wrep_db *db, struct wrep_outgoing *out) REQUIRES(db->lock)
{
	assert(out->given_up && !out->in_flight);
	out->next = db->extra->to_discard;
	wrep_db_extra(db)->to_discard = out;
}

/* Give them up before their COMMIT is submitted. db->lock held. */
void wrep_outgoing_fail(struct wrep_db *db, struct wrep_outgoing *out, int error)
{
	assert(error < 0);
	if (!out->failed)
		out->failed = error;
	wrep_outgoing_forget(db, out);
}

void wrep_outgoing_give_up(struct wrep_db *db, struct wrep_outgoing *out, int error)
{
	assert(!out->given_up);
	wrep_outgoing_fail(db, out, error);
	out->given_up = true;
	if (!out->in_flight)
		retire(db, out);
}

/* The next parts that nobody owns any more, or NULL. db->lock held. */
static struct wrep_outgoing *take_discarded(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_outgoing *out = db->extra->to_discard;

	if (out)
		wrep_db_extra(db)->to_discard = out->next;
	return out;
}

/* No lock held. */
static void discard(struct wrep_db *db, struct wrep_outgoing *out)
{
	if (out->next_part > 0)
		wrep_submit_discard(db->w, db->id, db->w->origin, out->sequence);
	free(out);
}

/* Where the entries of the undecided transaction come from, or NULL. */
static const struct wrep_source *commit_source(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->pending ? db->pending->sending.out->source : NULL;
}

/* db->lock held. */
static struct rlog_request *next_request(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_source *source =
		db->pending ? commit_source(db) : db->extra->stream_source;

	return source ? source->next(db) : NULL;
}

void wrep_txn_later(struct wrep_db *db, struct wrep_due *due)
{
	struct wrep_due **last = &db->sender.due;

	for (; *last; last = &(*last)->next)
		assert(*last != due);
	due->next = NULL;
	*last = due;
}

struct push {
	struct wrep_due due; /* first */
	struct wrep_queue *queue;
	struct wrep_work *work;
};

static void push(struct wrep_due *due)
{
	struct push *p = (struct push *)due;

	wrep_queue_push(p->queue, p->work);
	free(p);
}

void wrep_txn_push_later(struct wrep_db *db, struct wrep_work *work)
{
	struct push *p = malloc(sizeof *p);

	if (!p)
		abort(); /* as wrep_work_make() */
	*p = (struct push){.due.run = push, .queue = db->w->queue, .work = work};
	wrep_txn_later(db, &p->due);
}

#define TURN_ENTRIES 8

/* Will the end of a part bring another thread here? db->lock held. */
static bool has_parts_in_flight(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_outgoing *out = db->pending ? commit_source(db)->outgoing(db) : NULL;

	return out && out->in_flight;
}

/* A thread that serves requests must not stay for all parts of a large transaction, even if they are delivered as fast as
 * it reads them. So it leaves after TURN_ENTRIES, as soon as another will take over.
 *
 * Submit what there is. db->lock held, let go meanwhile. */
static void submit_all(struct wrep_db *db) REQUIRES(db->lock);

static void submit_all(struct wrep_db *db)
{
	assert(!db->sender.sending);
	db->sender.sending = true;
	for (unsigned turn = 0; turn < TURN_ENTRIES || !has_parts_in_flight(db); turn++) {
		struct wrep_outgoing *discarded = take_discarded(db);
		struct rlog_request *req = discarded ? NULL : next_request(db);

		/* Where the source gives up its parts, it returns no entry. */
		if (!discarded && !req && !db->extra->to_discard)
			break;
		pthread_mutex_unlock(&db->lock);
		if (discarded)
			discard(db, discarded);
		else if (req)
			wrep_watcher_submit(db->w, req);
		pthread_mutex_lock(&db->lock);
	}
	db->sender.sending = false;
	if (db->pending)
		commit_source(db)->drained(db);
}

void wrep_txn_unlock(struct wrep_db *db)
{
	bool sends = !db->sender.sending &&
		     (db->pending || db->extra->stream_source || db->extra->to_discard);
	struct wrep_due *due;

	if (sends) {
		wrep_db_ref(db);
		submit_all(db);
	}
	due = db->sender.due;
	db->sender.due = NULL;
	pthread_mutex_unlock(&db->lock);
	while (due) {
		struct wrep_due *next = due->next;

		due->run(due);
		due = next;
	}
	if (sends)
		wrep_db_unref(db);
}

/* What the application is told of a request that raftlog has ended. */
int wrep_request_error(const struct rlog_request *req, enum rlog_outcome outcome)
{
	return outcome == RLOG_REFUSED && req->error ? req->error : -EIO;
}

int wrep_commit_error(const struct rlog_request *req, enum rlog_outcome outcome)
{
	const int error = wrep_request_error(req, outcome);

	return error == -EROFS ? -EIO : error;
}

unsigned wrep_commit_timeout_ms(const struct wrep *w)
{
	return w->config.log.commit_timeout_ms ? w->config.log.commit_timeout_ms
					       : RLOG_COMMIT_TIMEOUT_MS;
}

/* Every commit and handover in the cluster waits behind the parts in flight. So the window grows only while they form no
 * queue, as in TCP Vegas. */
static void adapt_window(struct wrep_outgoing *out, uint64_t took_ms)
{
	if (took_ms < out->fastest_ms)
		out->fastest_ms = took_ms;
	if (took_ms - out->fastest_ms > QUEUE_MS)
		out->window -= out->window > 1;
	else
		out->window += out->window < WREP_WINDOW_MAX;
}

/* A part ended: delivered in `term`, or by an error. `is_lost`: that error is a change of leader. */
static void part_ended(struct rlog_request *req, uint64_t term, int error, bool is_lost)
{
	struct wrep_part_request *r = (struct wrep_part_request *)req;
	struct wrep_outgoing *out = r->out;
	struct wrep_db *db = r->db;
	const uint64_t took_ms = (rlog_clock_ns() - req->submitted_ns) / RLOG_NS_PER_MS;

	free(r);
	pthread_mutex_lock(&db->lock);
	assert(out->in_flight);
	out->in_flight--;
	adapt_window(out, took_ms);
	if (!out->term)
		out->term = term;
	if (!error && (db->life != WREP_LIVE || out->term != term)) {
		error = -EIO;
		is_lost = db->life == WREP_LIVE;
	}
	if (is_lost && !out->failed)
		out->is_lost = true;
	if (out->given_up) {
		if (!out->in_flight)
			retire(db, out);
	} else if (error) {
		out->source->part_failed(db, out, error);
	}
	wrep_txn_unlock(db);
	wrep_db_unref(db);
}

/* raftlog: refused, or unknown, which for a part comes to the same. One that is refused without a reason, before its
 * time is over, has met a change of leader. */
static void part_done(struct rlog_request *req, enum rlog_outcome outcome)
{
	struct wrep *w = ((struct wrep_part_request *)req)->db->w;
	const uint64_t age_ms = (rlog_clock_ns() - req->submitted_ns) / 1000000;

	/* By the time that the other parts have ended, this node may be the leader. */
	if (wrep_commit_error(req, outcome) == -ENOSPC)
		wrep_space_refused(w);
	/* raftlog rounds its deadlines down to milliseconds. */
	part_ended(req, 0, wrep_commit_error(req, outcome),
		   outcome == RLOG_REFUSED && !req->error &&
			   age_ms + 1 < wrep_commit_timeout_ms(w));
}

void wrep_part_delivered(struct rlog_request *req, uint64_t term, bool counts)
{
	part_ended(req, term, counts ? 0 : -EIO, false);
}

/* Its parts, if they are these. db->lock held. */
static struct wrep_outgoing *outgoing_of(struct wrep_db *db, const struct wrep_source *source,
					 const struct wrep_spool *spool)
{
	struct wrep_outgoing *out = source ? source->outgoing(db) : NULL;

	return out && wrep_spool_is_of(spool, db->w->origin, out->sequence) ? out : NULL;
}

bool wrep_part_not_kept(struct wrep_db *db, const struct wrep_spool *spool, int error)
{
	struct wrep_outgoing *out;

	pthread_mutex_lock(&db->lock);
	out = outgoing_of(db, commit_source(db), spool);
	if (!out)
		out = outgoing_of(db, db->extra->stream_source, spool);
	if (out)
		out->source->part_failed(db, out, error);
	wrep_txn_unlock(db);
	return out != NULL;
}

void wrep_sender_free(struct wrep_db *db)
{
	struct wrep_outgoing *out;

	while ((out = take_discarded(db)))
		free(out);
}
