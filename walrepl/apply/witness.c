/* See witness.h. */
#include "apply/witness.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include "apply/inside.h"
#include "base/report.h"
#include "db/db.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/arrival.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"
#include "txn/commit.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/waits.h"

#define NICE (-10)		/* as the Raft loop's: a busy machine is not a sick one */
#define FLOCK_PROBE_MS 250	/* between two probes of the disk while the node has a flock */
#define SLOW_BYTES_PER_MS 10000 /* a node that applies less counts as sick */

struct wrep_witness {
	pthread_t thread;
	bool is_running;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	bool is_due GUARDED_BY(lock), must_stop GUARDED_BY(lock);
	bool is_probing GUARDED_BY(lock);
	uint64_t probed_ms GUARDED_BY(lock); /* when the last probe began */
	_Atomic uint64_t excused_until_ms;   /* the applier writes a large transaction */
};

/* ---- one file ------------------------------------------------------------------------------------ */

/* The WREP_REPORT_* reason with which a delegation is renewed during an undecided commit, or 0. A large commit is not in the
 * Raft log before its last part, so any progress counts. */
static uint8_t reason_of_commit(const struct wrep_db *db, bool has_advanced) REQUIRES(db->lock)
{
	const struct wrep_outgoing *out = db->pending->sending.out;

	if (db->pending->index && wrep_has_no_space(db->w)) /* committed, but not in the file */
		return 0;
	return out && out->in_flight && has_advanced ? WREP_REPORT_KEEPS : WREP_REPORT_COMMITS;
}

/* Why the node may keep the file: WREP_REPORT_KEEPS, WREP_REPORT_COMMITS, or 0 if no application is writing. */
static uint8_t reason_of(struct wrep_db *db, bool is_blocked, bool has_advanced) UNCHECKED
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *lockable = NULL;
	uint8_t reason = 0;

	/* A large commit holds the lock for long, and other files must not wait for that. */
	if (pthread_mutex_trylock(&db->lock))
		return WREP_REPORT_COMMITS;
	if (db->pending)
		reason = reason_of_commit(db, has_advanced);
	else if (is_blocked || (db->txn.kind && db->opens))
		reason = WREP_REPORT_KEEPS;
	else if (db->opens && !wrep_db_is_fenced(db) && !wrep_db_is_plain(db))
		lockable = db->files[db->local.wal_mode ? WREP_SHM : WREP_DB];
	if (lockable)
		wrep_file_ref(lockable);
	pthread_mutex_unlock(&db->lock);
	/* The applier is busy elsewhere, and only the kernel knows of a transaction that has written nothing yet. */
	if (lockable &&
	    config->host.is_write_locked(config->host_ctx, lockable,
					 lockable->kind == WREP_SHM ? WREP_SHM_WRITE
								    : WREP_RESERVED_BYTE))
		reason = WREP_REPORT_KEEPS;
	wrep_file_unref(lockable);
	return reason;
}

static bool has_shortage(const struct wrep *w)
{
	return wrep_has_no_space(w) || rlog_clock_ms() < w->applier->lacks_descriptors_until_ms;
}

static void renew_delegations(struct wrep *w, bool has_advanced)
{
	bool is_blocked;
	uint64_t id;

	while ((id = wrep_delegation_next_unrenewed(w, &is_blocked))) {
		struct wrep_db *db = wrep_db_by_id(w, id);
		uint8_t reason = 0;

		/* No fence can close now. After a revocation, writers here would fail instead of waiting. */
		if (db && rlog_clock_ms() < w->applier->witness->excused_until_ms)
			reason = WREP_REPORT_KEEPS;
		else if (db)
			reason = reason_of(db, is_blocked, has_advanced);
		/* The writer may be waiting for the node: in a lookup, or to create its journal in a locked directory.
		 * Without space or descriptors that wait has no end, and the leader sees no lag while the Raft log has room. */
		if (reason && (wrep_arrivals_hold_up_requests(w) || wrep_proposals_are_pending(w) ||
			       wrep_waits_include_strict_read(w)))
			reason = has_shortage(w) ? 0 : WREP_REPORT_COMMITS;
		if (reason && rlog_clock_ms() >= w->applier->stalls_call_until_ms)
			wrep_delegation_renew(w, id, reason);
		wrep_db_unref(db);
	}
}

void wrep_witness_applies(struct wrep *w, uint64_t bytes)
{
	w->applier->witness->excused_until_ms =
		bytes ? rlog_clock_ms() + bytes / SLOW_BYTES_PER_MS : 0;
}

/* ---- the thread ---------------------------------------------------------------------------------- */

/* Waits until the next probe of the disk is due. Returns false if the thread has to stop. */
static bool await_turn(struct wrep_witness *t)
{
	bool goes_on;

	pthread_mutex_lock(&t->lock);
	while (!t->is_due && !t->must_stop)
		pthread_cond_wait(&t->wake, &t->lock);
	goes_on = !t->must_stop;
	t->is_due = false;
	t->is_probing = goes_on;
	t->probed_ms = rlog_clock_ms();
	pthread_mutex_unlock(&t->lock);
	return goes_on;
}

/* Touches the state directory, which needs no space or flush, but waits where a write would. An error is an answer too. */
static void probe_disk(struct wrep *w)
{
	struct wrep_witness *t = w->applier->witness;

	futimens(w->config.state_fd, NULL);
	pthread_mutex_lock(&t->lock);
	t->is_probing = false;
	pthread_mutex_unlock(&t->lock);
}

static void *witness_main(void *arg)
{
	struct wrep *w = arg;
	uint64_t before = 0;

	prctl(PR_SET_NAME, "witness");
	setpriority(PRIO_PROCESS, 0, NICE);
	while (await_turn(w->applier->witness)) {
		const uint64_t delivered = w->delivery.last;

		probe_disk(w);
		renew_delegations(w, delivered != before);
		before = delivered;
	}
	return NULL;
}

void wrep_witness_tick(struct wrep *w)
{
	struct wrep_witness *t = w->applier->witness;
	struct wrep_rights rights;
	uint64_t since_ms;
	bool is_probing;

	pthread_mutex_lock(&t->lock);
	since_ms = rlog_clock_ms() - t->probed_ms;
	is_probing = t->is_probing;
	pthread_mutex_unlock(&t->lock);
	rights = wrep_delegations_disk_stalls(w, is_probing ? since_ms : 0);
	if (!rights.has_unrenewed && !(rights.has_flocks && since_ms >= FLOCK_PROBE_MS))
		return;
	pthread_mutex_lock(&t->lock);
	t->is_due = true;
	pthread_cond_signal(&t->wake);
	pthread_mutex_unlock(&t->lock);
}

/* ---- life ---------------------------------------------------------------------------------------- */

int wrep_witness_new(struct wrep *w)
{
	struct wrep_witness *t = calloc(1, sizeof *t);

	if (!t)
		return -ENOMEM;
	pthread_mutex_init(&t->lock, NULL);
	pthread_cond_init(&t->wake, NULL);
	w->applier->witness = t;
	return 0;
}

int wrep_witness_start(struct wrep *w)
{
	const int rc = pthread_create(&w->applier->witness->thread, NULL, witness_main, w);

	w->applier->witness->is_running = !rc;
	return -rc;
}

void wrep_witness_stop(struct wrep *w)
{
	struct wrep_witness *t = w->applier->witness;

	if (!t || !t->is_running)
		return;
	pthread_mutex_lock(&t->lock);
	t->must_stop = true;
	pthread_cond_signal(&t->wake);
	pthread_mutex_unlock(&t->lock);
	pthread_join(t->thread, NULL);
	t->is_running = false;
}

void wrep_witness_free(struct wrep *w)
{
	if (!w->applier->witness)
		return;
	assert(!w->applier->witness->is_running);
	pthread_cond_destroy(&w->applier->witness->wake);
	pthread_mutex_destroy(&w->applier->witness->lock);
	free(w->applier->witness);
	w->applier->witness = NULL;
}
