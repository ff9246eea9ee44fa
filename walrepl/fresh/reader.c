/* See reader.h.
 *
 * A database remembers one question: that of the last node that asked. Only one node writes a database at a time, and a
 * displaced question is repeated.
 */
#include "fresh/reader.h"

#include <stddef.h>
#include "base/io.h"
#include "base/report.h"
#include "base/work.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/previous.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "fresh/arrival.h"
#include "fresh/confirmations.h"
#include "fresh/dormant.h"
#include "fresh/inside.h"
#include "fresh/pool.h"
#include "fresh/stale.h"
#include "fresh/veil.h"
#include "scope.h"
#include "sqlite/conn.h"

#define LOCKED_MS 250U /* longer than the pause between two attempts of the applier */

static void tell(struct wrep *w, uint64_t node, enum wrep_fresh_kind kind, uint64_t subject,
		 uint64_t version)
{
	wrep_fresh_post(w, node,
			&(struct wrep_fresh_note){.kind = kind,
						  .subject = subject,
						  .version = version});
}

/* ---- answers --------------------------------------------------------------------------------------- */

/* The oldest version that a read can see if it begins now. */
static uint64_t shown_version(const struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_reader_is_kept_out(db) || !wrep_db_lag_counts(db))
		return db->state.version;
	return wrep_reader_is_shut(db) ? db->extra->shut_until : db->local.version;
}

bool wrep_reader_is_current(const struct wrep_db *db)
{
	return wrep_db_is_barred(db) || !wrep_db_lags(db);
}

static void answer(struct wrep_db *db, uint64_t shown) REQUIRES(db->lock)
{
	struct wrep_question *q;

	if (!db->extra->question.node || shown < db->extra->question.first)
		return;
	q = &wrep_db_extra(db)->question;
	tell(db->w, q->node, WREP_FRESH_SHOWN, db->id, shown);
	q->first = shown + 1;
	if (q->first > q->last)
		q->node = 0;
}

/* Reports this node as a reader of an open regular file that has been emptied, or has become a database:
 * writers must now wait for it. No entry tells that a snapshot transfer has emptied it. */
static void report_earlier_opens(struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->opens && !wrep_users_only_write_bytes(db) && !db->state.plain &&
	    (db->state.is_copy || !db->state.sum.page_count || wrep_db_is_kept(db)))
		wrep_delegation_opened(db->w, db->id, WREP_USE_DATABASE, false);
}

void wrep_reader_review(struct wrep_db *db)
{
	report_earlier_opens(db);
	answer(db, shown_version(db));
}

void wrep_reader_published(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	if (!wrep_db_is_kept(db))
		answer(db, db->local.version + 1);
	pthread_mutex_unlock(&db->lock);
}

void wrep_reader_progress(struct wrep_db *db)
{
	static _Thread_local uint64_t told_ms;
	const uint64_t now_ms = wrep_now_ms();

	if (now_ms >= told_ms && now_ms - told_ms < RLOG_TICK_MS / 2)
		return;
	pthread_mutex_lock(&db->lock);
	if (db->extra->question.node) {
		told_ms = now_ms;
		tell(db->w, db->extra->question.node, WREP_FRESH_PROGRESS, db->id,
		     db->extra->question.first);
	}
	pthread_mutex_unlock(&db->lock);
}

/* ---- the bar --------------------------------------------------------------------------------------- */

/* Does the daemon see the first lock of each transaction, and may it refuse reads? */
static bool may_shut(const struct wrep *w)
{
	return w->config.strict_reads && w->config.cluster_locks;
}

void wrep_reader_bar(struct wrep_db *db, uint64_t busy_ms)
{
	bool may, shuts;

	wrep_pool_alert(db);
	pthread_mutex_lock(&db->lock);
	may = !db->local.left_behind && db->life == WREP_LIVE && wrep_db_lags(db) &&
	      !wrep_db_is_kept(db);
	shuts = may && may_shut(db->w) && busy_ms >= WREP_CONFIRM_AGAIN_MS &&
		!wrep_db_is_plain(db) && (db->local.wal_mode || !wrep_db_is_fenced(db));
	pthread_mutex_unlock(&db->lock);
	if (shuts)
		wrep_veil_to_shut(db);
	pthread_mutex_lock(&db->lock);
	if (shuts) {
		wrep_db_extra(db)->shut_until = UINT64_MAX;
		wrep_reader_review(db);
	}
	may = may && db->apply.fence == WREP_FENCE_CLOSED &&
	      (db->opens <= 1 || busy_ms >= WREP_CONFIRM_AGAIN_MS);
	pthread_mutex_unlock(&db->lock);
	/* Only this thread ends the lag or opens the fence. */
	if (!may || !wrep_fresh_is_wanted(db->w->fresh) || wrep_has_no_space(db->w) ||
	    !wrep_conn_bar(db->conn))
		return;
	db->w->fresh->has_barred = true;
	pthread_mutex_lock(&db->lock);
	wrep_db_set_fence(db, WREP_FENCE_BARRED);
	wrep_reader_review(db);
	pthread_mutex_unlock(&db->lock);
}

/* The bar has ended, but the node has confirmed more than the files show. */
static void keep_promise(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_has_no_space(db->w))
		wrep_stale_declare(db->w, WREP_STALE_NO_SPACE);
	else if (may_shut(db->w) && wrep_is_ready(db->w))
		wrep_db_extra(db)->shut_until = UINT64_MAX;
	else
		wrep_stale_declare(db->w, WREP_STALE_LOCKED);
}

/* A version has been applied to a database that was shut. */
static void approach_opening(struct wrep_db *db) REQUIRES(db->lock)
{
	uint64_t *until = &wrep_db_extra(db)->shut_until;

	if (!wrep_reader_is_shut(db))
		*until = 0;
	else if (*until >= db->state.version)
		*until = db->state.version;
	else
		*until += db->local.version % 2;
	wrep_reader_review(db);
}

void wrep_reader_unbar(struct wrep_db *db, bool gives_up)
{
	bool ends;

	pthread_mutex_lock(&db->lock);
	if (db->extra->shut_until && !gives_up)
		approach_opening(db);
	ends = wrep_db_is_barred(db) && !db->local.half_applied &&
	       (gives_up || wrep_db_is_current(db));
	if (ends)
		wrep_db_set_fence(db, WREP_FENCE_CLOSED);
	if (ends && !wrep_db_is_current(db))
		keep_promise(db);
	pthread_mutex_unlock(&db->lock);
	if (ends) {
		wrep_veil_if_due(db);
		wrep_conn_unbar(db->conn);
	}
}

void wrep_reader_overtakes(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	if (!db->opens && db->life == WREP_LIVE && !wrep_reader_is_current(db))
		wrep_stale_declare(db->w, WREP_STALE_GAVE_UP);
	pthread_mutex_unlock(&db->lock);
}

void wrep_reader_revoke_removed(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	const bool revokes = wrep_db_shows_old_rows(db), wal_mode = db->local.wal_mode;

	pthread_mutex_unlock(&db->lock);
	if (!revokes)
		return;
	wrep_logf(db->w, 'W',
		  "the file handles of a database are revoked, because it was removed or replaced "
		  "before this node had applied its last commits database=%s",
		  db->name);
	wrep_db_bypass_cache(db, true);
	pthread_mutex_lock(&db->lock);
	if (db->files[WREP_DB]) {
		db->files[WREP_DB]->lost = true;
		wrep_previous_revoke(db, db->files[WREP_DB], db->files[WREP_SHM]);
	}
	if (db->files[WREP_WAL])
		db->files[WREP_WAL]->lost = true;
	wrep_db_extra(db)->shut_until = 0; /* SQLite is to get an error, and not BUSY for ever */
	wrep_reader_review(db);
	pthread_mutex_unlock(&db->lock);
	wrep_db_invalidate(db, WREP_DB, 0, 0);
	wrep_db_invalidate(db, WREP_WAL, 0, 0);
	if (wal_mode) /* the daemon's connection could recover the wal-index */
		wrep_db_detach(db);
}

void wrep_readers_unbar_all(struct wrep *w)
{
	struct wrep_db *db;

	if (!w->fresh->has_barred)
		return;
	w->fresh->has_barred = false;
	WREP_EACH_USED_DB(db, w) {
		wrep_reader_unbar(db, true);
	}
}

/* The applier's job that calls wrep_reader_bar(). It keeps new readers out of a database that a transaction over several has
 * not reached, because that waits for a reader of another one. */
static void run_bar(struct wrep *w, struct wrep_work *work)
{
	wrep_reader_bar(work->db, WREP_CONFIRM_AGAIN_MS);
}

static const struct wrep_work_ops bar_ops = {
	.name = "bar",
	.run = run_bar,
	.follows_log = true,
	.is_no_progress = true,
};

/* Queues the job that keeps new readers out of `db`. The job is in no lane, because the database's lane is held up. */
static void bar_soon(struct wrep_db *db)
{
	wrep_queue_push(db->w->queue, wrep_db_work_make(sizeof(struct wrep_work), &bar_ops, db));
}

/* ---- questions ------------------------------------------------------------------------------------- */

void wrep_reader_note_lock(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	wrep_db_extra(db)->locked_ms = wrep_now_ms();
	pthread_mutex_unlock(&db->lock);
}

void wrep_reader_excuse(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	struct wrep_db *db = wrep_db_by_id(w, wrep_subject_id(note->subject));
	bool is_locked;

	if (!db)
		return;
	pthread_mutex_lock(&db->lock);
	is_locked = wrep_db_lags(db) && db->extra->locked_ms &&
		    wrep_now_ms() - db->extra->locked_ms < LOCKED_MS;
	pthread_mutex_unlock(&db->lock);
	if (is_locked)
		tell(w, from, WREP_FRESH_LOCKED, note->subject, note->version);
	wrep_db_unref(db);
}

static void remember(struct wrep_db *db, uint64_t from, uint64_t version) REQUIRES(db->lock)
{
	struct wrep_question *q = &wrep_db_extra(db)->question;

	if (q->node != from)
		*q = (struct wrep_question){.node = from, .first = version, .last = version};
	if (q->first > version)
		q->first = version;
	if (q->last < version)
		q->last = version;
	q->asked_ms = wrep_now_ms();
}

/* Finds a database, or a removed one that still shows old rows. A reference, or NULL. */
static struct wrep_db *find_readable(struct wrep *w, uint64_t id)
{
	struct wrep_db *found = wrep_db_by_id(w, id), *db;

	if (found)
		return found;
	WREP_EACH_USED_DB(db, w) {
		if (found || db->id != id)
			continue;
		LOCK_SCOPE(db->lock);
		if (wrep_db_shows_old_rows(db))
			found = wrep_db_ref(db);
	}
	return found;
}

bool wrep_reader_asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	struct wrep_db *db = find_readable(w, note->subject);
	bool is_delivered, is_owed, may_bar;

	if (!db) {
		is_delivered = note->subject <= atomic_load(&w->delivery.last);
		if (is_delivered) /* it has been removed */
			tell(w, from, WREP_FRESH_SHOWN, note->subject, note->version);
		return is_delivered;
	}
	pthread_mutex_lock(&db->lock);
	is_delivered = db->state.version >= note->version;
	is_owed = shown_version(db) < note->version;
	if (is_owed)
		remember(db, from, note->version);
	else
		tell(w, from, WREP_FRESH_SHOWN, db->id, shown_version(db));
	if (may_shut(w) && !(note->flags & WREP_CONFIRM_REPEATED))
		wrep_dormant_consider(db);
	may_bar = wrep_db_is_fenced(db) && !db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	if (is_owed && is_delivered)
		wrep_queue_hurry(w->queue);
	if (is_owed && is_delivered && may_bar && (note->flags & WREP_CONFIRM_REPEATED))
		bar_soon(db);
	wrep_db_unref(db);
	return is_delivered;
}

/* ---- names -------------------------------------------------------------------------------------- */

#define EXPIRY_LIMIT_MS 50U
#define QUESTIONS_MAX 1024U /* a further one is dropped, and repeated by its sender */

struct question {
	struct wrep_work work; /* first; waits for the expiry */
	struct wrep_op op;     /* waits for the applier */
	struct wrep *w;
	uint64_t from, until_ms;
	struct wrep_fresh_note answer;
};

static void release(struct wrep_work *work)
{
	struct question *q = (struct question *)work;

	atomic_fetch_sub(&q->w->fresh->name_questions, 1);
}

static bool needs_expiry(const struct question *q)
{
	return atomic_load(&q->w->fresh->open_removed) >= q->answer.version;
}

/* Sends the answer, unless the kernel may still have an old name, or the writer may not know yet of this reader. */
static bool try_answer(struct question *q)
{
	const uint64_t subject = q->answer.subject;

	if (wrep_subject_is_first(subject) &&
	    wrep_delegation_open_waits(q->w, wrep_subject_id(subject)))
		return false;
	if (wrep_fresh_expires_names(q->w)) {
		if (wrep_now_ms() < q->until_ms)
			return false;
		if (needs_expiry(q))
			wrep_stale_declare(q->w, WREP_STALE_LOCKED);
	}
	wrep_fresh_post(q->w, q->from, &q->answer);
	return true;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	(void)w;
	if (!try_answer((struct question *)work))
		wrep_work_put_off(work, 1);
}

static const struct wrep_work_ops question_ops = {
	.name = "expiry",
	.run = run,
	.release = release,
	.is_no_progress = true,
};

static void caught_up(struct wrep_op *op, int result)
{
	struct question *q = (struct question *)((char *)op - offsetof(struct question, op));

	q->until_ms =
		wrep_now_ms() + (needs_expiry(q) ? q->w->fresh->election_ms / 2 : EXPIRY_LIMIT_MS);
	if (result || try_answer(q))
		wrep_work_drop(&q->work);
	else
		wrep_queue_push(q->w->queue, &q->work);
}

void wrep_fresh_names_asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	struct question *q;
	int rc;

	if (atomic_load(&w->fresh->name_questions) >= QUESTIONS_MAX)
		return;
	atomic_fetch_add(&w->fresh->name_questions, 1);
	q = wrep_work_make(sizeof *q, &question_ops);
	q->op.done = caught_up;
	q->w = w;
	q->from = from;
	q->answer.subject = note->subject;
	q->answer.version = note->version;
	q->answer.kind = WREP_FRESH_SHOWN;
	rc = wrep_arrival_at_index(w, note->version, note->subject, &q->op);
	if (rc != WREP_PENDING)
		caught_up(&q->op, rc);
}
