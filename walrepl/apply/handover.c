/* See handover.h.
 *
 * A recall ends no transaction. New ones find the database locked as soon as the fence has the writers' lock, and the
 * release follows when nothing is on its way. The work is in no lane, so that it holds up neither the commit that it waits
 * for nor any other file. Unlike a sweep, it does not wait for a large file that is written in slices.
 */
#include "apply/handover.h"

#include "apply/fence.h"
#include "apply/inside.h"
#include "base/io.h"
#include "base/work.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "scope.h"
#include "txn/waits.h"

#define AWAIT_NS RLOG_NS_PER_MS /* in the lock of a writer that does not pause */
#define AGAIN_MAX_MS 20u	/* between attempts beside a long transaction */

struct handover {
	struct wrep_work work; /* first */
	uint64_t id;
	unsigned attempts;
	unsigned pause_ms; /* before its step */
};

struct activity {
	bool is_writing; /* a transaction is under way that has reached the daemon */
	bool commits;
	bool aborts;
	bool is_plain;
	bool lags;
};

/* What the file's writers are doing now. A journal that nobody has open is a dead writer's, and does not count. */
static struct activity activity_of(struct wrep_db *db)
{
	struct activity a;

	pthread_mutex_lock(&db->lock);
	a.commits = db->pending;
	a.aborts = db->txn.state == WREP_TXN_ABORTING;
	a.is_writing =
		db->pending || (db->txn.kind && (db->opens || db->txn.kind != WREP_TXN_JOURNALED));
	a.is_plain = wrep_db_is_plain(db);
	a.lags = wrep_db_lags(db);
	pthread_mutex_unlock(&db->lock);
	return a;
}

/* Has a transaction begun that has written nothing yet? */
static bool has_locked_writer(struct wrep_db *db)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *f;

	LOCK_SCOPE(db->lock);
	f = db->files[db->local.wal_mode ? WREP_SHM : WREP_DB];
	return f && db->opens && !wrep_db_is_fenced(db) && !wrep_db_is_plain(db) &&
	       config->host.lock_holder(config->host_ctx, f,
					f->kind == WREP_SHM ? WREP_WAL_WRITER_BYTE
							    : WREP_WRITER_BYTE);
}

/* Takes the claim one step further. Returns the milliseconds until the next step, or 0. */
static unsigned step(struct wrep *w, struct wrep_db *db, uint64_t id, unsigned attempts)
{
	const struct activity before = db ? activity_of(db) : (struct activity){0};
	const uint64_t grants = wrep_grants(w);
	const bool is_writing =
		before.is_writing || (db && wrep_delegating(w) && has_locked_writer(db));
	const struct wrep_claim_step s = wrep_delegation_step(w, id, is_writing);
	const bool is_hot = s.is_hot || before.commits;
	bool is_busy = false;

	if (db && wrep_delegating(w) && s.state == WREP_CLAIM_RELEASING) {
		is_busy = is_hot && !before.is_plain ? wrep_fence_settle_promptly(db, AWAIT_NS)
						     : wrep_fence_settle(db);
		/* Without descriptors the fence has to follow later. Raft refuses an outdated commit anyway. */
		if (is_busy && wrep_now_ms() < w->applier->fences_not_before_ms) {
			wrep_fences_settle_later(w);
			is_busy = false;
		}
		is_busy = is_busy || activity_of(db).is_writing;
	} else if (db && s.state == WREP_CLAIM_GRANTED && activity_of(db).aborts) {
		/* A commit has timed out. Its abort decides whether the handles are revoked, and logs a loss. */
		is_busy = true;
	} else if (db && wrep_delegating(w)) {
		is_busy = wrep_fence_settle(db);
	}
	if (wrep_grants(w) != grants)
		wrep_waits_granted(w);
	if (s.state == WREP_CLAIM_RELEASING && !is_busy)
		wrep_delegation_release(w, id);
	else if (s.state >= WREP_CLAIM_HELD && (is_busy || s.again_ms) && !before.lags)
		wrep_delegation_blocked(w, id);
	if (!is_busy || s.again_ms)
		return s.again_ms;
	return is_hot ? 1 : attempts / 8 < AGAIN_MAX_MS ? attempts / 8 + 1 : AGAIN_MAX_MS;
}

/* Sets whether a handover job is queued for the file, so that there is only one. Returns the former value. */
static bool set_queued(struct wrep_db *db, bool is_queued)
{
	bool was;

	if (!db)
		return false;
	pthread_mutex_lock(&db->lock);
	was = db->apply.handover_queued;
	db->apply.handover_queued = is_queued;
	pthread_mutex_unlock(&db->lock);
	return was;
}

static void run(struct wrep *w, struct wrep_work *work);

static void look(struct wrep *w, uint64_t id, unsigned attempts, unsigned pause_ms)
{
	static const struct wrep_work_ops ops = {
		.name = "handover",
		.run = run,
		.is_no_progress = true,
	};
	struct wrep_db *db = wrep_db_by_id(w, id);

	if (!set_queued(db, true)) {
		struct handover *h = wrep_work_make(sizeof *h, &ops);

		h->id = id;
		h->attempts = attempts;
		h->pause_ms = pause_ms;
		wrep_queue_push(w->queue, &h->work);
	}
	wrep_db_unref(db);
}

/* Runs one step of a file's handover, and queues the next if one is due. Each step is a new job at the end of the queue: a
 * job about everything waits for all earlier ones, and the commit that the handover waits for may be behind it. */
static void run(struct wrep *w, struct wrep_work *work)
{
	struct handover *h = (struct handover *)work;
	struct wrep_db *db;
	unsigned again_ms;

	if (h->pause_ms) {
		wrep_work_put_off(work, h->pause_ms);
		h->pause_ms = 0;
		return;
	}
	db = wrep_db_by_id(w, h->id);
	set_queued(db, false);
	again_ms = step(w, db, h->id, h->attempts);
	wrep_db_unref(db);
	if (again_ms)
		look(w, h->id, h->attempts + 1, again_ms);
}

void wrep_handover_look(struct wrep *w, uint64_t id)
{
	look(w, id, 0, 0);
}

void wrep_handover_accept(struct wrep_db *db)
{
	if (wrep_delegation_state(db->w, db->id) == WREP_CLAIM_GRANTED &&
	    step(db->w, db, db->id, 0))
		wrep_handover_look(db->w, db->id);
}

/* Takes a step of a file's handover right after its commit. With a rollback journal the applier answers that commit, and the
 * writer then unlocks. */
static void run_behind_commit(struct wrep *w, struct wrep_work *work)
{
	const uint64_t id = ((struct handover *)work)->id;
	struct wrep_db *db = wrep_db_by_id(w, id);

	if (step(w, db, id, 0))
		wrep_handover_look(w, id);
	wrep_db_unref(db);
}

static const struct wrep_work_ops behind_commit_ops = {
	.name = "handover",
	.run = run_behind_commit,
	.is_no_progress = true,
};

void wrep_handover_committed(struct wrep *w, uint64_t id)
{
	struct handover *h;

	if (!wrep_delegation_committed(w, id))
		return;
	h = wrep_work_make(sizeof *h, &behind_commit_ops);
	h->id = id;
	wrep_work_is_about(&h->work, id);
	wrep_queue_push(w->queue, &h->work);
}
