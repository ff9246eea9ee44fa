/* See arrival.h. */
#include "fresh/arrival.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "base/report.h"
#include "base/work.h"
#include "db/db.h"
#include "db/table.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "reads.h"

#define BUSY_LIMIT_MS 30000U /* for an applier that is at work, but shows no progress */

struct wrep_arrival {
	struct rlog_sync sync; /* first */
	struct wrep *w;
	/* While the arrival is listed, whoever takes this under the folder's lock ends it. NULL: given up. */
	struct wrep_op *op;
	struct wrep_db *db; /* a reference; NULL: whatever `subject` or `path` leads to */
	uint64_t subject;   /* of another node's question; 0: this is a request of the host */
	bool names_lagged;
	bool is_request; /* of an application */
	/* While it waits for the applier: */
	LIST_ENTRY(wrep_arrival) link;
	uint64_t lane, since_ms;
	char path[]; /* "": no file */
};

struct turn {
	struct wrep_work work; /* first */
	struct wrep_arrival *arrival;
};

static void arrival_free(struct wrep_arrival *a)
{
	a->w->fresh->request_arrivals -= a->is_request;
	wrep_db_unref(a->db);
	free(a);
}

/* Makes the node stale if a request has failed to catch up. A failed question stays unanswered, so its writer waits on. */
static void note_result(struct wrep *w, bool is_request, int rc)
{
	if (is_request && rc < 0)
		wrep_stale_declare(w, WREP_STALE_GAVE_UP);
}

/* Ends a request's catching up with the result `rc`, and frees `a`. Does nothing if `rc` is WREP_PENDING. */
static void go_on(struct wrep_arrival *a, int rc)
{
	if (rc == WREP_PENDING)
		return;
	if (a->op) {
		note_result(a->w, !a->subject, rc);
		a->op->done(a->op, rc);
	}
	arrival_free(a);
}

/* ---- waiting for the applier ----------------------------------------------------------------------- */

static int catch_up_file(struct wrep_arrival *a);

static struct wrep_arrival *unlist(struct wrep *w, struct wrep_work *work)
{
	struct wrep_arrival *a = ((struct turn *)work)->arrival;

	pthread_mutex_lock(&w->fresh->lock);
	LIST_REMOVE(a, link);
	pthread_mutex_unlock(&w->fresh->lock);
	return a;
}

static void run_turn(struct wrep *w, struct wrep_work *work)
{
	struct wrep_arrival *a = unlist(w, work);

	go_on(a, a->op && a->lane == WREP_LANE_NAMES ? catch_up_file(a) : 0);
}

static void cancel_turn(struct wrep *w, struct wrep_work *work)
{
	go_on(unlist(w, work), -ETIMEDOUT);
}

static const struct wrep_work_ops turn_ops = {
	.name = "catch up",
	.run = run_turn,
	.cancel = cancel_turn,
	.is_no_progress = true,
};

/* Makes a request that catches up wait for the applier's earlier jobs in `lane`. WREP_PENDING; -ETIMEDOUT: an earlier
 * request has given up there, and is still queued. */
static int wait_in_lane(struct wrep_arrival *a, uint64_t lane)
{
	struct wrep_fresh *f = a->w->fresh;
	struct wrep_arrival *stuck;
	struct turn *t;

	pthread_mutex_lock(&f->lock);
	LIST_FOREACH(stuck, &f->arrivals, link)
		if (!stuck->op && stuck->lane == lane)
			break;
	if (!stuck) {
		a->lane = lane;
		a->since_ms = wrep_now_ms();
		LIST_INSERT_HEAD(&f->arrivals, a, link);
	}
	pthread_mutex_unlock(&f->lock);
	if (stuck)
		return -ETIMEDOUT;
	t = wrep_work_make(sizeof *t, &turn_ops);
	t->arrival = a;
	wrep_work_is_about(&t->work, lane);
	wrep_queue_push(f->w->queue, &t->work);
	return WREP_PENDING;
}

static struct wrep_op *take_overdue(struct wrep_fresh *f, uint64_t limit_ms, bool *is_request)
{
	struct wrep_op *op = NULL;
	struct wrep_arrival *a;

	pthread_mutex_lock(&f->lock);
	LIST_FOREACH(a, &f->arrivals, link)
		if (a->op && wrep_now_ms() - a->since_ms >= limit_ms)
			break;
	if (a) {
		op = a->op;
		*is_request = !a->subject;
		a->op = NULL;
	}
	pthread_mutex_unlock(&f->lock);
	return op;
}

void wrep_arrivals_tick(struct wrep_fresh *f)
{
	uint64_t limit_ms = BUSY_LIMIT_MS;
	struct wrep_op *op;
	bool is_idle, is_request;

	pthread_mutex_lock(&f->lock);
	is_idle = LIST_EMPTY(&f->arrivals);
	pthread_mutex_unlock(&f->lock);
	if (is_idle)
		return;
	if (!wrep_is_ready(f->w) || wrep_has_no_space(f->w))
		limit_ms = 0;
	else if (wrep_queue_is_stuck(f->w->queue))
		limit_ms = f->election_ms;
	else if (wrep_queue_has_sliced(f->w->queue, BUSY_LIMIT_MS) && !wrep_is_held_up(f->w))
		return; /* a large file takes as long as the disk needs */
	while ((op = take_overdue(f, limit_ms, &is_request))) {
		note_result(f->w, is_request, -ETIMEDOUT);
		op->done(op, -ETIMEDOUT);
	}
}

/* ---- the steps ------------------------------------------------------------------------------------- */

/* A request waits for the file's commits if their writers have not waited for this node. */
static bool is_needed(const struct wrep_arrival *a, const struct wrep_db *db) REQUIRES(db->lock)
{
	if (!a->subject)
		return !db->opens || db->extra->dormancy.state != WREP_AWAKE ||
		       wrep_db_is_plain(db) || !db->state.sum.page_count;
	return db->opens || !wrep_subject_is_first(a->subject);
}

static int catch_up_file(struct wrep_arrival *a)
{
	struct wrep_db *db = a->db;
	bool waits;

	if (!db && wrep_subject_id(a->subject))
		db = a->db = wrep_db_by_id(a->w, wrep_subject_id(a->subject));
	if (!db && a->path[0])
		db = a->db = wrep_db_by_name(a->w, a->path);
	if (!db)
		return 0;
	pthread_mutex_lock(&db->lock);
	/* A change of attributes waits in the file's lane, and does not show as a lag. */
	waits = (a->names_lagged || wrep_db_lags(db)) && is_needed(a, db);
	pthread_mutex_unlock(&db->lock);
	return waits ? wait_in_lane(a, db->id) : 0;
}

/* Waits for other nodes' name changes, then for the file. This node's own are carried out before they are answered. */
static int catch_up_names(struct wrep_arrival *a)
{
	const uint64_t foreign = atomic_load(&a->w->fresh->foreign_names);
	const uint64_t undone = wrep_queue_undone_entry(a->w->queue);

	a->names_lagged = undone && undone <= foreign;
	return a->names_lagged ? wait_in_lane(a, WREP_LANE_NAMES) : catch_up_file(a);
}

static void synced(struct rlog_sync *sync, int result)
{
	struct wrep_arrival *a = (struct wrep_arrival *)sync;

	go_on(a, result ? -ETIMEDOUT : catch_up_names(a));
}

static struct wrep_arrival *arrival_new(struct wrep *w, const char *path, struct wrep_op *op)
{
	const size_t size = strlen(path) + 1;
	struct wrep_arrival *a = calloc(1, sizeof *a + size);

	if (!a)
		abort(); /* as wrep_work_make() */
	a->sync.done = synced;
	a->w = w;
	a->op = op;
	memcpy(a->path, path, size);
	return a;
}

static int begin(struct wrep_arrival *a, bool is_synced)
{
	const int rc =
		is_synced || rlog_sync(a->w->log, &a->sync) ? catch_up_names(a) : WREP_PENDING;

	if (rc == WREP_PENDING)
		return rc;
	note_result(a->w, !a->subject, rc);
	arrival_free(a);
	return rc;
}

int wrep_arrival_at_index(struct wrep *w, uint64_t index, uint64_t subject, struct wrep_op *op)
{
	struct wrep_arrival *a = arrival_new(w, "", op);

	a->subject = subject;
	return begin(a, atomic_load(&w->delivery.last) >= index);
}

/* ---- the host's requests --------------------------------------------------------------------------- */

bool wrep_catches_up(struct wrep *w)
{
	return wrep_fresh_is_wanted(w->fresh) && wrep_is_ready(w) && !wrep_stopping(w);
}

bool wrep_is_held_up(struct wrep *w)
{
	return wrep_queue_has_put_off(w->queue);
}

bool wrep_arrivals_hold_up_requests(const struct wrep *w)
{
	return w->fresh->request_arrivals > 0;
}

void wrep_arrivals_count_request(struct wrep *w, int change)
{
	w->fresh->request_arrivals += (unsigned)change;
}

static int begin_request(struct wrep_arrival *a)
{
	a->is_request = true;
	a->w->fresh->request_arrivals++;
	return begin(a, false);
}

int wrep_catch_up(struct wrep *w, const char *path, struct wrep_op *op)
{
	return wrep_catches_up(w) ? begin_request(arrival_new(w, path, op)) : 0;
}

int wrep_catch_up_file(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = wrep_file_now(f)->db;
	struct wrep_arrival *a;

	if (!db || !wrep_catches_up(db->w))
		return 0;
	a = arrival_new(db->w, "", op);
	a->db = wrep_db_ref(db);
	return begin_request(a);
}
