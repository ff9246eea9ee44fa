/* The -shm of a database. No write comes here: the kernel passes them through to the backing file. A close shows whether a
 * writer has died between its commit and the wal-index. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/report.h"
#include "db/shm.h"
#include "db/sides.h"
#include "db/users.h"
#include "file/ops.h"
#include "pages/capture.h"
#include "scope.h"
#include "sqlite/wal_index.h"
#include "txn/missed.h"
#include "txn/sender.h"

static int admit_open(struct wrep_file *f, int flags, struct wrep_op *op) REQUIRES(f->db->lock)
{
	int rc;

	/* SQLite retries a refused -shm for reading, and would follow another database's wal-index. */
	if (wrep_opens_as(flags, WREP_ANY_READER))
		return wrep_users_retries(f->db, op->tid) ? -EISDIR : 0;
	if (!wrep_users_is_stranger(f->db, op->tid))
		return 0;
	rc = wrep_side_refuse_stranger(f, flags, "the -shm", op);
	if (rc == -EISDIR)
		wrep_users_refuse(f->db, op->tid);
	return rc;
}

/* Refuses to empty the -shm while a connection may have it mapped. */
static int admit_emptying(struct wrep_file *f) REQUIRES(f->db->lock)
{
	return f->db->opens || wrep_db_is_fenced(f->db) ? wrep_side_refuse_emptying(f) : 0;
}

static int shm_file_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	static const struct wrep_side_checks checks = {admit_open, admit_emptying};

	return wrep_side_open(f, flags, internal, op, &checks);
}

/* SQLite shortens the -shm only if it finds no other user's lock. A program that cannot see locks, as in gVisor, does so beside
 * the daemon's connection, whose next access would end the daemon with SIGBUS. */
static int shm_truncate(const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	struct stat st;
	LOCK_SCOPE(f->db->lock);

	if (f->db->extra->maps_shm && !wrep_file_is_unlinked(f) &&
	    (fstat(f->fd, &st) < 0 || w->off < (uint64_t)st.st_size)) {
		wrep_logf(
			f->db->w, 'W',
			"refused to shorten a -shm that is in use; a program without working locks "
			"needs the database on one node at a time database=%s",
			f->db->name);
		return -EBUSY;
	}
	return ftruncate(f->fd, (off_t)w->off) < 0 ? -errno : 0;
}

/* Does the wal-index lack the last commit of the -wal? The kernel writes a cached -shm back before it reports a close, so the
 * backing file has what the closer published. Under the fence only the daemon's SQLite writes, which cannot die alone. */
static bool commit_is_unpublished(struct wrep_file *f, struct wrep_wal_position *at)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	struct wrep_wal_index_head head;

	if (wrep_file_is_unlinked(f) || wrep_db_is_fenced(db) || !db->capture || db->pending ||
	    wrep_wal_content_position(db->capture, at) || !at->frame_count)
		return false;
	wrep_shm_read_head(f, &head);
	return wrep_wal_index_lags(&head, at->frame_count, at->salt);
}

/* Invalidates the wal-index if a writer died before it published its commit. db->lock held, but released to look for it. */
static void recover_if_writer_died(struct wrep_file *f, struct wrep_op *op) UNCHECKED
{
	struct wrep_db *db = f->db;
	struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	const uint64_t version = db->local.version;
	struct wrep_wal_position at;
	pid_t holder;

	if (!commit_is_unpublished(f, &at))
		return;
	pthread_mutex_unlock(&db->lock);
	holder = host->lock_holder(ctx, f, WREP_SHM_WRITE);
	pthread_mutex_lock(&db->lock);
	/* Another process that holds the WAL write lock is about to update the wal-index itself. */
	if (holder > 0 && holder != host->process_of(ctx, op->tid))
		return;
	if (db->local.version == version && commit_is_unpublished(f, &at) && wrep_shm_spoil(f) == 0)
		wrep_logf(db->w, 'I',
			  "a writer died between its commit and the wal-index; the next "
			  "reader recovers it database=%s frames=%u",
			  db->name, at.frame_count);
}

static int shm_flush(struct wrep_file *f, struct wrep_op *op)
{
	int rc;

	pthread_mutex_lock(&f->db->lock);
	if (wrep_handle_may_write(op->handle) && !wrep_file_is_unlinked(f))
		wrep_sides_closing(f->db);
	recover_if_writer_died(f, op);
	rc = wrep_missed_check_index(f->db, op);
	wrep_txn_unlock(f->db);
	return rc;
}

static int shm_admit_unlink(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	return wrep_side_admit_unlink(db, WREP_SHM, op);
}

const struct wrep_file_ops wrep_shm_ops = {
	.open = shm_file_open,
	.truncate = shm_truncate,
	.setattr = wrep_side_setattr,
	.release = wrep_side_release,
	.flush = shm_flush,
	.admit_unlink = shm_admit_unlink,
};
