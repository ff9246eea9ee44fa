/* The files of a database that is about to get another name.
 *
 * Nobody has them open over a change of names: rename.c says why. Who has is told so by errors, and what is committed
 * in the -wal is copied into the database file, which is all that there is then.
 */
#include "names/former.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "apply/salvage.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/previous.h"
#include "db/seal.h"
#include "db/sides.h"
#include "db/users.h"
#include "local/orphan.h"
#include "pages/capture.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/streaming.h"

static void invalidate(struct wrep *w, struct wrep_file *f)
{
	if (f)
		w->config.host.invalidate(w->config.host_ctx, f, 0, 0);
}

/* A commit that is delivered waits behind the rename. It found a regular file, although it may leave a database. */
bool wrep_former_goes_on(const struct wrep_db *db)
{
	return wrep_db_keeps_users(db) || wrep_db_is_uploaded(db) ||
	       (db->pending && db->pending->index);
}

static int take_from_all(struct wrep_db *db, struct wrep_former *old)
{
	int rc = 0;

	memset(old, 0, sizeof *old);
	old->db = db;
	pthread_mutex_lock(&db->lock);
	old->goes_on = wrep_former_goes_on(db);
	if (db->life == WREP_RETIRED)
		rc = -ECANCELED;
	else if (db->pending && !old->goes_on)
		rc = -EBUSY;
	else
		rc = wrep_db_pin(db, true);
	/* The rename ends the manifest's claim to the -wal and the backlog. */
	if (!rc && !old->goes_on && (rc = wrep_salvage_keep(db)))
		wrep_db_unpin(db);
	old->held = !rc;
	if (rc == -ENOENT) /* who opens it under its new name finds that out */
		rc = 0;
	for (int k = 0; k < 4 && !rc && !old->goes_on; k++)
		old->files[k] = wrep_db_file(db, k);
	if (!rc && !old->goes_on) {
		if (old->files[WREP_JOURNAL] && old->held &&
		    !wrep_journal_super(old->files[WREP_JOURNAL]->fd, old->super))
			old->super[0] = '\0';
		old->leaves[WREP_WAL] = wrep_side_is_known(old->files[WREP_WAL]);
		old->leaves[WREP_SHM] = wrep_side_is_known(old->files[WREP_SHM]);
		/* A writer would take the removal of any other journal for its commit. */
		old->leaves[WREP_JOURNAL] = wrep_journal_is_at_rest(db);
		wrep_streaming_forget(db); /* it reads through the capture */
		old->capture = wrep_db_take_capture(db);
		if (old->held && old->files[WREP_DB])
			wrep_seen_begin(db, old->files[WREP_DB]);
		wrep_txn_lose(db);
		for (int k = 0; k < 4; k++) {
			if (old->files[k])
				old->files[k]->revoked = true;
			wrep_db_forget_file(db, k);
		}
		wrep_previous_revoke(db, old->files[WREP_DB], old->files[WREP_SHM]);
		wrep_users_lose(db);
	}
	wrep_txn_unlock(db);
	return rc;
}

int wrep_former_give_up(struct wrep_db *db, struct wrep_former *old)
{
	pthread_mutex_lock(&db->lock);
	const bool goes_on = wrep_former_goes_on(db);

	pthread_mutex_unlock(&db->lock);
	const bool bypasses = !goes_on && wrep_db_bypass_cache(db, true);
	AUTO_CLOSE int shm_fd = goes_on ? -1 : wrep_seal_prepare(db);
	const int rc = take_from_all(db, old);

	if (bypasses && (rc || old->goes_on))
		wrep_db_bypass_cache(db, false);
	if (rc)
		return rc;
	invalidate(db->w, old->files[WREP_DB]);
	invalidate(db->w, old->files[WREP_WAL]);
	if (!old->goes_on)
		wrep_seal(db->w, TAKE_FD(shm_fd));
	wrep_db_detach(db); /* the locks of its connection are on the old inode */
	return 0;
}

void wrep_former_leave_sides(const struct wrep_former *old)
{
	struct stat st;

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++)
		if (old->held && old->leaves[kind] && fstat(old->files[kind]->fd, &st) == 0)
			wrep_orphan_trace(old->db, kind, &st);
}

void wrep_former_clear(struct wrep_former *old)
{
	if (old->capture)
		wrep_capture_close(old->capture);
	pthread_mutex_lock(&old->db->lock);
	if (old->held)
		wrep_db_unpin(old->db);
	for (int k = 0; k < 4 && !old->db->pins; k++) {
		if (old->files[k] && old->files[k]->fd >= 0) {
			close(old->files[k]->fd); /* nobody has it open */
			old->files[k]->fd = -1;
		}
	}
	pthread_mutex_unlock(&old->db->lock);
	for (int k = 0; k < 4; k++)
		wrep_file_unref(old->files[k]);
}

int wrep_former_complete(struct wrep_former *old)
{
	int rc = 0;

	if (old->capture && old->files[WREP_DB] && old->held)
		rc = wrep_wal_copy(old->capture, old->files[WREP_WAL]->fd, old->files[WREP_DB]->fd);
	if (!rc && old->files[WREP_DB] && old->held && fsync(old->files[WREP_DB]->fd) < 0)
		rc = -EIO; /* never to be believed again: not -ENOSPC */
	return rc;
}

int wrep_former_sync_kept(struct wrep_db *db)
{
	const struct wrep_manifest_db *d = wrep_current_manifest_find(db->w, db->id);
	struct wrep_file *f;
	int rc;

	if (!d || !d->backlog)
		return 0;
	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, true);
	f = rc ? NULL : wrep_db_file(db, WREP_DB);
	if (f)
		rc = wrep_salvage_keep(db);
	pthread_mutex_unlock(&db->lock);
	if (f && fsync(f->fd) < 0)
		rc = -EIO; /* as above */
	pthread_mutex_lock(&db->lock);
	if (f)
		wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	return rc == -ENOENT ? 0 : rc;
}
