/* A -wal that the manifest in force needs. See snapshotter.c for the reasons. */
#include "snapshot/wal_hold.h"

#include <assert.h>
#include <errno.h>
#include <unistd.h>
#include "base/wrep.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/files.h"
#include "db/sync.h"
#include "guarded.h"
#include "record/manifest.h"
#include "snapshot/current_manifest.h"
#include "snapshot/restore.h"

static void wait_reset(struct wrep_db *db) REQUIRES(db->lock)
{
	while (db->sync.wal_hold == WREP_WAL_RESETTING)
		pthread_cond_wait(&wrep_db_extra(db)->wal_free, &db->lock);
}

void wrep_wal_hold(struct wrep_db *db)
{
	assert(db->sync.wal_hold != WREP_WAL_RESETTING);
	db->sync.wal_hold = WREP_WAL_HELD;
}

void wrep_wal_unhold(struct wrep_db *db)
{
	if (db->sync.wal_hold == WREP_WAL_HELD)
		db->sync.wal_hold = WREP_WAL_FREE;
}

bool wrep_wal_begin_reset(struct wrep_db *db)
{
	bool can;

	pthread_mutex_lock(&db->lock);
	/* wrep_wal_release() ends no hold on a database that the log has removed. */
	can = db->sync.wal_hold != WREP_WAL_HELD || db->life != WREP_LIVE;
	if (can)
		db->sync.wal_hold = WREP_WAL_RESETTING;
	pthread_mutex_unlock(&db->lock);
	return can;
}

void wrep_wal_end_reset(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	if (db->sync.wal_hold == WREP_WAL_RESETTING)
		db->sync.wal_hold = WREP_WAL_FREE;
	pthread_cond_broadcast(&wrep_db_extra(db)->wal_free);
	pthread_mutex_unlock(&db->lock);
}

bool wrep_wal_lock(struct wrep_db *db) UNCHECKED
{
	pthread_mutex_lock(&db->lock);
	wait_reset(db);
	if (db->sync.wal_hold != WREP_WAL_HELD)
		return false;
	pthread_mutex_unlock(&db->lock);
	wrep_current_manifest_lock(db->w);
	pthread_mutex_lock(&db->lock);
	wait_reset(db); /* the applier waits for nobody then */
	return true;
}

void wrep_wal_unlock(struct wrep_db *db, bool with_manifest) UNCHECKED
{
	pthread_mutex_unlock(&db->lock);
	if (with_manifest)
		wrep_current_manifest_unlock(db->w);
}

void wrep_wal_hold_end(struct wrep_db *db) UNCHECKED
{
	const bool with_manifest = wrep_wal_lock(db);
	const struct wrep_manifest_db *d = wrep_current_manifest_find(db->w, db->id);
	const bool aside = db->sync.wal_moved_aside;

	if (!d || !d->wal_frames)
		wrep_wal_unhold(db);
	db->sync.wal_moved_aside = false;
	wrep_wal_unlock(db, with_manifest);
	if (aside)
		wrep_wal_aside_remove(db->w, db->id);
	wrep_backlog_tidy(db, d ? d->version : 0, d ? d->backlog : 0);
}

int wrep_wal_release(struct wrep_db *db)
{
	struct wrep *w = db->w;
	struct wrep_synced s = {0};
	bool held, copied = true;
	int rc = 0;

	wrep_current_manifest_lock(w);
	pthread_mutex_lock(&db->lock);
	held = db->sync.wal_hold == WREP_WAL_HELD && db->life == WREP_LIVE;
	rc = wrep_current_manifest_is_closed(w) ? -EBUSY : 0;
	if (held && !rc && db->files[WREP_DB])
		rc = wrep_db_pin(db, true);
	if (held && !rc &&
	    db->files[WREP_DB]) /* else it is being renamed, and this is done there */
		wrep_synced_take(db, &s, false);
	if (s.files[0])
		copied = w->up->wal_is_copied(db);
	pthread_mutex_unlock(&db->lock);
	if (held && !rc) {
		rc = !s.files[0] || !copied	     ? -EBUSY
		     : fdatasync(s.files[0]->fd) < 0 ? wrep_db_sync_failed(db)
						     : wrep_current_manifest_release(w, db->id);
	}
	if (held && !rc) {
		pthread_mutex_lock(&db->lock);
		wrep_wal_unhold(db);
		pthread_mutex_unlock(&db->lock);
	}
	wrep_synced_drop(db, &s);
	wrep_current_manifest_unlock(w);
	return rc;
}
