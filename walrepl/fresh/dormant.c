/* See dormant.h. */
#include "fresh/dormant.h"

#include "base/io.h"
#include "base/report.h"
#include "base/work.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/permission.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "scope.h"

#define LEVEL 11U   /* the format level from which every member knows of dormant readers */
#define UNREAD 3U   /* commits in a row, which have cost about as much as waking does */
#define IDLE_MS 500 /* a program that reads more often keeps its node awake */

/* Has only SQLite the database open, in WAL mode, and does each transaction begin with a lock call? */
static bool is_unused(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	return db->life == WREP_LIVE && db->local.wal_mode && wrep_db_is_fenced(db) &&
	       db->opens == db->users.connections && db->files[WREP_SHM] &&
	       !db->extra->dormancy.entering &&
	       !db->w->up->has_readers(db->w, config->host.number_of(config->host_ctx,
								     db->files[WREP_SHM]));
}

void wrep_dormant_consider(struct wrep_db *db)
{
	struct wrep_dormancy *d = &wrep_db_extra(db)->dormancy;

	/* Readers may be waiting for it to open, which needs a writer that keeps to this node's pace. */
	if (db->extra->shut_until)
		d->read_ms = wrep_now_ms();
	if (++d->unread >= UNREAD && wrep_now_ms() >= d->read_ms + IDLE_MS && is_unused(db) &&
	    rlog_format_needed(db->w->log) >= LEVEL && wrep_delegation_doze(db->w, db->id))
		d->state = WREP_DORMANT;
}

static bool shows_due_version(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->local.version >= db->extra->dormancy.due_version || wrep_db_is_current(db) ||
	       !wrep_db_lag_counts(db);
}

/* Takes the steps of waking that are possible now. True: the node is awake. */
static bool wake(struct wrep_db *db)
{
	struct wrep *w = db->w;
	/* In this order: an answer that is given up makes the node stale until the holder knows it, and it has caught up. */
	const bool is_known = !wrep_delegation_open_waits(w, db->id) && !wrep_stale_now(w);

	wrep_queue_hurry(w->queue);
	LOCK_SCOPE(db->lock);
	struct wrep_dormancy *d = &wrep_db_extra(db)->dormancy;

	if (is_known && !d->due_version)
		d->due_version = db->state.version;
	if (d->due_version && shows_due_version(db))
		d->state = WREP_AWAKE;
	else if (d->due_version && wrep_has_no_space(w))
		wrep_stale_declare(w, WREP_STALE_NO_SPACE);
	return d->state == WREP_AWAKE;
}

bool wrep_dormant_enter(struct wrep_db *db)
{
	bool is_awake;

	pthread_mutex_lock(&db->lock);
	struct wrep_dormancy *d = &wrep_db_extra(db)->dormancy;

	d->entering++;
	d->unread = 0;
	if (!wrep_db_may_begin(
		    db)) /* the holder's transactions show nothing about its wait for the next turn */
		d->read_ms = wrep_now_ms();
	if (d->state == WREP_DORMANT) {
		d->state = WREP_WAKING;
		d->due_version = 0;
		wrep_delegation_use(db->w, db->id, 0);
		wrep_delegation_unuse(db->w, db->id);
	}
	is_awake = d->state == WREP_AWAKE;
	pthread_mutex_unlock(&db->lock);
	return is_awake || wake(db);
}

void wrep_dormant_leave(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	wrep_db_extra(db)->dormancy.entering--;
}

const _Atomic uint64_t *wrep_dormant_steps(const struct wrep *w)
{
	return &w->fresh->waking_steps;
}

static bool step(struct wrep_db *db, bool is_due) REQUIRES(db->lock)
{
	is_due = is_due && db->extra->dormancy.state == WREP_WAKING;
	db->w->fresh->waking_steps += is_due;
	return is_due;
}

bool wrep_dormant_answered(struct wrep *w, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(w, id);
	bool has_risen;

	if (!db)
		return false;
	pthread_mutex_lock(&db->lock);
	has_risen = step(db, true);
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
	return has_risen;
}

bool wrep_dormant_applied(struct wrep_db *db)
{
	return step(db, db->extra->dormancy.due_version && shows_due_version(db));
}
