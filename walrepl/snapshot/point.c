/* Steps 2 to 4 of a snapshot; snapshotter.c explains them.
 *
 * A database that has not changed keeps its record from the last manifest, and costs no system call. The others are synced
 * in batches: all files of a batch are written before the first is synced. syncfs() would be one call, but it also writes
 * what other programs have left in the cache, all at once, and the Raft log would wait behind that.
 *
 * The lock of the manifest is free during the syncs, so a -wal can be released meanwhile (wal_hold.c). The database file
 * then durably holds all frames that were noted, and the new manifest is written without them.
 */
#include "snapshot/point.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/array.h"
#include "base/wrep.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/long_wal.h"
#include "db/pin.h"
#include "db/shm.h"
#include "db/spool.h"
#include "db/sync.h"
#include "db/table.h"
#include "pages/capture.h"
#include "pages/sumfile.h"
#include "pages/wal_content.h"
#include "record/manifest.h"
#include "snapshot/current_manifest.h"
#include "snapshot/wal_hold.h"
#include "txn/multi_commit.h"

#define BATCH 32 /* databases */

/* A database whose files are written, and not yet synced. */
struct written {
	struct wrep_db *db;
	struct wrep_synced synced;
	int sums_fd; /* or -1 */
};

struct point {
	struct wrep *w;
	uint64_t index;
	struct wrep_point_limit *limit;
	bool may_omit_sumfiles;
	struct wrep_manifest m;
	struct wrep_db **all; /* those of m.dbs, in the same order; references */
	size_t count;
	size_t *changed; /* positions in `all` of those with a new record */
	size_t changed_count, changed_capacity;
	struct written batch[BATCH];
	size_t batch_count;
};

/* ---- one database ------------------------------------------------------------------------------ */

static void note_versions(const struct point *p, struct wrep_db *db, struct wrep_manifest_db *d)
	REQUIRES(db->lock)
{
	d->version = db->local.version;
	d->index = db->local.index;
	d->wal_mode = db->local.wal_mode;
	d->backlog = wrep_backlog_needed(db);
	if (d->backlog) {
		d->version = db->extra->backlog->version;
		d->index = db->extra->backlog->index;
		d->wal_mode = db->extra->backlog->wal_mode;
	}
	d->checksum = db->state.sum.sum;
	d->page_size = db->state.sum.page_size;
	d->page_count = db->state.sum.page_count;
	d->plain = db->state.plain;
	d->tail = db->state.tail;
	d->without_sumfile = p->may_omit_sumfiles && d->page_count == 1;
	db->sync.noted = WREP_NOTED_CURRENT;
}

/* Holds the -wal if the database file lacks some of its frames; otherwise the -wal needs no sync. */
static void note_wal(struct wrep_db *db, struct wrep_manifest_db *d, struct wrep_synced *s)
	REQUIRES(db->lock)
{
	struct wrep_wal_position at = {0};
	struct wrep_file *shm;

	if (s->files[1]) {
		/* Behind the fence the daemon's SQLite writes it. */
		if (wrep_db_is_fenced(db) && !db->pending)
			wrep_capture_forget(db->capture);
		if (wrep_wal_content_position(db->capture, &at) < 0)
			at.frame_count = 0;
	}
	shm = at.frame_count ? wrep_db_file(db, WREP_SHM) : NULL;
	if (at.frame_count && !wrep_shm_copied(shm, at.frame_count, at.salt)) {
		d->wal_frames = at.frame_count;
		memcpy(d->wal_salt, at.salt, sizeof d->wal_salt);
		wrep_wal_hold(db);
	} else {
		wrep_file_unref(s->files[1]);
		s->files[1] = NULL;
	}
	wrep_file_unref(shm);
}

/* Fills in the record of a database that has changed, and `s` with the files to sync, for which the database is pinned.
 * 0; -ENOENT: its file is gone; -EAGAIN: it is being renamed; -errno. */
static int note(const struct point *p, struct wrep_db *db, struct wrep_manifest_db *d,
		struct wrep_synced *s) REQUIRES(db->lock)
{
	int rc;

	if (db->life != WREP_LIVE) { /* it keeps its name until the entry that removes it */
		d->gone = true;
		d->version = db->state.version;
		d->index = db->state.index;
		return 0;
	}
	if (!db->files[WREP_DB])
		return -EAGAIN;
	if (db->sync.noted == WREP_NOTED_SYNCED) {
		note_versions(p, db, d);
		return 0;
	}
	rc = wrep_db_pin(db, true);
	if (rc && !(rc == -ENOENT && db->local.damaged))
		return rc;
	note_versions(p, db, d);
	if (d->backlog)
		s->backlog = wrep_backlog_ref(db->extra->backlog);
	if (rc)
		return 0; /* its file is gone, and no other node has a copy */
	wrep_synced_take(db, s, true);
	note_wal(db, d, s);
	db->sync.unsynced = false;
	return 0;
}

/* The snapshot may not pass the first part of a transaction that is not applied. */
static void stop_before_parts(struct point *p, struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t first = db->life == WREP_LIVE ? wrep_parts_first_index(db) : 0;

	if (!first || first > p->index)
		return;
	p->index = first - 1;
	p->limit->db_id = db->local.unapplied ? 0 : db->id;
	p->limit->first_index = first;
}

/* Fills in the record at position `i`, which has its name. 1: the database has changed; 0: it has not; -errno. */
static int fill_in(struct point *p, size_t i, struct wrep_synced *s)
{
	struct wrep_manifest_db *d = &p->m.dbs[i];
	const struct wrep_manifest_db *old = wrep_current_manifest_find(p->w, d->id);
	const char *name = d->name;
	struct wrep_db *db = p->all[i];
	bool with_manifest;
	int rc = 0;

	wrep_long_wal_watch(db);
	with_manifest = wrep_wal_lock(db);
	stop_before_parts(p, db);
	if (old && db->sync.noted == WREP_NOTED_CURRENT) {
		*d = *old;
		d->name = name;
	} else if (wrep_array_reserve(&p->changed, &p->changed_capacity, p->changed_count + 1,
				      sizeof *p->changed)) {
		rc = -ENOMEM;
	} else {
		p->changed[p->changed_count++] = i;
		rc = note(p, db, d, s);
		rc = rc ? rc : 1;
	}
	wrep_wal_unlock(db, with_manifest);
	if (rc != -ENOENT)
		return rc;
	wrep_db_missing(db);
	return -EAGAIN;
}

/* ---- syncs ------------------------------------------------------------------------------------- */

/* Every file is synced even after a failure: its marks are gone, and only its descriptor can report an error. */
static int sync_batch(struct point *p)
{
	int rc = 0;

	for (size_t i = 0; i < p->batch_count; i++) {
		struct written *one = &p->batch[i];
		struct wrep_db *db = one->db;
		int file_rc = one->synced.files[0] ? wrep_db_sync(db, &one->synced) : 0;
		int sums_rc = 0;

		if (one->sums_fd >= 0)
			sums_rc = wrep_sumfile_sync(one->sums_fd, &db->state.sum, &db->lock);
		wrep_synced_drop(db, &one->synced);
		if (!rc)
			rc = file_rc ? file_rc : sums_rc;
	}
	p->batch_count = 0;
	return rc;
}

static bool uses_spare_descriptors(const struct point *p, const struct written *one)
{
	const struct wrep_file *f = one->synced.files[0];

	return wrep_descriptor_is_spare(p->w, one->sums_fd) ||
	       (f && wrep_descriptor_is_spare(p->w, f->fd));
}

static int add_database(struct point *p, size_t i)
{
	const struct wrep_manifest_db *d = &p->m.dbs[i];
	struct wrep_db *db = p->all[i];
	struct written one = {.db = db, .sums_fd = -1};
	int rc = fill_in(p, i, &one.synced);

	if (rc <= 0 || d->gone)
		return rc < 0 ? rc : 0;
	wrep_dir_touch(p->w, d->name); /* its name, and that of its -wal, must last */
	rc = 0;
	if (d->page_count && !d->without_sumfile)
		rc = one.sums_fd = wrep_sumfile_write(p->w->config.state_fd, db->id, &db->state.sum,
						      &db->lock);
	if (one.sums_fd >= 0)
		wrep_sync_start(one.sums_fd);
	if (one.synced.files[0])
		wrep_sync_start(one.synced.files[0]->fd);
	p->batch[p->batch_count++] = one;
	if (rc < 0)
		return rc;
	return p->batch_count == BATCH || uses_spare_descriptors(p, &one) ? sync_batch(p) : 0;
}

static int sync_all(struct point *p)
{
	int rc = 0, last_rc;

	for (size_t i = 0; i < p->count && !rc; i++)
		rc = add_database(p, i);
	last_rc = sync_batch(p);
	if (!rc)
		rc = last_rc;
	/* The names of files that are new. */
	if (!rc)
		rc = wrep_dirs_sync(p->w);
	if (!rc && fsync(p->w->config.state_fd) < 0)
		rc = -errno;
	return rc;
}

/* ---- the manifest ------------------------------------------------------------------------------ */

/* The lock of the manifest held. */
static void drop_released_frames(struct point *p)
{
	for (size_t i = 0; i < p->count; i++) {
		struct wrep_db *db = p->all[i];

		if (!p->m.dbs[i].wal_frames)
			continue;
		pthread_mutex_lock(&db->lock);
		if (db->sync.wal_hold != WREP_WAL_HELD)
			p->m.dbs[i].wal_frames = 0;
		pthread_mutex_unlock(&db->lock);
	}
}

static int publish(struct point *p)
{
	struct wrep *w = p->w;
	/* After all databases were noted: see state/multi_list.c. */
	int rc = wrep_multi_commits_note(w, &p->m);

	if (rc)
		return rc;
	wrep_current_manifest_lock(w);
	if (p->index < wrep_current_manifest_index(w))
		p->index = wrep_current_manifest_index(w);
	drop_released_frames(p);
	rc = wrep_current_manifest_publish(w, &p->m, p->index);
	wrep_current_manifest_unlock(w);
	if (!rc)
		wrep_multi_commits_forget(w, p->index);
	return rc;
}

static void touch(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	wrep_db_touch(db);
	pthread_mutex_unlock(&db->lock);
}

int wrep_point_take(struct wrep *w, uint64_t index, struct wrep_point_limit *limit)
{
	struct point p = {.w = w, .index = index, .limit = limit};
	struct rlog_status status;
	int rc = wrep_current_manifest_names(w, index, &p.m, &p.all);

	rlog_status(w->log, &status);
	p.may_omit_sumfiles = status.format_needed >= WREP_WITHOUT_SUMFILE_LEVEL;
	p.count = p.m.count;
	if (!rc)
		rc = sync_all(&p);
	if (!rc)
		rc = publish(&p);
	for (size_t i = 0; i < p.changed_count; i++) {
		if (rc)
			touch(p.all[p.changed[i]]);
		else
			wrep_wal_hold_end(p.all[p.changed[i]]);
	}
	for (size_t i = 0; i < p.count; i++)
		wrep_db_unref(p.all[i]);
	free(p.all);
	free(p.changed);
	wrep_manifest_clear(&p.m);
	return rc;
}
