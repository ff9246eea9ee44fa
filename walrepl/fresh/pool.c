/* See pool.h. */
#include "fresh/pool.h"

#include <errno.h>
#include "base/io.h"
#include "base/phase.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "fresh/veil.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "strict_reads.h"

/* Does the database lack a commit, or may it miss one before the applier looks again? */
static bool is_in_doubt(struct wrep_db *db)
{
	struct wrep *w = db->w;

	if (!w->config.strict_reads || !wrep_delegating(w))
		return false;
	const bool may_miss = wrep_veils_are_due(w);
	LOCK_SCOPE(db->lock);

	return db->life == WREP_LIVE && db->extra->openers.count && !db->local.wal_mode &&
	       (may_miss || !wrep_db_is_current(db));
}

void wrep_pool_alert(struct wrep_db *db)
{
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
