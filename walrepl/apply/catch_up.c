/* This node catches up.
 *
 * Raftlog tells when everything up to the leader's commit index at first contact is here. Then the applier proves that
 * the files are what the checksums say, lets in who waits for that, and opens the fences where this node leads.
 */
#include "apply/catch_up.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include "apply/fence.h"
#include "apply/inside.h"
#include "base/phase.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/xattr.h"
#include "delegation/delegation.h"
#include "local/tree.h"
#include "scope.h"
#include "txn/waits.h"

bool wrep_knows_names(struct wrep *w)
{
	bool knows;

	pthread_mutex_lock(&w->lock);
	knows = wrep_is_ready(w) || (wrep_names_index(w) && !wrep_fetching(w));
	pthread_mutex_unlock(&w->lock);
	return knows;
}

bool wrep_in_transfer(struct wrep *w)
{
	return wrep_fetching(w) || atomic_load(&w->transfer.keeping) != WREP_KEEPING_NONE;
}

bool wrep_name_is_kept(struct wrep *w, const char *path)
{
	struct wrep_dir *dir;
	struct wrep_db *db;
	bool is_open = false;

	if (!wrep_in_transfer(w))
		return false;
	if (!wrep_dir_lookup(w, path, &dir)) {
		wrep_dir_unref(dir);
		return true;
	}
	wrep_name_resolve(w, path, &db);
	if (db) {
		LOCK_SCOPE(db->lock);
		is_open = db->opens && !wrep_db_is_plain(db);
	}
	wrep_db_unref(db);
	return is_open;
}

bool wrep_stores_large_file(struct wrep *w, unsigned ms)
{
	return wrep_queue_has_sliced(w->queue, ms);
}

uint64_t wrep_progress(struct wrep *w)
{
	uint64_t steps;

	/* The differences may wait for a reader, and that reader for a directory which a waiting request keeps locked. New
	 * entries bring the end no nearer then, so the request has to give up. */
	if (atomic_load(&w->transfer.keeping) == WREP_KEEPING_APPLYING)
		return 0;
	pthread_mutex_lock(&w->lock);
	steps = w->leadership.led_term;
	pthread_mutex_unlock(&w->lock);
	return steps + atomic_load(&w->delivery.bytes) + wrep_queue_done_count(w->queue) +
	       atomic_load(&w->transfer.compared_bytes) + atomic_load(&w->transfer.fetched_bytes);
}

/* Leadership has changed. A database that keeps others out of its files does not hold that up: where one still lags its
 * fence stays closed, until it does not (wrep_applied()). */
struct view_work {
	struct wrep_work work; /* first */
	uint64_t sequence;
};

/* w->lock held. */
static bool leads(const struct wrep *w) REQUIRES(w->lock)
{
	return w->leadership.view.role == RLOG_LEADER && w->leadership.view.ready;
}

/* w->lock held. */
static bool admits_writers(const struct wrep *w) REQUIRES(w->lock)
{
	return wrep_delegating(w) ? wrep_delegations_standing(w) == WREP_WRITERS_WELCOME : leads(w);
}

static bool host_objects(struct wrep *w)
{
	struct rlog_view view;
	bool asks;

	pthread_mutex_lock(&w->lock);
	view = w->leadership.view;
	asks = leads(w) && w->config.host.admits_writers;
	pthread_mutex_unlock(&w->lock);
	return asks && !w->config.host.admits_writers(w->config.host_ctx, &view);
}

static void run_view(struct wrep *w, struct wrep_work *work)
{
	const struct view_work *v = (struct view_work *)work;
	const bool is_held = host_objects(w);
	bool latest;

	pthread_mutex_lock(&w->lock);
	assert(v->sequence <= w->leadership.sequence);
	latest = v->sequence == w->leadership.sequence;
	/* Only the latest view opens the fence: a later one may lie behind entries yet to come. */
	if (latest && !is_held && admits_writers(w) && !w->leadership.writers_paused &&
	    !wrep_fetching(w))
		wrep_writers_welcome(w);
	pthread_mutex_unlock(&w->lock);
	if (!latest)
		return;
	wrep_fences_settle(w);
	pthread_mutex_lock(&w->lock);
	if (v->sequence == w->leadership.sequence && leads(w) && wrep_writers_may_begin(w))
		w->leadership.served_term = w->leadership.view.term;
	pthread_mutex_unlock(&w->lock);
}

static const struct wrep_work_ops view_ops = {
	.name = "view",
	.run = run_view,
	.is_no_progress = true,
};

void wrep_view_queue(struct wrep *w, uint64_t sequence)
{
	struct view_work *v = wrep_work_make(sizeof *v, &view_ops);

	v->sequence = sequence;
	wrep_work_is_sweep(&v->work);
	wrep_queue_push(w->queue, &v->work);
}

/* The file is as long as its pages need, and no longer missing. Everything is applied, and nobody has it
 * open. db->lock held. */
static bool file_is_whole(struct wrep_db *db) REQUIRES(db->lock)
{
	uint32_t pages = db->state.sum.page_count;
	/* An ordinary file may end within its last page. */
	uint32_t missing = db->state.tail ? db->state.sum.page_size - db->state.tail : 0;
	struct stat st;
	bool whole;
	int rc;

	if (db->opens || !wrep_db_is_current(db) || db->overlay || !db->files[WREP_DB])
		return true; /* what is read is checked then */
	while (pages && !db->state.sum.hash[pages - 1])
		pages--; /* never written */
	rc = wrep_db_pin(db, true);
	if (rc)
		return rc != -ENOENT; /* not now */
	whole = fstat(db->files[WREP_DB]->fd, &st) == 0 &&
		(uint64_t)st.st_size + missing >= (uint64_t)pages * db->state.sum.page_size;
	wrep_db_unpin(db);
	return whole;
}

/* Must the node have this file before it serves? The users of a regular file wait for its repair themselves. */
static bool is_awaited(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_holds_database(db) || wrep_db_is_kept(db) || db->local.left_behind;
}

/* Is the file what its checksum says, or has its repair failed? Otherwise this begins its repair. */
static bool prove(struct wrep *w, struct wrep_db *db, bool awaits_repair)
{
	bool sound;

	pthread_mutex_lock(&db->lock);
	sound = db->life != WREP_LIVE || db->local.obstacle ||
		(wrep_version_verify(&db->state) && !db->local.lost && !db->local.damaged &&
		 file_is_whole(db) && !db->local.is_suspect);
	pthread_mutex_unlock(&db->lock);
	if (!sound && awaits_repair)
		atomic_store(&w->transfer.proof_awaits_repair, true);
	if (!sound)
		w->up->damaged(w, "the database file is damaged", db);
	return sound;
}

/* Proves what was restored, and brought up to date since. False: the node waits for a repair, and this comes again.
 * The awaited files go first, or the mender would begin with another one, which may be large. */
static bool prove_all(struct wrep *w)
{
	bool are_sound = true;
	struct wrep_db **all;
	size_t count, others = 0;

	if (wrep_db_all(w, &all, &count) < 0)
		return false;
	atomic_store(&w->transfer.is_replayed, true);
	for (size_t i = 0; i < count; i++) {
		if (is_awaited(all[i])) {
			are_sound &= prove(w, all[i], true);
			wrep_db_unref(all[i]);
		} else {
			all[others++] = all[i];
		}
	}
	for (size_t i = 0; i < others; i++) {
		prove(w, all[i], false);
		wrep_db_unref(all[i]);
	}
	free(all);
	return are_sound && !wrep_fetching(w);
}

/* Are the files sound, and as new as those of a snapshot transfer must be? False: this comes again. */
static bool is_proved(struct wrep *w)
{
	bool early;

	pthread_mutex_lock(&w->lock);
	atomic_store(&w->applier->verify_waits, true);
	early = atomic_load(&w->delivery.last) < w->restart.verify_from;
	if (!early)
		atomic_store(&w->applier->verify_waits, false);
	pthread_mutex_unlock(&w->lock);
	/* wrep_caught_up_delivered() comes back to the one, and raftlog tells again after the fetch of the other. */
	return !early && prove_all(w);
}

static void serve(struct wrep *w)
{
	bool serves, was_welcome;

	/* The replay is over. A new leader may have dropped the end of the Raft log, so new entries can have those indexes. */
	w->restart.made_until = 0;
	w->standing.begins_to_serve = !wrep_is_ready(w);
	wrep_settings_announce(w);
	was_welcome = wrep_delegating(w) && wrep_delegations_standing(w) == WREP_WRITERS_WELCOME;
	serves = wrep_phase_serve(w);
	if (serves && w->standing.begins_to_serve)
		wrep_label_all(w);
	if (serves)
		wrep_delegations_review(w);
	/* A snapshot transfer keeps writers out. If it fell between two reviews, none has seen a change. */
	if (serves && was_welcome && !wrep_writers_may_go_on(w))
		w->up->standing_changed(w);
	w->standing.begins_to_serve = false;
	if (serves)
		wrep_waits_look(w);
}

static void run_caught_up(struct wrep *w, struct wrep_work *work)
{
	const enum wrep_keeping keeping = atomic_load(&w->transfer.keeping);

	(void)work;
	wrep_phase_wait_opened(w); /* so that it is known whether this node is alone */
	if (keeping == WREP_KEEPING_NONE && is_proved(w))
		serve(w);
	else if (keeping == WREP_KEEPING_COLLECTING && is_proved(w))
		w->up->transfer_proved(w);
}

static void run_synced(struct wrep *w, struct wrep_work *work)
{
	(void)work;
	if (atomic_load(&w->transfer.keeping) != WREP_KEEPING_SYNCED)
		return; /* the next transfer has begun */
	atomic_store(&w->transfer.keeping, WREP_KEEPING_NONE);
	serve(w);
}

/* Everything is proved already, so a later transaction that waits for a reader does not hold the node up. */
void wrep_caught_up_synced(struct wrep *w)
{
	static const struct wrep_work_ops ops = {.name = "synced", .run = run_synced};
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);

	atomic_store(&w->transfer.keeping, WREP_KEEPING_SYNCED);
	wrep_work_is_sweep(work);
	wrep_queue_push(w->queue, work);
}

static const struct wrep_work_ops caught_up_ops = {.name = "caught up", .run = run_caught_up};

void wrep_caught_up_queue(struct wrep *w)
{
	struct wrep_work *work = wrep_work_make(sizeof *work, &caught_up_ops);

	wrep_work_is_about_all(work);
	wrep_queue_push(w->queue, work);
}

void wrep_caught_up_delivered(struct wrep *w, uint64_t index)
{
	bool proves;

	if (!atomic_load(&w->applier->verify_waits))
		return;
	pthread_mutex_lock(&w->lock);
	proves = index >= w->restart.verify_from;
	pthread_mutex_unlock(&w->lock);
	if (proves && atomic_exchange(&w->applier->verify_waits, false))
		wrep_caught_up_queue(w);
}
