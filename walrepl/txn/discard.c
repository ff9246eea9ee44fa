/* What was written and not committed is thrown away. */
#include "txn/discard.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/pin.h"
#include "db/shm.h"
#include "db/users.h"
#include "pages/overlay.h"
#include "record/entry.h"
#include "sqlite/journal_format.h"
#include "sqlite/wal_index.h"
#include "txn/intent.h"
#include "txn/sender.h"
#include "txn/streaming.h"
#include "txn/unseen.h"

void wrep_db_drop_pages(struct wrep_db *db)
{
	wrep_streaming_forget(db);
	wrep_overlay_close(db->overlay);
	db->overlay = NULL;
}

void wrep_db_drop_overlay(struct wrep_db *db)
{
	wrep_db_drop_pages(db);
	db->unjournaled.writer = WREP_WRITER_NONE;
	wrep_db_close_unpinned(db);
}

static void lose_journal(struct wrep_db *db, struct wrep_file *journal)
{
	char path[WREP_SUPER_PATH_MAX];
	struct wrep_lost_txn *txn;

	journal->lost = true;
	if (!db->overlay_tid)
		wrep_unseen_note(db, journal->name);
	if (!wrep_journal_super(journal->fd, path))
		path[0] = '\0';
	txn = malloc(sizeof *txn + strlen(path) + 1);
	if (!txn)
		abort(); /* as wrep_work_make() */
	txn->tid = db->overlay_tid;
	strcpy(txn->super, path);
	txn->next = db->lost_txns;
	db->lost_txns = txn;
}

bool wrep_db_end_lost(struct wrep_db *db, pid_t tid)
{
	for (struct wrep_lost_txn **p = &db->lost_txns, *txn; tid && (txn = *p); p = &txn->next) {
		if (txn->tid == tid) {
			*p = txn->next;
			free(txn);
			return true;
		}
	}
	return false;
}

void wrep_db_lose_overlay(struct wrep_db *db)
{
	struct wrep_file *journal = db->files[WREP_JOURNAL];

	if (db->files[WREP_DB] && (db->overlay || db->unjournaled.writer))
		db->files[WREP_DB]->lost = true;
	/* (A writer that lives keeps the files open.) */
	if (db->overlay && journal && journal->fd >= 0 && wrep_journal_fd_is_hot(journal->fd))
		lose_journal(db, journal);
	wrep_db_drop_overlay(db);
}

/* It goes when the kernel has forgotten the pages: without it a reader would take them for committed. */
static int remove_lost_journal(struct wrep_db *db)
{
	struct wrep_file *journal;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	journal = db->files[WREP_JOURNAL];
	if (journal && journal->lost) {
		if (unlinkat(wrep_dir_fd(db->w, WREP_JOURNAL), journal->name, 0) && errno != ENOENT)
			rc = -errno;
		else
			wrep_db_forget_file(db, WREP_JOURNAL);
	}
	pthread_mutex_unlock(&db->lock);
	return rc;
}

void wrep_db_lose_users(struct wrep_db *db)
{
	wrep_users_lose(db);
	db->locker_tid = 0;
}

bool wrep_db_revoke(struct wrep_db *db, bool lost)
{
	struct wrep *w = db->w;
	struct wrep_file *old[2] = {NULL};
	char name[WREP_NAME_MAX + 16];
	int fd, rc = 0;

	assert(!db->conn);
	wrep_db_backing_name(db, WREP_SHM, name);
	pthread_mutex_lock(&db->lock);
	if (db->pending || db->life != WREP_LIVE) {
		pthread_mutex_unlock(&db->lock);
		return false;
	}
	wrep_db_lose_overlay(db);
	old[0] = wrep_db_take_file(db, WREP_DB);
	if (old[0]) {
		fd = old[0]->fd < 0 ? -1 : fcntl(old[0]->fd, F_DUPFD_CLOEXEC, 0);
		rc = fd < 0 && old[0]->fd >= 0 ? -errno
					       : wrep_db_place_file(db, WREP_DB, fd, old[0]->ino);
		old[0]->revoked = true;
		old[0]->lost |= lost;
		if (!db->pins && old[0]->fd >= 0) {
			close(old[0]->fd);
			old[0]->fd = -1;
		}
	}
	old[1] = wrep_db_file(db, WREP_WAL);
	if (old[1])
		old[1]->revoked = true;
	wrep_db_forget_file(db, WREP_WAL);
	wrep_shm_spoil(db->files[WREP_SHM]);
	unlinkat(wrep_dir_fd(w, WREP_SHM), name, 0);
	wrep_db_forget_file(db, WREP_SHM);
	wrep_db_lose_users(db);
	wrep_txn_unlock(db);
	for (int i = 0; i < 2; i++) {
		if (old[i])
			w->config.host.invalidate(w->config.host_ctx, old[i], 0, 0);
		wrep_file_unref(old[i]);
	}
	if (!rc)
		rc = remove_lost_journal(db);
	if (rc)
		wrep_fatalf(w, "cannot renew the files of a database name=%s error=%s", db->name,
			    strerror(-rc));
	return true;
}

int wrep_overlay_begin(struct wrep_file *f)
{
	struct wrep_db *db = f->db;
	struct stat st;
	int rc;

	if (db->overlay)
		return 0;
	wrep_streaming_forget(db);
	rc = fstat(f->fd, &st) < 0
		     ? -errno
		     : wrep_overlay_open(&db->overlay, db->w->config.data_fd, (uint64_t)st.st_size);
	wrep_intent_begin(db);
	if (rc) /* without an overlay there is nothing to commit */
		db->unjournaled.writer = WREP_WRITER_NONE;
	return rc;
}
