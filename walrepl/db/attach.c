/* The daemon's own connection to a database is made and dropped. apply/fence.c decides when. */
#include "db/attach.h"

#include <assert.h>
#include <errno.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/dir_times.h"
#include "db/files.h"
#include "db/held.h"
#include "db/namesakes.h"
#include "db/permission.h"
#include "pages/capture.h"
#include "scope.h"
#include "sqlite/conn.h"
#include "sqlite/conn_host.h"

#define TRIM_CONNS 256 /* connections closed, until the memory of so many goes back to the system */

void wrep_db_invalidate(struct wrep_db *db, enum wrep_kind kind, uint64_t off, uint64_t len)
{
	struct wrep_file *f;

	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, kind);
	pthread_mutex_unlock(&db->lock);
	if (f && atomic_load(&f->host_data))
		f->was_invalidated = true;
	if (f)
		db->w->config.host.invalidate(db->w->config.host_ctx, f, off, len);
	wrep_file_unref(f);
}

void wrep_db_wal_emptied(struct wrep_db *db)
{
	struct wrep_file *f;

	pthread_mutex_lock(&db->lock);
	f = db->state.mtime_ns ? wrep_db_file(db, WREP_DB) : NULL;
	pthread_mutex_unlock(&db->lock);
	if (f)
		db->w->config.host.invalidate(db->w->config.host_ctx, f, WREP_BEYOND_ALL_PAGES, 1);
	wrep_file_unref(f);
}

/* The descriptor that wrep_db_reserved() has left, or -1. */
static int take_reserved(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const int fd = db->extra->reserved;

	if (fd >= 0)
		wrep_db_extra(db)->reserved = -1;
	return fd;
}

static int conn_mounted_open(void *ctx, const char *name, int flags)
{
	struct wrep_db *db = ctx;
	struct wrep *w = db->w;
	int fd = strcmp(name, db->name) ? -1 : take_reserved(db);

	if (fd >= 0)
		return fd;
	fd = w->config.host.mounted_open(w->config.host_ctx, name, flags);
	if (fd >= 0 && wrep_descriptor_is_spare(w, fd)) {
		close(fd);
		fd = -EMFILE;
	}
	return fd;
}

static struct wrep_file *conn_take_file(void *ctx, enum wrep_kind kind)
{
	struct wrep_db *db = ctx;
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[kind];

	return f && atomic_load(&f->host_data) ? wrep_db_file(db, kind) : NULL;
}

static void conn_invalidate(void *ctx, enum wrep_kind kind, uint64_t off, uint64_t len)
{
	wrep_db_invalidate(ctx, kind, off, len);
}

static int conn_settle(void *ctx, enum wrep_kind kind, int fd)
{
	struct wrep_db *db = ctx;
	struct wrep_file *f;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, kind);
	pthread_mutex_unlock(&db->lock);
	if (f)
		rc = db->w->config.host.settle(db->w->config.host_ctx, f, fd);
	wrep_file_unref(f);
	return rc;
}

/* The database left WAL mode: its -wal or -shm is gone from the backing directory. */
static void conn_removed(void *ctx, enum wrep_kind kind)
{
	struct wrep_db *db = ctx;

	pthread_mutex_lock(&db->lock);
	wrep_db_forget_file(db, kind);
	pthread_mutex_unlock(&db->lock);
}

static bool conn_is_taken(void *ctx, const char *name)
{
	const struct wrep_db *db = ctx;

	return wrep_is_namesake(db->w, name);
}

static void conn_maps_shm(void *ctx, bool maps)
{
	struct wrep_db *db = ctx;

	pthread_mutex_lock(&db->lock);
	wrep_db_extra(db)->maps_shm = maps;
	pthread_mutex_unlock(&db->lock);
}

static void conn_creating(void *ctx, bool begins)
{
	struct wrep_db *db = ctx;

	if (begins)
		wrep_dir_times_freeze(db->w, db->name);
	else
		wrep_dir_times_thaw(db->w, db->name);
}

void wrep_db_reserved(struct wrep_db *db, int fd)
{
	assert(db->extra->reserved < 0);
	if (fd >= 0)
		wrep_db_extra(db)->reserved = fd;
}

void wrep_db_unreserve(struct wrep_db *db)
{
	const int fd = take_reserved(db);

	if (fd >= 0)
		close(fd);
}

int wrep_db_attach(struct wrep_db *db)
{
	struct wrep_conn_host host = {
		.data_fd = db->w->config.data_fd,
		.shm_fd = db->w->config.shm_fd,
		.cached_shm = db->w->config.cached_shm,
		.cluster_locks = db->w->config.cluster_locks,
		.may_veil = wrep_needs_veils(db->w),
		.mounted_open = conn_mounted_open,
		.take_file = conn_take_file,
		.drop_file = wrep_file_unref,
		.lock = db->w->up->own_lock,
		.invalidate = conn_invalidate,
		.settle = conn_settle,
		.removed = conn_removed,
		.is_taken = conn_is_taken,
		.creating = conn_creating,
		.maps_shm = conn_maps_shm,
		.write = db->up->own_write,
		.ctx = db,
	};
	struct wrep_conn *conn = NULL;
	int rc;

	if (db->conn)
		return 0;
	rc = wrep_conn_open(&conn, db->name, &host);
	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	assert(!wrep_db_is_fenced(db));
	db->conn = conn;
	if (wrep_db_note_use(db))
		abort(); /* as wrep_work_make() */
	pthread_mutex_unlock(&db->lock);
	return 0;
}

void wrep_db_set_fence(struct wrep_db *db, enum wrep_fence fence)
{
	static const bool may_become[][WREP_FENCE_BARRED + 1] = {
		[WREP_FENCE_OPEN] = {[WREP_FENCE_OPEN] = true, [WREP_FENCE_CLOSED] = true},
		[WREP_FENCE_CLOSED] = {[WREP_FENCE_OPEN] = true, [WREP_FENCE_BARRED] = true},
		[WREP_FENCE_BARRED] = {[WREP_FENCE_OPEN] = true, [WREP_FENCE_CLOSED] = true},
	};

	assert(may_become[db->apply.fence][fence]);
	assert(fence == WREP_FENCE_OPEN || db->conn);
	db->apply.fence = fence;
}

void wrep_db_fence(struct wrep_db *db)
{
	if (!wrep_db_is_fenced(db))
		wrep_db_set_fence(db, WREP_FENCE_CLOSED);
	if (db->capture)
		wrep_capture_forget(db->capture);
}

void wrep_db_unfence(struct wrep_db *db)
{
	/* Where the lock was not to be had, nothing was written, and a commit may be undecided. */
	if (wrep_db_is_fenced(db) && db->capture)
		wrep_capture_forget(db->capture);
	wrep_db_set_fence(db, WREP_FENCE_OPEN);
}

bool wrep_db_may_write(const struct wrep_db *db)
{
	return wrep_db_may_go_on(db) && !wrep_db_is_fenced(db);
}

void wrep_db_detach(struct wrep_db *db)
{
	static _Thread_local unsigned closed_conns;

	if (!db->conn)
		return;
	/* Before its locks go: who waits for them writes a moment later, and is not to be refused for that. */
	pthread_mutex_lock(&db->lock);
	wrep_db_unfence(db);
	pthread_mutex_unlock(&db->lock);
	wrep_conn_close(db->conn);
	pthread_mutex_lock(&db->lock);
	assert(!wrep_db_is_fenced(db));
	db->conn = NULL;
	if (db->extra->veil)
		wrep_db_extra(db)->veil = WREP_UNVEILED;
	wrep_db_check(db);
	pthread_mutex_unlock(&db->lock);
	if (++closed_conns % TRIM_CONNS == 0)
		malloc_trim(0);
}

/* Recovers the wal-index if the last call of the connection has found it wrong, because behind the fence nobody else can.
 * True: that call is worth repeating. */
static bool recovers_index(struct wrep_db *db)
{
	bool was_spoiled;

	pthread_mutex_lock(&db->lock);
	was_spoiled = db->apply.has_spoiled_index;
	db->apply.has_spoiled_index = false;
	pthread_mutex_unlock(&db->lock);
	return was_spoiled && !wrep_conn_fence_close(db->conn, true);
}

int wrep_db_append(struct wrep_db *db, const struct wrep_conn_txn *txn)
{
	int rc = wrep_conn_apply_wal(db->conn, txn);

	if (rc == -EBUSY && recovers_index(db))
		rc = wrep_conn_apply_wal(db->conn, txn);
	if (rc)
		return rc;
	LOCK_SCOPE(db->lock);
	wrep_held_note_frames(db, (uint32_t)((wrep_conn_wal_end(db->conn) - WREP_WAL_HEADER_BYTES) /
					     wrep_wal_frame_bytes(txn->page_size)));
	if (db->capture && !db->pending)
		wrep_capture_forget(db->capture);
	return 0;
}

int wrep_db_checkpoint(struct wrep_db *db, bool all, uint32_t *frames, uint32_t *copied)
{
	int rc;

	pthread_mutex_lock(&db->lock);
	db->sync.unsynced = true;
	pthread_mutex_unlock(&db->lock);
	rc = wrep_conn_checkpoint(db->conn, all, frames, copied);
	return recovers_index(db) ? wrep_conn_checkpoint(db->conn, all, frames, copied) : rc;
}
