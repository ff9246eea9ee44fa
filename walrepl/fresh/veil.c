/* See veil.h. */
#include "fresh/veil.h"

#include <errno.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/work.h"
#include "carried.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/users.h"
#include "fresh/inside.h"
#include "fresh/pool.h"
#include "fresh/stale.h"
#include "scope.h"
#include "sqlite/conn.h"
#include "sqlite/formats.h"

#define RETRY_MS 2 /* between attempts at a lock */
#define LOOK_MS 20 /* between two looks for databases that were opened without the applier */

static int draw(struct wrep_db *db, bool wal_mode)
{
	const int rc = wrep_db_attach(db);

	db->w->fresh->has_veils = true;
	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	if (db->w->config.cluster_locks)
		wrep_db_extra(db)->veil = WREP_VEILED;
	pthread_mutex_unlock(&db->lock);
	return wrep_conn_veil(db->conn, wal_mode);
}

/* With cluster locks: has an application a read mark, which another connection of its process could share? */
static bool has_read_mark(struct wrep_db *db)
{
	const struct wrep_config *config = &db->w->config;
	uint64_t shm = 0;

	pthread_mutex_lock(&db->lock);
	if (db->opens && db->files[WREP_SHM])
		shm = config->host.number_of(config->host_ctx, db->files[WREP_SHM]);
	pthread_mutex_unlock(&db->lock);
	return shm && db->w->up->has_readers(db->w, shm);
}

/* Veils the database if an SQLite may begin to read it without a request. 0, -EBUSY or -errno. */
static int veil(struct wrep_db *db)
{
	bool is_read, wal_mode;

	pthread_mutex_lock(&db->lock);
	is_read = db->opens && !wrep_users_lack_sqlite(db) && (db->conn || db->life == WREP_LIVE);
	wal_mode = db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	if (!is_read)
		return 0;
	if (db->w->config.cluster_locks && !wal_mode)
		return 0;
	return db->w->config.cluster_locks && !has_read_mark(db) ? 0 : draw(db, wal_mode);
}

/* Unveils the database unless a new reader would miss a commit. With cluster locks that is so only while it is shut. 0, -EBUSY or
 * -errno. */
static int unveil(struct wrep_db *db)
{
	bool lags, is_shut;
	int rc;

	pthread_mutex_lock(&db->lock);
	lags = wrep_db_lags(db) && !wrep_db_is_barred(db) && wrep_db_lag_counts(db);
	is_shut = lags && db->local.version < db->extra->shut_until;
	pthread_mutex_unlock(&db->lock);
	if (db->w->config.cluster_locks ? is_shut : lags)
		return is_shut ? veil(db) : -EBUSY;
	rc = wrep_conn_unveil(db->conn);
	LOCK_SCOPE(db->lock);
	if (!rc && db->extra->veil)
		wrep_db_extra(db)->veil = WREP_UNVEILED;
	return rc;
}

/* Returns whether an attempt has met a lock. */
static bool settle_all(struct wrep *w, bool veils, bool *has_lifted)
{
	const uint64_t gaps = w->fresh->gaps;
	const bool is_final = veils && wrep_stale_now(w) && !wrep_stale_has_lease(w);
	bool is_busy = false;
	struct wrep_db *db;

	w->fresh->has_veils = false;
	WREP_EACH_USED_DB(db, w) {
		const bool was_veiled = wrep_conn_is_veiled(db->conn);

		if (veils)
			wrep_pool_alert(db);
		if (veils || was_veiled)
			is_busy |= (veils ? veil(db) : unveil(db)) == -EBUSY;
		*has_lifted |= was_veiled && !wrep_conn_is_veiled(db->conn);
		w->fresh->has_veils |= wrep_conn_is_veiled(db->conn);
	}
	if (is_final)
		w->fresh->veiled_gaps = gaps;
	return is_busy;
}

int wrep_veils_settle(struct wrep *w, bool *has_lifted)
{
	struct wrep_fresh *f = w->fresh;
	const bool was_unveiled = f->is_unveiled, drains = f->drains;
	unsigned left_ms;
	uint64_t now_ms;

	if (!(w->config.strict_reads || drains || f->has_veils) || wrep_stopping(w))
		return -1;
	if (!wrep_opened(w))
		return LOOK_MS;
	left_ms = w->config.strict_reads ? wrep_readable_ms(w) : LOOK_MS;
	if (left_ms && !was_unveiled && w->config.strict_reads) {
		f->is_unveiled = true;
		left_ms = wrep_readable_ms(w); /* the lease may have been given up just before */
	}
	if (left_ms && !f->has_veils && !drains)
		return (int)left_ms;
	now_ms = wrep_now_ms();
	if (now_ms >= f->veils_due_ms || was_unveiled != (left_ms > 0)) {
		const bool is_busy = settle_all(w, !left_ms || drains, has_lifted);

		/* SQLite may have tried for longer than the pause, in which the node has to catch up. */
		if (is_busy)
			now_ms = wrep_now_ms();
		f->veils_due_ms = now_ms + (is_busy || drains ? RETRY_MS : LOOK_MS);
	}
	f->is_unveiled = left_ms > 0;
	return (int)(f->veils_due_ms - now_ms);
}

/* The applier sees to the veils before each job. */
static void run_nothing(struct wrep *, struct wrep_work *)
{
}

static void wake_applier(struct wrep *w)
{
	static const struct wrep_work_ops ops = {.name = "veils",
						 .run = run_nothing,
						 .is_no_progress = true};

	if (!wrep_queue_holds(w->queue, ops.name))
		wrep_queue_push(w->queue, wrep_work_make(sizeof(struct wrep_work), &ops));
}

void wrep_veils_tick(struct wrep *w)
{
	if (w->config.cluster_locks && w->fresh->is_unveiled && wrep_stale_now(w) &&
	    wrep_veils_are_owed(w))
		wake_applier(w);
}

void wrep_carry_drain(struct wrep *w, bool on)
{
	if (atomic_exchange(&w->fresh->drains, on) != on)
		wake_applier(w);
}

void wrep_veil_to_shut(struct wrep_db *db)
{
	bool wal_mode;

	pthread_mutex_lock(&db->lock);
	wal_mode = db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	if (wal_mode && has_read_mark(db))
		draw(db, true);
}

void wrep_veil_if_due(struct wrep_db *db)
{
	if (wrep_needs_veils(db->w) && !wrep_stopping(db->w) && !wrep_readable_ms(db->w))
		veil(db);
}

size_t wrep_kernel_locks_of(struct wrep *w, pid_t process, uint64_t *numbers, size_t room)
{
	struct wrep_db *db;
	size_t count = 0;

	WREP_EACH_USED_DB(db, w) {
		LOCK_SCOPE(db->lock);

		if (count < room && db->opens && !db->local.wal_mode && !wrep_db_is_plain(db) &&
		    wrep_users_lock_byte(db, process, WREP_SHARED_FIRST))
			numbers[count++] =
				w->config.host.number_of(w->config.host_ctx, db->files[WREP_DB]);
	}
	return count;
}
