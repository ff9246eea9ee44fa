/* The snapshotter: a thread that makes the files durable from time to time, so that the log can be short.
 *
 * A snapshot holds a manifest (manifest.h): "everything up to entry S is in
 * this node's files, on disk". After it raftlog lets go of the log in front of S, and a restart applies only
 * what came behind it (restore.c). In the good case, for every database that has changed since the last:
 *
 *   1. S is the last entry delivered. What was queued for the applier by then is waited for, but for what is
 *      put off (base/work.h): then S is in front of the first entry that is not carried out.
 *   2. Note version and index that the files show, and how many frames are committed in the -wal.
 *      Of what lags behind the log db/backlog.h says more.
 *   3. Sync the database file; sync the -wal, unless all its frames are in the database file already;
 *      store the page hashes that have changed, and sync them.
 *   4. Write the manifest, which names version and index, and salt and number of frames, and the
 *      transactions over several databases that came since S (state/multi_list.c).
 *
 * Why a restart finds everything. Let v be the version of step 2. The database file holds all pages as
 * of v but those that are in the first n frames of the -wal; both are on disk after step 3. They may
 * hold newer pages as well, of transactions that came while this went on: these are committed, and come
 * behind S in the log, on this node's disk too, because nothing is delivered here before that. So what
 * a restart does, copying the n frames into the database file and applying the log behind S again, whole
 * pages each, ends in what the last entry left. The same goes for the hashes.
 *
 * So no reader can hold a snapshot up: what a checkpoint cannot copy yet, the manifest leaves in
 * the -wal. The price: as long as it does (wal_hold.c), SQLite may not start that -wal over, cut it or
 * remove it. It does none of these before all of it is copied; then the request waits here until the
 * database file is synced and a manifest is written that needs no -wal (wal_hold.c). That is
 * once for each snapshot at most, and costs what SQLite's own sync of a checkpoint would.
 *
 * When one is due. The log behind the last snapshot is a quarter of --log-size: delivery wakes the snapshotter as
 * the log grows (wrep_snapshotter_delivered()), and what has come while one snapshot was taken makes the next due at
 * once. An open transaction puts a snapshot off, since S may not pass its parts, and so does what keeps the log out of a
 * database: as long as what the last snapshot stopped at is there, the next would come to the same.
 *
 * No commit waits for the syncs of step 3. They happen without the lock of the manifest, and requests that wait
 * for a -wal have a thread of their own, the releaser. A snapshot is not due before the log has grown by the size of the
 * manifest, so that writing all names costs no more than writing the log did.
 *
 * Locks: that of the manifest (current_manifest.h) is taken before any other of walrepl's, by the thread that writes one. `lock`
 * guards the requests to the two threads and is a leaf (but for db/files.c's and wal_hold.c's).
 */
#include "snapshot/snapshotter.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "array.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/long_wal.h"
#include "db/shm.h"
#include "db/spool.h"
#include "db/state_files.h"
#include "db/sync.h"
#include "db/table.h"
#include "pages/capture.h"
#include "pages/pagesum.h"
#include "record/manifest.h"
#include "rename_notes.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "snapshot/wal_hold.h"
#include "sqlite/conn.h"
#include "txn/abort.h"
#include "txn/commit.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/streaming.h"
#include "txn/waits.h"

/* ---- one snapshot ---- */

/* Steps 2 to 4 of a snapshot; the top of this file explains them.
 *
 * A database that has not changed keeps its record from the last manifest, and costs no system call. The others are synced
 * in batches: all files of a batch are written before the first is synced. syncfs() would be one call, but it also writes
 * what other programs have left in the cache, all at once, and the Raft log would wait behind that.
 *
 * The lock of the manifest is free during the syncs, so a -wal can be released meanwhile (wal_hold.c). The database file
 * then durably holds all frames that were noted, and the new manifest is written without them.
 */

#define LOST_NOTE_MS 1000 /* how long a check waits for the snapshot that replaces lost notes */
#define BATCH 32	  /* databases */

/* The open transaction that kept a snapshot from reaching its index. */
struct wrep_point_limit {
	uint64_t db_id; /* 0: none did */
	uint64_t first_index;
};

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
	d->mtime_ns = db->state.mtime_ns;
	d->is_copy = db->state.is_copy;
	d->copy_mark = db->state.copy_mark;
	d->is_unqueried = db->state.is_unqueried;
	d->without_sumfile = d->page_count == 1;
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
 * 0; -ENOENT: its file is gone; -EAGAIN: it is being renamed, or its substitute is not kept yet; -errno. */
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
	if (db->local.lost && db->files[WREP_DB]->fd >= 0 &&
	    wrep_substitute_lacks_name(db->files[WREP_DB]->fd))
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
		return 0; /* its file is gone, which a restart finds again */
	wrep_synced_take(db, s, true);
	note_wal(db, d, s);
	db->sync.unsynced = false;
	return 0;
}

/* Lowers the snapshot's index to just before the first part of the database's unapplied transaction, which it must not pass. */
static void stop_before_parts(struct point *p, struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t first = wrep_db_is_passed_over(db) ? 0 : wrep_parts_first_index(db);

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
	} else if (rlog_array_reserve(&p->changed, &p->changed_capacity, p->changed_count + 1,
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

/* Syncs every file of the batch, even after a failure: its marks are gone, and only its descriptor can report an error. */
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
	if (one.sums_fd >= 0) {
		wrep_sync_start(one.sums_fd);
		LOCK_SCOPE(db->lock);
		wrep_db_set_sumfile(db, WREP_SUMFILE_MADE);
	}
	if (one.synced.files[0])
		wrep_sync_start(one.synced.files[0]->fd);
	assert(p->batch_count < BATCH);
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

/* Clears the -wal frames in the draft of each database whose -wal is no longer held. The lock of the manifest held.
 * -EAGAIN: a file was renamed meanwhile and has become a database, whose -wal a restart would not find. */
static int drop_released_frames(struct point *p)
{
	for (size_t i = 0; i < p->count; i++) {
		struct wrep_db *db = p->all[i];

		if (!p->m.dbs[i].wal_frames)
			continue;
		if (strcmp(db->name, p->m.dbs[i].name) != 0)
			return -EAGAIN;
		pthread_mutex_lock(&db->lock);
		if (db->sync.wal_hold != WREP_WAL_HELD)
			p->m.dbs[i].wal_frames = 0;
		pthread_mutex_unlock(&db->lock);
	}
	return 0;
}

static bool is_held(struct wrep_snapshotter *k);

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
	rc = drop_released_frames(p);
	if (!rc)
		rc = wrep_current_manifest_publish(w, &p->m, p->index);
	wrep_current_manifest_unlock(w);
	/* A peer that is fetching needs the verdicts since an earlier snapshot. */
	if (!rc && !is_held(w->snapshotter))
		wrep_multi_commits_forget(w, p->index);
	return rc;
}

static void touch(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	wrep_db_touch(db);
	pthread_mutex_unlock(&db->lock);
}

/* Takes a snapshot at `index`, up to which all entries are applied: syncs the changed files, and publishes the manifest.
 * Returns 0, -EAGAIN (a database is being renamed or repaired), or -errno. Blocks on the disk. No lock held. [snapshotter,
 * inside wrep_current_manifest_begin_draft()] */
static int point_take(struct wrep *w, uint64_t index, struct wrep_point_limit *limit)
{
	struct point p = {.w = w, .index = index, .limit = limit};
	int rc = wrep_current_manifest_names(w, index, &p.m, &p.all);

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

/* ---- the snapshotter ---- */

#define LOOK_MS 200   /* between looks at the size of the log */
#define RETRY_MS 2000 /* after a snapshot that failed */
#define LOG_LOOKS 16u /* looks, at least, while log_bytes are delivered */
#define HOLD_MS 10000 /* after a peer has fetched: until its log follows that of the leader */

#define ARCHIVE_MS 3000 /* after its last read, an archiver counts as running */

/* A request that waits for the releaser. */
struct wal_waiter {
	struct wrep_db *db; /* a reference */
	struct wrep_request *request;
	STAILQ_ENTRY(wal_waiter) link;
};

struct wrep_snapshotter {
	struct wrep *w;
	pthread_t thread, releaser;
	bool running, releaser_running;

	/* the thread's own */
	uint64_t point_index; /* of the snapshot that the barrier is out for */
	unsigned point_generation;
	unsigned serving; /* requests for a snapshot that it serves */
	uint64_t not_before_ms;
	/* The open transaction that the last snapshot stopped at: its database and its first entry; 0: none. */
	uint64_t held_by, held_from;
	/* The unapplied entry at which the last snapshot stopped, or 0. `waits_again`: the snapshot before stopped there too,
	 * although the deferred entries were moved into backlogs in between (db/backlog.h). */
	uint64_t waits_from;
	bool waits_again;
	bool failing; /* the last snapshot failed, and a line says so */

	pthread_mutex_t lock;
	pthread_cond_t wake, told, wake_releaser;
	STAILQ_HEAD(, wal_waiter) wal_waiters; /* guarded by `lock` */
	bool stop GUARDED_BY(lock);
	/* Snapshots asked for, and how many of these requests were served. */
	unsigned wanted GUARDED_BY(lock), done GUARDED_BY(lock);
	int done_rc GUARDED_BY(lock);
	enum { BARRIER_NONE, BARRIER_OUT, BARRIER_PASSED } barrier GUARDED_BY(lock);
	int barrier_rc GUARDED_BY(lock);
	/* The first entry that was not carried out when the barrier passed, or 0. */
	uint64_t barrier_waits_from GUARDED_BY(lock);
	unsigned holds GUARDED_BY(lock);
	uint64_t hold_until_ms GUARDED_BY(lock);

	/* The first entry that the archiver has not read, and until when a repair waits for it. */
	_Atomic uint64_t archive_next, archive_until_ms;
};

static uint64_t in_ms(unsigned ms)
{
	return rlog_clock_ns() + ms * RLOG_NS_PER_MS;
}

/* ---- requests ------------------------------------------------------------------------------------ */

/* Gives the result `rc` to the requests for a snapshot, up to the `until`-th, and wakes them. */
static void serve(struct wrep_snapshotter *k, unsigned until, int rc) REQUIRES(k->lock)
{
	if ((int)(until - k->done) <= 0)
		return;
	k->done = until;
	k->done_rc = rc;
	pthread_cond_broadcast(&k->told);
}

/* Waits until the `ticket`-th request for a snapshot is served. */
static int wait_served(struct wrep_snapshotter *k, unsigned ticket, unsigned timeout_ms)
	REQUIRES(k->lock)
{
	const uint64_t until = in_ms(timeout_ms);
	int rc = 0;

	if ((int)(k->done - ticket) >= 0)
		return 0;
	while (!rc && (int)(k->done - ticket) < 0 && !k->stop)
		rc = rlog_cond_wait(&k->told, &k->lock, until);
	return rc ? rc : k->stop ? -EIO : k->done_rc;
}

static bool is_held(struct wrep_snapshotter *k)
{
	LOCK_SCOPE(k->lock);
	return k->holds;
}

int wrep_snapshotter_hold(struct wrep *w, unsigned timeout_ms)
{
	struct wrep_snapshotter *k = w->snapshotter;
	int rc;

	pthread_mutex_lock(&k->lock);
	if ((!k->holds && wrep_now_ms() >= k->hold_until_ms) ||
	    wrep_current_manifest_has_backlog(w)) {
		k->wanted++;
		pthread_cond_signal(&k->wake);
	}
	k->holds++;
	rc = wait_served(k, k->wanted, timeout_ms);
	pthread_mutex_unlock(&k->lock);
	/* A peer gets the pages of the database files, and not what they lag behind. */
	return !rc && wrep_current_manifest_has_backlog(w) ? -EAGAIN : rc;
}

void wrep_snapshotter_void(struct wrep *w)
{
	struct wrep_snapshotter *k = w->snapshotter;

	wrep_current_manifest_void(w);
	pthread_mutex_lock(&k->lock);
	serve(k, k->wanted, -EAGAIN);
	pthread_mutex_unlock(&k->lock);
}

void wrep_snapshotter_unhold(struct wrep *w, bool needs_log)
{
	struct wrep_snapshotter *k = w->snapshotter;

	pthread_mutex_lock(&k->lock);
	assert(k->holds > 0);
	k->holds--;
	if (needs_log)
		k->hold_until_ms = wrep_now_ms() + HOLD_MS;
	pthread_mutex_unlock(&k->lock);
}

int wrep_snapshotter_take(struct wrep *w, unsigned timeout_ms)
{
	struct wrep_snapshotter *k = w->snapshotter;
	int rc;

	pthread_mutex_lock(&k->lock);
	k->wanted++;
	pthread_cond_signal(&k->wake);
	rc = wait_served(k, k->wanted, timeout_ms);
	pthread_mutex_unlock(&k->lock);
	return rc;
}

const char *wrep_rename_notes_keep(struct wrep *w)
{
	const char *lost = wrep_current_manifest_lost_note(w);

	if (lost)
		(void)wrep_snapshotter_take(w, LOST_NOTE_MS); /* or the next check asks again */
	return lost;
}

/* ---- the thread ------------------------------------------------------------------------------------ */

/* Wakes the snapshotter with the barrier's result. `oldest`: the first entry that is not carried out yet, or 0. */
static void barrier_passed(struct wrep_snapshotter *k, int result, uint64_t oldest)
{
	pthread_mutex_lock(&k->lock);
	k->barrier_waits_from = oldest && oldest <= k->point_index ? oldest : 0;
	k->barrier = BARRIER_PASSED;
	k->barrier_rc = result;
	pthread_cond_signal(&k->wake);
	pthread_mutex_unlock(&k->lock);
}

/* Is the log behind the last snapshot long enough for the next? Where space is short it takes no more than it must; if it has had
 * more until now, the next snapshot gives that back. */
static bool point_due(struct wrep *w)
{
	const uint64_t log_bytes = wrep_log_bytes(w);
	struct rlog_status status;

	rlog_status(w->log, &status);
	if (status.log_bytes_since && wrep_room_wants_snapshot(w))
		return true;
	if (!wrep_log_is_cut_short(w))
		return status.log_bytes_since >= log_bytes / 4 &&
		       status.log_bytes_since >= wrep_current_manifest_bytes(w);
	return (status.disk_full && status.log_bytes_since) ||
	       status.log_bytes_since >= log_bytes / 16 ||
	       (status.log_bytes_since &&
		status.log_bytes > log_bytes / 4 + status.log_bytes_since);
}

/* The last delivered index, or 0. Raft's own entries count too: a full log may have no other since the last snapshot. */
static uint64_t last_delivered(struct wrep *w)
{
	const uint64_t own = atomic_load(&w->delivery.last);
	struct rlog_status status;

	rlog_status(w->log, &status);
	if (!own && !status.wants_snapshot)
		return 0;
	return status.delivered_index > own ? status.delivered_index : own;
}

/* Is what limited the last snapshot still there, so that a new one would end at the same entry? */
static bool still_held(struct wrep_snapshotter *k)
{
	struct wrep_db *db = k->held_by ? wrep_db_by_id(k->w, k->held_by) : NULL;
	bool held;

	if (!k->held_by)
		return k->waits_again && wrep_queue_oldest_entry(k->w->queue) == k->waits_from;
	if (!db)
		return false;
	pthread_mutex_lock(&db->lock);
	/* (One that is complete by now may wait for a reader for long: the next snapshots see to it that it is recorded.) */
	held = db->life == WREP_LIVE && !db->local.unapplied &&
	       wrep_parts_first_index(db) == k->held_from;
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
	return held;
}

/* Does the Raft log need a snapshot in place of a lost file? That comes before any peer's hold. */
static bool repair_waits(struct wrep *w)
{
	struct rlog_status status;

	rlog_status(w->log, &status);
	return status.wants_snapshot;
}

static bool transfer_waits(const struct wrep *w)
{
	return atomic_load(&w->transfer.keeping) == WREP_KEEPING_SYNCING;
}

static bool can_point(struct wrep *w)
{
	return (wrep_is_ready(w) || transfer_waits(w)) && wrep_goes_on(w);
}

static void report(struct wrep_snapshotter *k, int rc)
{
	if (rc && !k->failing)
		wrep_logf(k->w, 'W',
			  "cannot make the databases durable, so the log grows; trying again "
			  "error=\"%s\"%s",
			  strerror(-rc), rc == -ENOSPC ? "; free some disk space" : "");
	else if (!rc && k->failing)
		wrep_logf(k->w, 'I', "the databases are durable again");
	k->failing = rc;
}

struct barrier_work {
	struct wrep_work work; /* first */
	struct wrep_snapshotter *snapshotter;
	uint64_t
		waits_from; /* the entry that the last snapshot stopped at, since it was not carried out */
};

/* Runs on the applier before a snapshot: finds the first entry that is not applied, checkpoints the -wals behind closed
 * fences so that the manifest need not rely on them, and wakes the snapshotter. */
static void run_barrier(struct wrep *w, struct wrep_work *work)
{
	struct barrier_work *barrier = (struct barrier_work *)work;
	/* Now, since from when on the node stops, what is passed over leaves the queue, too. */
	uint64_t oldest = wrep_queue_oldest_entry(w->queue);
	struct wrep_db *db;

	/* What keeps the log out of a database does so for longer than a moment: the log is not to wait for it. */
	if (oldest && oldest == barrier->waits_from) {
		wrep_queue_record(w->queue, w);
		oldest = wrep_queue_oldest_entry(w->queue);
	}
	WREP_EACH_USED_DB(db, w) {
		bool wal;

		pthread_mutex_lock(&db->lock);
		wal = wrep_db_is_fenced(db) && db->local.wal_mode && db->life == WREP_LIVE &&
		      !wrep_db_lags(db);
		pthread_mutex_unlock(&db->lock);
		if (wal && db->conn && wrep_conn_fence_closed(db->conn))
			wrep_db_checkpoint(db, false, NULL, NULL);
	}
	barrier_passed(barrier->snapshotter, 0, oldest);
}

static void cancel_barrier(struct wrep *w, struct wrep_work *work)
{
	(void)w;
	barrier_passed(((struct barrier_work *)work)->snapshotter, -EAGAIN, 0);
}

static const struct wrep_work_ops barrier_ops = {
	.name = "point",
	.run = run_barrier,
	.cancel = cancel_barrier,
	.follows_log = true,
};

/* Begins a snapshot, if one is wanted or due, by sending a barrier through the applier's queue. When that comes out, all
 * that was delivered by now is in the files, or put off. Releases k->lock meanwhile. */
static void begin_point(struct wrep_snapshotter *k) REQUIRES(k->lock);

static void begin_point(struct wrep_snapshotter *k)
{
	struct wrep *w = k->w;
	const unsigned asked = k->wanted; /* a later request needs a later phase and index */
	bool wanted = asked != k->done;
	bool held = k->holds || wrep_now_ms() < k->hold_until_ms;
	struct barrier_work *barrier;
	bool can, go;

	pthread_mutex_unlock(&k->lock);
	/* Before the look at the phase. */
	k->point_generation = wrep_current_manifest_await_turn(w);
	can = can_point(w);
	go = can && (wanted || (wrep_now_ms() >= k->not_before_ms &&
				(transfer_waits(w) || repair_waits(w) ||
				 (!held && point_due(w) && !still_held(k)))));
	k->point_index = last_delivered(w);
	pthread_mutex_lock(&k->lock);
	if (!can || !k->point_index) /* not now, or nothing to make durable yet */
		serve(k, asked, can ? 0 : -EAGAIN);
	if (!go || !k->point_index || k->stop)
		return;
	k->barrier = BARRIER_OUT;
	k->serving = asked;
	pthread_mutex_unlock(&k->lock);
	barrier = wrep_work_make(sizeof *barrier, &barrier_ops);
	barrier->snapshotter = k;
	barrier->waits_from = k->waits_from;
	wrep_work_is_sweep(&barrier->work);
	wrep_queue_push(w->queue, &barrier->work);
	pthread_mutex_lock(&k->lock);
}

/* Takes a snapshot at k->point_index, or just before `waits_from`, the first entry that is not applied (0: none). 0 or -errno. */
static int take_point(struct wrep_snapshotter *k, uint64_t waits_from)
{
	struct wrep_point_limit limit = {0};
	int rc;

	assert(waits_from <= k->point_index);
	if (!wrep_current_manifest_begin_draft(k->w, k->point_generation))
		return -EAGAIN;
	k->waits_again = waits_from && waits_from == k->waits_from;
	k->waits_from = waits_from;
	rc = point_take(k->w, waits_from ? waits_from - 1 : k->point_index, &limit);
	/* Within the draft, for whose end the next transfer waits. An earlier point is of another generation. */
	if (!rc && transfer_waits(k->w))
		rc = k->w->up->transfer_synced(k->w);
	wrep_current_manifest_end_draft(k->w);
	k->held_by = limit.db_id;
	k->held_from = limit.first_index;
	return rc;
}

void wrep_snapshotter_archived(struct wrep *w, uint64_t next)
{
	w->snapshotter->archive_next = next;
	w->snapshotter->archive_until_ms = wrep_now_ms() + ARCHIVE_MS;
}

/* The repair of the Raft log drops entries that are only moments old, so a running archiver may read them first. */
static void await_archiver(struct wrep_snapshotter *k)
{
	const uint64_t until_ms = k->archive_until_ms;

	while (k->archive_next <= k->point_index && wrep_now_ms() < until_ms && repair_waits(k->w))
		usleep(10000);
}

/* Takes the snapshot once the barrier has passed, and answers those who wait. Releases k->lock meanwhile. */
static void end_point(struct wrep_snapshotter *k) REQUIRES(k->lock);

static void end_point(struct wrep_snapshotter *k)
{
	uint64_t waits_from = k->barrier_waits_from;
	int rc = k->barrier_rc;

	k->barrier = BARRIER_NONE;
	pthread_mutex_unlock(&k->lock);
	await_archiver(k);
	if (!rc)
		rc = take_point(k, waits_from);
	if (!rc || (rc != -EAGAIN && can_point(k->w))) /* else what happens now explains it */
		report(k, rc);
	k->not_before_ms = rc ? wrep_now_ms() + RETRY_MS : 0;
	pthread_mutex_lock(&k->lock);
	serve(k, k->serving, rc);
}

/* The snapshotter's other periodic work: repairs, disk space, and pruning. */
static void keep_house(struct wrep *w)
{
	w->up->repair_noted(w);
	wrep_space_look(w);
	wrep_room_look(w);
	if (wrep_unsynced_many(w))
		wrep_unsynced_trim(w);
	wrep_used_prune(w);
	wrep_lingering_prune(w);
	wrep_discards_again(w);
	wrep_plain_tick(w);
	wrep_txns_abort_unmounted(w);
}

static void *snapshotter_main(void *arg)
{
	struct wrep_snapshotter *k = arg;
	bool has_more;

	prctl(PR_SET_NAME, "snapshotter");
	pthread_mutex_lock(&k->lock);
	while (!k->stop) {
		pthread_mutex_unlock(&k->lock);
		wrep_streaming_tick(k->w, false);
		pthread_mutex_lock(&k->lock);
		if (k->barrier == BARRIER_PASSED)
			end_point(k);
		if (k->barrier == BARRIER_NONE)
			begin_point(k);
		if (k->stop || k->barrier == BARRIER_PASSED)
			continue;
		pthread_mutex_unlock(&k->lock);
		keep_house(k->w);
		has_more = wrep_unsynced_many(k->w);
		pthread_mutex_lock(&k->lock);
		if (!k->stop && k->barrier != BARRIER_PASSED && !has_more)
			rlog_cond_wait(&k->wake, &k->lock, in_ms(LOOK_MS));
	}
	pthread_cond_broadcast(&k->told);
	pthread_mutex_unlock(&k->lock);
	return NULL;
}

static void release_wal(struct wrep *w, struct wal_waiter *waiter, bool stops)
{
	const int rc = stops ? -EIO : wrep_space_asked(w, wrep_wal_release(waiter->db));

	/* -EBUSY: the -wal holds what the database file does not, as file/wal.c says. */
	wrep_wait_wake(w, waiter->request, rc == -EBUSY ? -EIO : rc);
	wrep_db_unref(waiter->db);
	free(waiter);
}

static void *releaser_main(void *arg)
{
	struct wrep_snapshotter *k = arg;
	struct wal_waiter *waiter;

	prctl(PR_SET_NAME, "wal-releaser");
	pthread_mutex_lock(&k->lock);
	while ((waiter = STAILQ_FIRST(&k->wal_waiters)) || !k->stop) {
		const bool stops = k->stop;

		if (!waiter) {
			pthread_cond_wait(&k->wake_releaser, &k->lock);
			continue;
		}
		STAILQ_REMOVE_HEAD(&k->wal_waiters, link);
		pthread_mutex_unlock(&k->lock);
		release_wal(k->w, waiter, stops);
		pthread_mutex_lock(&k->lock);
	}
	pthread_mutex_unlock(&k->lock);
	return NULL;
}

int wrep_snapshotter_free_wal(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_snapshotter *k = db->w->snapshotter;
	struct wal_waiter *waiter = malloc(sizeof *waiter);
	bool stops;

	if (!waiter)
		return -ENOMEM;
	pthread_mutex_lock(&k->lock);
	stops = k->stop;
	if (stops) {
		free(waiter);
	} else {
		*waiter = (struct wal_waiter){.db = wrep_db_ref(db),
					      .request = wrep_wait_for_step(op)};
		STAILQ_INSERT_TAIL(&k->wal_waiters, waiter, link);
		pthread_cond_signal(&k->wake_releaser);
	}
	pthread_mutex_unlock(&k->lock);
	return stops ? -EIO : WREP_AGAIN;
}

void wrep_snapshotter_wake(struct wrep *w)
{
	struct wrep_snapshotter *k = w->snapshotter;

	pthread_mutex_lock(&k->lock);
	pthread_cond_signal(&k->wake);
	pthread_mutex_unlock(&k->lock);
}

void wrep_snapshotter_delivered(struct wrep *w, size_t bytes)
{
	uint64_t step = wrep_log_bytes(w) / LOG_LOOKS + 1;
	uint64_t before = atomic_fetch_add(&w->delivery.bytes, bytes);

	if ((before + bytes) / step != before / step)
		wrep_snapshotter_wake(w);
}

int wrep_snapshotter_new(struct wrep *w)
{
	struct wrep_snapshotter *k;

	if (wrep_current_manifest_new(w))
		return -ENOMEM;
	k = calloc(1, sizeof *k);
	if (!k)
		return -ENOMEM;
	k->w = w;
	pthread_mutex_init(&k->lock, NULL);
	pthread_cond_init(&k->wake, NULL);
	pthread_cond_init(&k->told, NULL);
	pthread_cond_init(&k->wake_releaser, NULL);
	STAILQ_INIT(&k->wal_waiters);
	w->snapshotter = k;
	return 0;
}

int wrep_snapshotter_start(struct wrep *w)
{
	struct wrep_snapshotter *k = w->snapshotter;
	int rc = pthread_create(&k->thread, NULL, snapshotter_main, k);

	k->running = !rc;
	if (!rc)
		rc = pthread_create(&k->releaser, NULL, releaser_main, k);
	k->releaser_running = !rc;
	return -rc;
}

void wrep_snapshotter_stop(struct wrep *w)
{
	struct wrep_snapshotter *k = w->snapshotter;

	if (!k || !k->running)
		return;
	pthread_mutex_lock(&k->lock);
	k->stop = true;
	pthread_cond_broadcast(&k->wake);
	pthread_cond_broadcast(&k->told);
	pthread_cond_broadcast(&k->wake_releaser);
	pthread_mutex_unlock(&k->lock);
	pthread_join(k->thread, NULL);
	if (k->releaser_running)
		pthread_join(k->releaser, NULL);
	k->running = k->releaser_running = false;
	/* The applier still lives, but raftlog is about to go. */
	wrep_current_manifest_close(w);
}

void wrep_snapshotter_free(struct wrep *w)
{
	struct wrep_snapshotter *k = w->snapshotter;

	wrep_current_manifest_free(w);
	if (!k)
		return;
	assert(!k->running);
	pthread_mutex_destroy(&k->lock);
	pthread_cond_destroy(&k->wake);
	pthread_cond_destroy(&k->told);
	pthread_cond_destroy(&k->wake_releaser);
	free(k);
	w->snapshotter = NULL;
}
