/* What strict reads need to know about the read lease and SQLite's locks. See strict_reads.h. */
#include "strict_reads.h"

#include <sys/param.h>
#include "base/io.h"
#include "base/phase.h"
#include "db/db.h"
#include "delegation/delegation.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "kind/role.h"
#include "reads.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"

/* The five read locks of the -shm follow those for writing, checkpoints and recovery (WAL-index format, section 2.3). */
#define FIRST_READ_LOCK (WREP_SHM_WRITE + 3)
#define READ_LOCKS 5
#define MARGIN_SHARE 8 /* the veils are due this part of a whole lease before its end */

unsigned wrep_readable_ms(struct wrep *w)
{
	const unsigned session_ms = wrep_delegation_session_range(w).shortest_ms;
	const uint64_t needed_ms = wrep_now_ms() + session_ms / MARGIN_SHARE;
	const uint64_t end_ms = wrep_stale_now(w) ? 0 : wrep_stale_lease_end_ms(w);

	return end_ms > needed_ms ? (unsigned)MIN(end_ms - needed_ms, session_ms / 2) : 0;
}

bool wrep_is_fresh(struct wrep *w)
{
	return !wrep_closing(w) && !wrep_stale_now(w);
}

bool wrep_lock_begins_read(const struct wrep_file *f, uint64_t start)
{
	/* In WAL mode, SQLite compares the wal-index header again once it has the lock. So it sees what was applied during a
	 * wait. */
	if (wrep_file_kind(f) == WREP_SHM)
		return start >= FIRST_READ_LOCK && start < FIRST_READ_LOCK + READ_LOCKS;
	return start == WREP_PENDING_BYTE;
}

bool wrep_file_has_rollback_journal(struct wrep_file *f)
{
	struct wrep_db *db = wrep_file_now(f)->db;
	bool has;

	if (wrep_file_kind(f) != WREP_DB)
		return false;
	pthread_mutex_lock(&db->lock);
	has = !db->local.wal_mode && !wrep_db_is_plain(db);
	pthread_mutex_unlock(&db->lock);
	return has;
}

bool wrep_file_may_be_regular(struct wrep_file *f, int flags)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	LOCK_SCOPE(f->db->lock);
	return wrep_db_is_plain(f->db) ||
	       (!f->db->state.sum.page_count && !wrep_opens_as(flags, WREP_SQLITE) &&
		!wrep_name_is_for_database(f->db->w->config.match, f->name));
}

int wrep_catch_up_open_file(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = wrep_file_now(f)->db;
	bool may_lag;

	if (!db)
		return 0;
	pthread_mutex_lock(&db->lock);
	may_lag = db->opens && !db->txn.kind;
	pthread_mutex_unlock(&db->lock);
	return may_lag ? wrep_catch_up_file(f, op) : 0;
}
