/* See wal_delay.h. */
#include "db/wal_delay.h"

#include <stdlib.h>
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
	       !wrep_db_is_fenced(db) && !db->apply.shares_writer &&
	       (!wrep_delegating(w) || wrep_delegation_state(w, db->id) == WREP_CLAIM_HELD);
}

bool wrep_wal_delay_settle(struct wrep_db *db)
{
	db->apply.shares_writer &= atomic_load(&db->w->standing.delays_wal);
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

/* A database whose write lock an application has. */
struct locked {
	struct wrep_file *shm; /* a reference */
	pid_t holder;
};

/* Sets `shares_writer`, and returns its previous value. */
static bool note_sharing(struct wrep_db *db, bool shares)
{
	bool shared;

	pthread_mutex_lock(&db->lock);
	shared = db->apply.shares_writer;
	db->apply.shares_writer = shares;
	pthread_mutex_unlock(&db->lock);
	return shared;
}

/* Returns a reference to the -shm, if the delay applies and an application has the write lock. */
static struct wrep_file *find_locked_shm(struct wrep_db *db)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *shm;

	pthread_mutex_lock(&db->lock);
	shm = wrep_wal_delay_applies(db) ? wrep_db_file(db, WREP_SHM) : NULL;
	pthread_mutex_unlock(&db->lock);
	if (shm && config->host.is_write_locked(config->host_ctx, shm, WREP_SHM_WRITE))
		return shm;
	wrep_file_unref(shm);
	return NULL;
}

bool wrep_wal_delay_may_split(struct wrep *w)
{
	struct wrep_db **all = NULL;
	size_t count = 0, n = 0;
	bool may = wrep_db_all_used(w, &all, &count) < 0;
	struct locked *locked = calloc(count + 1, sizeof *locked);

	for (size_t i = 0; locked && i < count; i++) {
		may |= note_sharing(all[i], false);
		locked[n].shm = find_locked_shm(all[i]);
		n += locked[n].shm != NULL;
	}
	for (size_t i = 0; n > 1 && i < n; i++) {
		locked[i].holder = w->config.host.lock_holder(w->config.host_ctx, locked[i].shm,
							      WREP_SHM_WRITE);
		for (size_t j = 0; j < i; j++) {
			if (locked[j].holder != locked[i].holder)
				continue;
			note_sharing(locked[i].shm->db, true);
			note_sharing(locked[j].shm->db, true);
			may = true;
		}
	}
	for (size_t i = 0; i < n; i++)
		wrep_file_unref(locked[i].shm);
	for (size_t i = 0; i < count; i++)
		wrep_db_unref(all[i]);
	may |= !locked;
	free(locked);
	free(all);
	return may;
}
