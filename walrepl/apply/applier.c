/* The applier: one thread that brings the backing files up to what the log says, database by database.
 *
 * Transactions are applied (apply.c) or installed (install.c), fences closed and opened (apply/fence.c), databases created and
 * removed (names/database.c, names/directory.c, names/rename.c), applications let in.
 *
 * What is busy (a reader in rollback mode, a writer that has not noticed that it lost) is put off and tried again, and
 * what is behind it in its lanes waits (base/work.h): the order of the log is kept within a database, within a
 * transaction over several databases, and among names. Opens alone go past it: who keeps it busy may be the one who
 * opens. An application that keeps a database busy for too long loses it (apply/apply.c).
 *
 * The files of a database show what a prefix of the log says, never anything on top of a gap. Something that the log says
 * is passed over for one of these reasons only, each of which goes for all that is behind it as well: the
 * node stops; it is about to fetch, which retires or keeps whatever is there (from the moment that is wanted nothing
 * of the log is begun any more, nor is a durable point taken, which would count on what was passed over); the
 * database is removed, or its file is gone for good (apply/apply.c has the rule, and asserts it).
 */
#include "apply/applier.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "apply/fence.h"
#include "apply/inside.h"
#include "apply/opening.h"
#include "apply/witness.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/seal.h"
#include "db/table.h"
#include "fresh/stale.h"
#include "fresh/veil.h"
#include "txn/abort.h"
#include "txn/sender.h"

#define SEAL_MS 20	  /* between two looks at a sealed writer */
#define RETRY_MS 2	  /* between attempts to close a fence that is busy */
#define FULL_LOG_MS 60000 /* between two lines that tell of a full disk */
#define SHORTAGE_OVER_MS 5000 /* without a work that lacks space */

/* ---- waiting --------------------------------------------------------------------------------------- */

/* Fails the call that awaits `work`. The entry is committed, so the work is later done as another node's would be. */
static void give_up(struct wrep *w, struct wrep_work *work)
{
	if (work->ops->give_up)
		work->ops->give_up(w, work);
	if (work->op && work->index > w->applier->given_up_index)
		w->applier->given_up_index = work->index;
	if (work->op && work->index) {
		/* Other nodes show the change, and no read here waits for one of the node's own. */
		wrep_stale_declare(w, WREP_STALE_NO_SPACE);
		wrep_logf(w, 'W',
			  "a committed change waits for space: the application got EIO, and the "
			  "change appears when you free some space change=\"%s\" index=%llu",
			  work->ops->name, (unsigned long long)work->index);
	}
	wrep_work_end(work, -EIO);
}

/* Lets the removals that wait behind a full disk free their room ahead of their turn. After a commit timeout without such
 * relief, it fails the calls that wait there: the kernel keeps their directories locked, and no signal ends them. */
static void relieve(struct wrep *w)
{
	struct wrep_applier *a = w->applier;
	const uint64_t now_ms = wrep_now_ms();
	struct wrep_work *first;

	if (now_ms - a->relieved_ms < WREP_FULL_RETRY_MS)
		return;
	if (now_ms - a->relieved_ms > SHORTAGE_OVER_MS)
		a->starves_since_ms = now_ms;
	a->relieved_ms = now_ms;
	first = wrep_queue_starving(w->queue);
	for (struct wrep_work *work = first; work; work = work->next_starving)
		if (work->ops->free_room && work->ops->free_room(w, work))
			a->starves_since_ms = now_ms;
	if (now_ms - a->starves_since_ms < wrep_commit_timeout_ms(w))
		return;
	for (struct wrep_work *work = first; work; work = work->next_starving)
		if (work->is_awaited)
			give_up(w, work);
}

bool wrep_applier_owes_failed_call(struct wrep *w)
{
	const uint64_t index = w->applier->given_up_index;
	const uint64_t undone = index ? wrep_queue_undone_entry(w->queue) : 0;

	return undone && undone <= index;
}

/* The disk is full, or there are no descriptors left. What is committed is in the log and waits
 * there: this node falls behind, and goes on when somebody made room. */
void wrep_put_off_for_space(struct wrep *w, struct wrep_work *work, const char *name, int rc,
			    uint64_t *logged)
{
	const uint64_t until_ms = wrep_now_ms() + 2ULL * WREP_FULL_RETRY_MS;

	assert(wrep_is_shortage(rc));
	assert(wrep_is_applier(w));
	if (work->is_awaited || wrep_queue_holds_up_request(w->queue, work))
		w->applier->stalls_call_until_ms = until_ms;
	if (wrep_out_of_descriptors(w, rc, name)) {
		w->applier->lacks_descriptors_until_ms = until_ms;
		wrep_fences_trim(w, 0);
	} else {
		wrep_space_missed(w);
		if (!*logged || wrep_now_ms() - *logged > FULL_LOG_MS) {
			*logged = wrep_now_ms();
			wrep_logf(w, 'E',
				  "disk full, replication waits: free some space database=%s",
				  name);
		}
	}
	wrep_work_starve(work, WREP_FULL_RETRY_MS);
}

/* ---- what waits for long ----------------------------------------------------------------------------- */

static void recorded(struct wrep *w, struct wrep_work *work)
{
	(void)work;
	w->applier->recorded_ms = wrep_now_ms();
	w->applier->records = false;
}

static void run_record(struct wrep *w, struct wrep_work *work)
{
	wrep_queue_record(w->queue, w);
	recorded(w, work);
}

static const struct wrep_work_ops record_ops = {
	.name = "record",
	.run = run_record,
	.cancel = recorded,
	.follows_log = true,
	.is_no_progress = true,
};

/* Entries for databases that are kept busy fill the queue: nothing would be delivered any more. */
static void make_room(struct wrep *w)
{
	struct wrep_work *work;

	if (w->applier->records || !wrep_queue_is_heavy(w->queue) ||
	    wrep_now_ms() - w->applier->recorded_ms < WREP_FULL_RETRY_MS)
		return;
	w->applier->records = true;
	work = wrep_work_make(sizeof *work, &record_ops);
	wrep_work_is_sweep(work); /* parts that are to be kept have been by then */
	wrep_queue_push(w->queue, work);
}

/* ---- the thread ------------------------------------------------------------------------------------ */

/* It is not done: the daemon is going away, or about to fetch. */
static bool is_passed_over(struct wrep *w, const struct wrep_work_ops *ops)
{
	if (wrep_stopping(w))
		return !ops->finish_on_close;
	return ops->follows_log && wrep_fetching(w);
}

static void deal_with(struct wrep *w, struct wrep_work *work)
{
	if (is_passed_over(w, work->ops))
		wrep_work_cancel(w, work);
	else if (!wrep_queue_delay_lock(w->queue, work))
		work->ops->run(w, work);
	if (work->is_starved && wrep_has_no_space(w))
		relieve(w);
	wrep_queue_done(w->queue, work);
}

/* Also settles the seals. Returns as wrep_veils_settle(). A veil keeps the daemon's connection, and with it a fence that may be needless. */
static int settle_veils(struct wrep *w)
{
	bool has_lifted = false;
	const int again_ms = wrep_veils_settle(w, &has_lifted);

	if (has_lifted)
		wrep_fences_settle(w);
	return wrep_seals_settle(w) && (again_ms < 0 || again_ms > SEAL_MS) ? SEAL_MS : again_ms;
}

static void *applier_main(void *arg)
{
	struct wrep *w = arg;
	uint64_t settled_ms = 0;

	prctl(PR_SET_NAME, "applier");
	atomic_store(&w->applier->tid, gettid());
	for (;;) {
		const int veils_ms = settle_veils(w);
		bool settles = w->applier->fences_unsettled && !wrep_stopping(w);
		struct wrep_work *work = wrep_queue_next(w->queue, settles ? RETRY_MS : veils_ms);

		if (work) {
			settle_veils(w);
			deal_with(w, work);
			make_room(w);
		} else if (wrep_queue_is_closed(w->queue)) {
			return NULL;
		}
		/* Also while there is always something to be done. */
		if (settles && !wrep_stopping(w) && wrep_now_ms() - settled_ms >= RETRY_MS) {
			wrep_fences_settle(w);
			settled_ms = wrep_now_ms();
		}
	}
}

int wrep_applier_new(struct wrep *w)
{
	w->applier = calloc(1, sizeof *w->applier);
	if (!w->applier)
		return -ENOMEM;
	STAILQ_INIT(&w->applier->idle_conns);
	return wrep_witness_new(w);
}

void wrep_applier_free(struct wrep *w)
{
	if (!w->applier)
		return;
	assert(!w->applier->is_running);
	wrep_witness_free(w);
	free(w->applier);
}

bool wrep_applier_runs(const struct wrep *w)
{
	return w->applier->is_running;
}

pid_t wrep_applier_tid(const struct wrep *w)
{
	return atomic_load(&w->applier->tid);
}

int wrep_applier_start(struct wrep *w)
{
	int rc;

	assert(!w->applier->is_running);
	TAILQ_INIT(&w->applier->opens);
	rc = pthread_create(&w->applier->thread, NULL, applier_main, w);
	if (rc)
		return -rc;
	w->applier->is_running = true;
	return 0;
}

void wrep_applier_end_rest(struct wrep *w)
{
	struct wrep_work *work;

	assert(!w->applier->is_running);
	while ((work = wrep_queue_next(w->queue, 0)))
		deal_with(w, work);
}

void wrep_applier_stop(struct wrep *w)
{
	struct wrep_db *db;

	if (!w->applier->is_running)
		return;
	assert(wrep_queue_is_closed(w->queue));
	wrep_opens_end(w);
	pthread_join(w->applier->thread, NULL);
	w->applier->is_running = false;
	/* What raftlog's last deliveries queued when the applier had gone already. */
	wrep_applier_end_rest(w);
	/* The connections were the applier's; it is gone. */
	wrep_reserved_end(w);
	wrep_seals_settle(w);
	wrep_fences_trim(w, 0);
	WREP_EACH_DB(db, w) {
		wrep_db_detach(db);
		wrep_db_revoke_writer(db);
	}
}
