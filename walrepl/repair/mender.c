/* See mender.h. This file decides which file is repaired when; round.c repairs it. */
#include "repair/mender.h"

#include <sys/param.h>
#include <sys/prctl.h>
#include "apply/catch_up.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/db.h"
#include "db/table.h"
#include "repair/fetch.h"
#include "repair/inside.h"
#include "repair/round.h"
#include "scope.h"

/* The pause before unrepaired files are tried again: a multiple of the time that they took, within limits. */
#define PAUSE_TIMES 20
#define PAUSE_MIN_MS 2000
#define PAUSE_MAX_MS 600000

/* Until the proof, the replay of the Raft log may still correct hashes and names. */
static bool may_mend(struct wrep *w)
{
	return wrep_is_ready(w) || atomic_load(&w->transfer.is_replayed);
}

static bool holds_database(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_holds_database(db);
}

/* Repairs the files that calls wait for. Returns whether one stays damaged. */
static bool mend_urgent(struct wrep *w, struct wrep_round *round)
{
	bool is_any_left = false;
	uint64_t id;

	while ((id = atomic_exchange(&w->repair->urgent_id, 0))) {
		struct wrep_db *db = wrep_db_by_id(w, id);

		is_any_left |= db && wrep_round_mend(round, db, false);
		wrep_db_unref(db);
	}
	return is_any_left;
}

/* Repairs the databases, and continues a proof that has waited for them. Returns whether a file stays damaged. */
static bool mend_databases(struct wrep *w, struct wrep_round *round, bool retries)
{
	bool is_any_left = false, lacks_database = false;
	struct wrep_db *db;

	WREP_EACH_DB(db, w) {
		if (!holds_database(db))
			continue;
		is_any_left |= mend_urgent(w, round);
		is_any_left |= wrep_round_mend(round, db, retries);
		lacks_database |= wrep_db_needs_other_leader(db);
	}
	atomic_store(&w->standing.lacks_database, lacks_database);
	if (atomic_exchange(&w->transfer.proof_awaits_repair, false) && wrep_goes_on(w))
		wrep_caught_up_queue(w);
	return is_any_left || lacks_database; /* only another round clears that */
}

/* Repairs the other files, until a proof needs the next round. Returns whether a file may stay damaged. */
static bool mend_others(struct wrep *w, struct wrep_round *round, bool retries)
{
	bool is_any_left = false;
	struct wrep_db *db;

	WREP_EACH_DB(db, w) {
		if (!may_mend(w) || atomic_load(&w->transfer.proof_awaits_repair)) {
			is_any_left = true;
		} else if (!holds_database(db)) {
			is_any_left |= mend_urgent(w, round);
			is_any_left |= wrep_round_mend(round, db, retries);
		}
	}
	return is_any_left;
}

/* Returns whether a file may still be damaged. */
static bool mend_all(struct wrep *w, bool retries)
{
	struct wrep_round *round = wrep_round_new(w);
	bool is_any_left;

	if (!round)
		return true;
	is_any_left = mend_databases(w, round, retries);
	is_any_left |= mend_others(w, round, retries);
	wrep_round_free(round);
	return is_any_left;
}

static unsigned count_connected(struct wrep *w)
{
	struct rlog_status status;
	unsigned count = 0;

	rlog_status(w->log, &status);
	for (unsigned i = 0; i < status.member_count; i++)
		count += status.members[i].connected;
	return count;
}

/* Waits for new damage, or until `until_ms` unless that is 0. False: the node is closing. */
static bool await_work(struct wrep *w, uint64_t until_ms)
{
	struct wrep_repair *shared = w->repair;
	LOCK_SCOPE(shared->lock);

	while (!shared->has_new_damage && !wrep_closing(w)) {
		if (!until_ms)
			pthread_cond_wait(&shared->wake_mender, &shared->lock);
		else if (rlog_cond_wait(&shared->wake_mender, &shared->lock,
					until_ms * RLOG_NS_PER_MS))
			break;
	}
	shared->has_new_damage = false;
	return !wrep_closing(w);
}

static void *mender_main(void *w)
{
	uint64_t retry_ms = 0;
	unsigned were_connected = 0;
	bool is_any_left = false;

	prctl(PR_SET_NAME, "mender");
	while (await_work(w, is_any_left ? rlog_clock_ms() + PAUSE_MIN_MS : 0)) {
		const uint64_t began_ms = rlog_clock_ms();
		const unsigned connected = count_connected(w);
		uint64_t now_ms, pause_ms;

		if (connected > were_connected) /* that member may have what is missing */
			retry_ms = 0;
		were_connected = connected;
		is_any_left = !may_mend(w) || mend_all(w, began_ms >= retry_ms);
		now_ms = rlog_clock_ms();
		/* The first retry comes soon: a member may only have been starting. */
		pause_ms = retry_ms ? (now_ms - began_ms) * PAUSE_TIMES : 0;
		if (!is_any_left || !may_mend(w))
			retry_ms = 0;
		else if (began_ms >= retry_ms)
			retry_ms = now_ms + MIN(PAUSE_MIN_MS + pause_ms, PAUSE_MAX_MS);
	}
	return NULL;
}

static void wake(struct wrep_repair *shared)
{
	LOCK_SCOPE(shared->lock);

	shared->has_new_damage = true;
	pthread_cond_broadcast(&shared->wake_mender);
}

void wrep_damage_found(struct wrep *w, const char *reason, struct wrep_db *db)
{
	bool needs_transfer = true, is_known = false;

	if (db) {
		LOCK_SCOPE(db->lock);
		needs_transfer = wrep_db_is_kept(db) || db->local.left_behind;
		is_known = db->local.damaged;
		db->local.damaged |= !needs_transfer;
	}
	if (needs_transfer) {
		wrep_fetch_wanted(w, reason, db);
		return;
	}
	if (reason && !is_known)
		wrep_damagef(w, true, "%s; repairing it database=%s", reason, db->name);
	if (!is_known && holds_database(db))
		wrep_mend_first(db);
	if (!is_known || !wrep_is_ready(w))
		wake(w->repair);
}

void wrep_mend_first(struct wrep_db *db)
{
	atomic_store(&db->w->repair->urgent_id, db->id);
}

int wrep_mender_start(struct wrep *w)
{
	const int rc = pthread_create(&w->repair->mender, NULL, mender_main, w);

	w->repair->has_mender = !rc;
	return -rc;
}

void wrep_mender_stop(struct wrep *w)
{
	if (!w->repair->has_mender)
		return;
	wake(w->repair);
	pthread_join(w->repair->mender, NULL);
	w->repair->has_mender = false;
}
