/* All databases stand still for a moment, so that somebody can begin a read transaction in each of them, and has all as of
 * one entry of the log.
 *
 * Two change a database's files. The applications of this node do, where it leads: they pause, each at the end of his
 * transaction (pause.c). The applier does: it rests in a work of its own, which begins when everything before it is done
 * and no change put off. So the files show what the log says up to an entry, and nothing behind that. Should the lead go
 * meanwhile, or come, nothing changes: fences are opened, and what others commit is applied, by the same thread.
 *
 * Opens and writes to a -wal wait as long as it lasts, and other writers find the databases locked.
 * So it ends by itself, if nobody ends it.
 */
#include "apply/quiesce.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>
#include "apply/fence.h"
#include "apply/inside.h"
#include "apply/pause.h"
#include "base/phase.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/table.h"
#include "guarded.h"

#define AGAIN_MS 5
#define LOOK_MS 50	/* whether the node stops */
#define APPLIER_MS 1000 /* for the applier to come to it at all: it may be kept from that */

/* It ENDS until the writers go on too, because the next one must find them so. */
enum quiesce_state { QUIESCE_NONE, QUIESCE_COMES, QUIESCE_LASTS, QUIESCE_ENDS };

struct wrep_quiesce {
	pthread_mutex_t lock; /* a leaf */
	pthread_cond_t changed;
	enum quiesce_state state GUARDED_BY(lock);
	uint64_t latest_ns GUARDED_BY(lock), lasts_ns GUARDED_BY(lock);
	uint64_t ticket GUARDED_BY(lock), index GUARDED_BY(lock);
	int result GUARDED_BY(lock);
	bool paused GUARDED_BY(lock); /* the writers, by this */
};

static void become(struct wrep_quiesce *q, enum quiesce_state state) REQUIRES(q->lock)
{
	static const bool may_become[][QUIESCE_ENDS + 1] = {
		[QUIESCE_NONE] = {[QUIESCE_COMES] = true},
		[QUIESCE_COMES] =
			{[QUIESCE_NONE] = true, [QUIESCE_LASTS] = true, [QUIESCE_ENDS] = true},
		[QUIESCE_LASTS] = {[QUIESCE_ENDS] = true},
		[QUIESCE_ENDS] = {[QUIESCE_NONE] = true, [QUIESCE_ENDS] = true},
	};

	assert(may_become[q->state][state]);
	q->state = state;
}

int wrep_quiesce_new(struct wrep *w)
{
	struct wrep_quiesce *q = calloc(1, sizeof *q);

	if (!q)
		return -ENOMEM;
	pthread_mutex_init(&q->lock, NULL);
	pthread_cond_init(&q->changed, NULL);
	w->applier->quiesce = q;
	return 0;
}

void wrep_quiesce_free(struct wrep *w)
{
	if (!w->applier->quiesce)
		return;
	pthread_cond_destroy(&w->applier->quiesce->changed);
	pthread_mutex_destroy(&w->applier->quiesce->lock);
	free(w->applier->quiesce);
	w->applier->quiesce = NULL;
}

struct quiesce_work {
	struct wrep_work work; /* first */
	uint64_t ticket;
};

/* ---- the applier's side ------------------------------------------------------------------------ */

static bool some_lag(struct wrep *w)
{
	struct wrep_db **all;
	bool lag = false;
	size_t count;

	if (wrep_db_all(w, &all, &count) < 0)
		return true;
	for (size_t i = 0; i < count; i++) {
		pthread_mutex_lock(&all[i]->lock);
		lag |= all[i]->life == WREP_LIVE && wrep_db_lags(all[i]);
		pthread_mutex_unlock(&all[i]->lock);
		wrep_db_unref(all[i]);
	}
	free(all);
	return lag;
}

static void tell(struct wrep_quiesce *q, int result) REQUIRES(q->lock)
{
	q->result = result;
	become(q, result ? QUIESCE_ENDS : QUIESCE_LASTS);
	pthread_cond_broadcast(&q->changed);
}

/* Writers go on, and others may ask. */
static void end(struct wrep *w, bool paused)
{
	struct wrep_quiesce *q = w->applier->quiesce;

	if (paused)
		wrep_resume_writers(w);
	pthread_mutex_lock(&q->lock);
	become(q, QUIESCE_NONE);
	pthread_cond_broadcast(&q->changed);
	pthread_mutex_unlock(&q->lock);
}

static void rest(struct wrep *w, struct wrep_quiesce *q) REQUIRES(q->lock)
{
	const uint64_t until = rlog_clock_ns() + q->lasts_ns;

	while (q->state == QUIESCE_LASTS && rlog_clock_ns() < until && !wrep_closing(w))
		rlog_cond_wait(&q->changed, &q->lock, rlog_clock_ns() + LOOK_MS * RLOG_NS_PER_MS);
	become(q, QUIESCE_ENDS);
}

/* A node that lets nobody begin to write may still have a writer. Without a majority its transaction goes on. Under another
 * leader its commit may have taken effect, and be missing from the wal-index until the writer publishes it. When no writer is
 * left, all fences are closed, as they are in a pause. */
static bool writers_linger(struct wrep *w)
{
	if (wrep_writers_may_begin(w))
		return false;
	wrep_fences_settle(w);
	return w->applier->fences_unsettled;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_quiesce *q = w->applier->quiesce;
	const bool may_begin = wrep_writers_may_begin(w), lingers = writers_linger(w);
	/* In this order: what comes between the two is queued. */
	const uint64_t delivered = atomic_load(&w->delivery.last);
	const uint64_t undone = wrep_queue_undone_entry(w->queue);
	const bool held_up = wrep_queue_has_put_off(w->queue) || some_lag(w);
	bool rested = false, paused = false;

	pthread_mutex_lock(&q->lock);
	if (q->state != QUIESCE_COMES || q->ticket != ((struct quiesce_work *)work)->ticket) {
		/* nobody waits any more */
	} else if (!q->paused && may_begin) {
		tell(q, -EAGAIN); /* it leads since a moment ago, or did until then */
	} else if (!held_up && !lingers) {
		q->index = undone ? undone - 1 : delivered;
		tell(q, 0);
		rest(w, q);
		rested = true;
		paused = q->paused;
	} else if (rlog_clock_ns() < q->latest_ns) {
		wrep_work_put_off(work, AGAIN_MS);
	} else {
		tell(q, -EBUSY);
	}
	pthread_mutex_unlock(&q->lock);
	if (rested)
		end(w, paused);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	pthread_mutex_lock(&w->applier->quiesce->lock);
	if (w->applier->quiesce->state == QUIESCE_COMES &&
	    w->applier->quiesce->ticket == ((struct quiesce_work *)work)->ticket)
		tell(w->applier->quiesce, -EIO);
	pthread_mutex_unlock(&w->applier->quiesce->lock);
}

static const struct wrep_work_ops ops = {
	.name = "quiesce",
	.run = run,
	.cancel = cancel,
	.follows_log = true,
	.is_no_progress = true,
};

/* ---- who asks ---------------------------------------------------------------------------------- */

/* Behind the one that is asked for already, or just ends. */
static int begin(struct wrep *w, uint64_t latest_ns, unsigned lasts_ms)
{
	struct wrep_quiesce *q = w->applier->quiesce;
	int rc = 0;

	pthread_mutex_lock(&q->lock);
	while (q->state != QUIESCE_NONE && rlog_clock_ns() < latest_ns && !wrep_closing(w))
		rlog_cond_wait(&q->changed, &q->lock, rlog_clock_ns() + LOOK_MS * RLOG_NS_PER_MS);
	if (q->state == QUIESCE_NONE) {
		become(q, QUIESCE_COMES);
		q->latest_ns = latest_ns;
		q->lasts_ns = lasts_ms * RLOG_NS_PER_MS;
		q->ticket++;
	} else {
		rc = -EBUSY;
	}
	pthread_mutex_unlock(&q->lock);
	return rc;
}

/* `pause`: what became of the writers' pause. */
static int wait(struct wrep *w, int pause, struct wrep_quiesced *out)
{
	struct quiesce_work *work = wrep_work_make(sizeof *work, &ops);
	struct wrep_quiesce *q = w->applier->quiesce;
	uint64_t latest_ns, ticket;
	bool is_mine;
	int result;

	pthread_mutex_lock(&q->lock);
	q->paused = !pause;
	work->ticket = ticket = q->ticket;
	latest_ns = q->latest_ns + APPLIER_MS * RLOG_NS_PER_MS;
	pthread_mutex_unlock(&q->lock);
	wrep_work_is_sweep(&work->work);
	wrep_queue_push(w->queue, &work->work);
	pthread_mutex_lock(&q->lock);
	while (q->state == QUIESCE_COMES && q->ticket == ticket)
		if (rlog_cond_wait(&q->changed, &q->lock, latest_ns) && q->state == QUIESCE_COMES &&
		    q->ticket == ticket)
			tell(q, -EBUSY);
	is_mine = q->ticket == ticket; /* or this thread has slept through all of it */
	result = is_mine ? q->result : -EBUSY;
	*out = (struct wrep_quiesced){.ticket = ticket, .index = q->index};
	pthread_mutex_unlock(&q->lock);
	if (result && is_mine)
		end(w, !pause);
	return result;
}

/* A transfer, which may come to nothing, pauses them as well, and is waited for. */
static int pause_writers(struct wrep *w, uint64_t latest_ns)
{
	uint64_t now;
	int rc;

	while ((now = rlog_clock_ns()) < latest_ns) {
		rc = wrep_pause_for_backup(w, (unsigned)((latest_ns - now) / RLOG_NS_PER_MS));
		if (rc != -EBUSY)
			return rc;
		nanosleep(&(struct timespec){.tv_nsec = AGAIN_MS * RLOG_NS_PER_MS}, NULL);
	}
	return -EBUSY;
}

int wrep_quiesce(struct wrep *w, unsigned patience_ms, unsigned lasts_ms, struct wrep_quiesced *out)
{
	const uint64_t latest_ns = rlog_clock_ns() + patience_ms * RLOG_NS_PER_MS;
	const unsigned shortages = wrep_descriptor_shortages(w);
	int pause, rc = wrep_is_ready(w) ? begin(w, latest_ns, lasts_ms) : -EAGAIN;

	if (rc)
		return rc;
	pause = pause_writers(w, latest_ns);
	if (!pause || pause == -EROFS) {
		rc = wait(w, pause, out);
	} else {
		end(w, false);
		rc = pause;
	}
	return rc == -EBUSY && wrep_descriptor_shortages(w) != shortages ? -EMFILE : rc;
}

bool wrep_quiesce_is_waiting(struct wrep *w)
{
	struct wrep_quiesce *q = w->applier->quiesce;
	bool is;

	if (wrep_writers_may_begin(w))
		return false;
	pthread_mutex_lock(&q->lock);
	is = q->state == QUIESCE_COMES;
	pthread_mutex_unlock(&q->lock);
	return is;
}

int wrep_quiesce_end(struct wrep *w, uint64_t ticket)
{
	struct wrep_quiesce *q = w->applier->quiesce;
	bool lasted;

	pthread_mutex_lock(&q->lock);
	lasted = q->state == QUIESCE_LASTS && q->ticket == ticket;
	if (lasted)
		become(q, QUIESCE_ENDS);
	pthread_cond_broadcast(&q->changed);
	pthread_mutex_unlock(&q->lock);
	return lasted ? 0 : -ETIMEDOUT;
}
