/* See wal_delay.h. */
#include "db/wal_delay.h"

#include "db/files.h"
#include "db/permission.h"
#include "db/shm.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "pages/capture.h"
#include "sqlite/wal_index.h"

bool wrep_wal_delay_applies(const struct wrep_db *db)
{
	const struct wrep *w = db->w;

	return atomic_load(&w->standing.spares_wal) && !atomic_load(&w->standing.read_only) &&
	       wrep_writers_may_go_on(w) && !wrep_writers_may_begin(w) && db->local.wal_mode &&
	       db->life == WREP_LIVE && !db->txn.kind && !wrep_db_lags(db) &&
	       !wrep_db_is_fenced(db) &&
	       (!wrep_delegating(w) || wrep_delegation_state(w, db->id) == WREP_CLAIM_HELD);
}

bool wrep_wal_delay_settle(struct wrep_db *db)
{
	db->apply.delays_wal = wrep_wal_delay_applies(db);
	return db->apply.delays_wal;
}

bool wrep_wal_delay_is_still(struct wrep_db *db)
{
	struct wrep_file *shm = db->capture && !db->pending ? wrep_db_file(db, WREP_SHM) : NULL;
	struct wrep_wal_index_head head;
	struct wrep_wal_position at;
	bool is = !db->pending;

	if (shm)
		is = wrep_wal_content_position(db->capture, &at) == 0 &&
		     (!at.frame_count || (wrep_shm_read_head(shm, &head) &&
					  !wrep_wal_index_lags(&head, at.frame_count, at.salt)));
	wrep_file_unref(shm);
	return is;
}

bool wrep_wal_delay_is_over(struct wrep_db *db)
{
	return !db->apply.delays_wal || !atomic_load(&db->w->standing.delays_wal);
}
