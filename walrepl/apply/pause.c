/* Writers pause, so that leadership can go to another node between two transactions.
 *
 * The fences are closed as they are when this node leads no more, while it still does. Who is in a transaction goes on,
 * and his commit goes through Raft as ever; as soon as he lets go of the writers' lock the fence has it, and the next one
 * finds the database locked. When all fences are closed nothing is on its way, and leadership may go: no transaction is
 * refused for it, nor is an outcome unknown.
 *
 * A writer that begins the next transaction right behind the last one leaves the lock free for some microseconds only. So
 * the applier waits in the lock itself, from where the kernel wakes it when the writer lets go, and with a priority that
 * lets it run before him. It does so for a moment at a time, and with a rollback journal only while no commit is on its way,
 * since that needs the applier itself. Whoever is in a transaction that is not about to end is waited for as long as the
 * caller says; one that commits, however long that takes over a slow network, a little longer.
 */
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>
#include "apply/catch_up.h"
#include "apply/fence.h"
#include "apply/inside.h"
#include "base/phase.h"
#include "base/priority.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "guarded.h"
#include "walrepl.h"

#define TRY_NS (3 * RLOG_NS_PER_MS)
#define AGAIN_MS 1
#define AWAIT_NS RLOG_NS_PER_MS /* in one lock */
#define NAP_NS 50000
#define COMMITS_NS (300 * RLOG_NS_PER_MS)  /* for those that are on their way */
#define APPLIER_NS (1000 * RLOG_NS_PER_MS) /* to come to it at all: it may be kept from that */

/* Of who waits for it, and of the work. */
struct pause {
	uint64_t patience_ns, until_ns, latest_ns;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	unsigned refs GUARDED_BY(lock);
	bool ended GUARDED_BY(lock);
	int result GUARDED_BY(lock);
};

struct pause_work {
	struct wrep_work work; /* first */
	struct pause *pause;
};

static void unref(struct pause *pause)
{
	unsigned left;

	pthread_mutex_lock(&pause->lock);
	left = --pause->refs;
	pthread_mutex_unlock(&pause->lock);
	if (left)
		return;
	pthread_cond_destroy(&pause->changed);
	pthread_mutex_destroy(&pause->lock);
	free(pause);
}

static void end(struct pause *pause, int result)
{
	pthread_mutex_lock(&pause->lock);
	if (!pause->ended)
		pause->result = result;
	pause->ended = true;
	pthread_cond_signal(&pause->changed);
	pthread_mutex_unlock(&pause->lock);
}

static bool has_ended(struct pause *pause)
{
	bool ended;

	pthread_mutex_lock(&pause->lock);
	ended = pause->ended;
	pthread_mutex_unlock(&pause->lock);
	return ended;
}

/* What is on its way through Raft, of applications here. */
enum commits { COMMITS_NONE, COMMITS_IN_WAL, COMMITS_FOR_APPLIER };

static enum commits find_commits(struct wrep *w)
{
	enum commits found = COMMITS_NONE;
	struct wrep_db *db;

	WREP_EACH_USED_DB(db, w) {
		pthread_mutex_lock(&db->lock);
		if (db->pending && !db->local.wal_mode)
			found = COMMITS_FOR_APPLIER;
		else if (db->pending && !found)
			found = COMMITS_IN_WAL;
		pthread_mutex_unlock(&db->lock);
	}
	return found;
}

/* For a moment. What was on its way at the end of it. */
static enum commits try_to_close(struct wrep *w)
{
	const uint64_t until_ns = rlog_clock_ns() + TRY_NS;
	enum commits commits;
	uint64_t now = 0;

	do {
		if (now) /* it is busy for another reason than a lock, or just lost one */
			nanosleep(&(struct timespec){.tv_nsec = NAP_NS}, NULL);
		w->applier->fences_await_until_ns = rlog_clock_ns() + AWAIT_NS;
		wrep_fences_settle(w);
		w->applier->fences_await_until_ns = 0;
		commits = w->applier->fences_unsettled ? find_commits(w) : COMMITS_NONE;
		now = rlog_clock_ns();
	} while (w->applier->fences_unsettled && commits != COMMITS_FOR_APPLIER && now < until_ns);
	return commits;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct pause *pause = ((struct pause_work *)work)->pause;
	struct wrep_priority priority;
	enum commits commits;
	uint64_t now;

	if (has_ended(pause)) /* nobody waits any more */
		return;
	wrep_writers_suspend(w);
	priority = wrep_priority_raise();
	commits = try_to_close(w);
	wrep_priority_restore(priority);
	now = rlog_clock_ns();
	if (commits && now < pause->latest_ns)
		pause->until_ns = now + pause->patience_ns;
	if (!wrep_writers_may_go_on(w))
		end(pause, -EROFS); /* another node leads */
	else if (!w->applier->fences_unsettled)
		end(pause, 0);
	else if (now >= pause->until_ns)
		end(pause, -EBUSY);
	else
		wrep_work_put_off(work, AGAIN_MS);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	(void)w;
	end(((struct pause_work *)work)->pause, -EIO);
}

static void release(struct wrep_work *work)
{
	unref(((struct pause_work *)work)->pause);
}

static const struct wrep_work_ops ops = {
	.name = "pause",
	.run = run,
	.cancel = cancel,
	.release = release,
	.is_no_progress = true,
};

/* This node leads, and its fences are open, or about to be (after an attempt that failed just now). */
static int begin(struct wrep *w)
{
	int rc = 0;

	pthread_mutex_lock(&w->lock);
	if (w->leadership.writers_paused)
		rc = -EBUSY; /* for somebody else */
	else if (!wrep_writers_may_go_on(w) ||
		 (!wrep_delegating(w) &&
		  (w->leadership.view.role != RLOG_LEADER || !w->leadership.view.ready)))
		rc = -EROFS;
	else
		w->leadership.writers_paused = true;
	pthread_mutex_unlock(&w->lock);
	return rc;
}

static int wait(struct wrep *w, struct pause *pause)
{
	const uint64_t latest_ns = pause->latest_ns + pause->patience_ns + APPLIER_NS;
	struct pause_work *work = wrep_work_make(sizeof *work, &ops);
	int result;

	work->pause = pause;
	wrep_work_is_sweep(&work->work);
	wrep_queue_push(w->queue, &work->work);
	pthread_mutex_lock(&pause->lock);
	while (!pause->ended)
		if (rlog_cond_wait(&pause->changed, &pause->lock, latest_ns) && !pause->ended) {
			pause->ended = true;
			pause->result = -EBUSY;
		}
	result = pause->result;
	pthread_mutex_unlock(&pause->lock);
	return result;
}

int wrep_pause_writers(struct wrep *w, unsigned timeout_ms)
{
	const uint64_t now = rlog_clock_ns(), patience_ns = timeout_ms * RLOG_NS_PER_MS;
	struct pause *pause = calloc(1, sizeof *pause);
	int result = pause ? begin(w) : -ENOMEM;

	if (result) {
		free(pause);
		return result;
	}
	*pause = (struct pause){.patience_ns = patience_ns,
				.until_ns = now + patience_ns,
				.latest_ns = now + COMMITS_NS,
				.refs = 2};
	pthread_mutex_init(&pause->lock, NULL);
	pthread_cond_init(&pause->changed, NULL);
	result = wait(w, pause);
	unref(pause);
	if (result)
		wrep_resume_writers(w);
	return result;
}

/* As the latest view says, which may be another one than that in which they were paused. */
void wrep_resume_writers(struct wrep *w)
{
	pthread_mutex_lock(&w->lock);
	w->leadership.writers_paused = false;
	pthread_mutex_unlock(&w->lock);
	wrep_review_writers(w);
}

void wrep_review_writers(struct wrep *w)
{
	uint64_t sequence;

	pthread_mutex_lock(&w->lock);
	sequence = w->leadership.sequence;
	pthread_mutex_unlock(&w->lock);
	wrep_view_queue(w, sequence);
}
