/* See pool.h. */
#include "fresh/pool.h"

#include <errno.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/work.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "fresh/inside.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "strict_reads.h"

/* Does the database lack a commit that its readers would have kept out on a healthy node? In the mode `single` they keep none
 * out, so only those count that have arrived on a stale node. */
static bool has_missed(struct wrep_db *db)
{
	struct wrep *w = db->w;
	bool is_current;

	pthread_mutex_lock(&db->lock);
	is_current = wrep_db_is_current(db);
	pthread_mutex_unlock(&db->lock);
	if (is_current || wrep_delegating(w))
		return !is_current;
	const uint64_t undone = wrep_queue_undone_entry_in(w->queue, db->id);

	return undone && undone <= w->fresh->missed_entry;
}

/* Has the database missed a commit, or may it miss one before the applier looks again? */
static bool is_in_doubt(struct wrep_db *db)
{
	bool is_read;

	pthread_mutex_lock(&db->lock);
	is_read = wrep_db_lag_counts(db) && db->extra->openers.count && !db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	return is_read && db->w->config.strict_reads &&
	       (!db->w->fresh->is_unveiled || !wrep_readable_ms(db->w) || has_missed(db));
}

void wrep_pool_alert(struct wrep_db *db)
{
	struct wrep *w = db->w;

	if (wrep_stale_now(w))
		w->fresh->missed_entry = w->delivery.last;
	if (is_in_doubt(db))
		wrep_db_invalidate(db, WREP_DB, WREP_BEYOND_ALL_PAGES, 1);
}

bool wrep_pool_is_in_doubt(struct wrep_file *f)
{
	f = wrep_file_now(f);
	return f->kind == WREP_DB && is_in_doubt(f->db);
}

/* A process with EXCLUSIVE begins no read, and needs fstat to commit or roll back. */
bool wrep_pool_shares_lock(struct wrep_file *f, pid_t tid)
{
	static const struct wrep_bytes shared = {WREP_SHARED_FIRST, WREP_SHARED_FIRST};
	struct wrep_db *db = wrep_file_now(f)->db;
	const struct wrep_config *config = &db->w->config;
	LOCK_SCOPE(db->lock);

	return db->files[WREP_DB] == wrep_file_now(f) && wrep_users_count_opens(db, tid) > 1 &&
	       wrep_users_lock_byte(db, tid, WREP_SHARED_FIRST) &&
	       !config->host.has_lock(config->host_ctx, tid,
				      config->host.number_of(config->host_ctx, db->files[WREP_DB]),
				      &shared, false);
}

int wrep_pool_admit(struct wrep_file *f, unsigned timeout_ms)
{
	struct wrep_db *db = wrep_file_now(f)->db;
	const uint64_t awaited_ms = wrep_stale_awaited_ms(db->w);

	if (!wrep_is_ready(db->w)) /* a snapshot transfer revokes a reader that stays */
		return -EBUSY;
	LOCK_SCOPE(db->lock);
	if (!wrep_db_is_current(db) &&
	    (awaited_ms || wrep_db_is_barred(db) || wrep_reader_is_shut(db)))
		return -EBUSY;
	if (!awaited_ms)
		return 0;
	return wrep_now_ms() < awaited_ms + timeout_ms ? -EAGAIN : -ETIMEDOUT;
}
