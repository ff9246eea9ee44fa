/* Applies committed transactions to the files.
 *
 * Another node's transaction takes one of two ways. If no application has the database open, the pages go
 * straight into its file, and the kernel's cache of it is dropped. Otherwise the daemon's own SQLite
 * connection (conn.h) writes them, as one more writer: appended to the -wal, or under the EXCLUSIVE lock in
 * rollback mode. A transaction over several databases first keeps readers out of all of them (apply_multi.c).
 *
 * A transaction of an application on this node is installed instead (install.c): its held writes go into the
 * files.
 *
 * A busy database (a reader in rollback mode, a writer that has not noticed that it lost) is tried again, and
 * later jobs in its lane wait. wrep_apply_takes() says why nothing gets into the files on top of a gap.
 */
#include "apply/apply.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/fence.h"
#include "apply/inside.h"
#include "apply/salvage.h"
#include "apply/witness.h"
#include "base/attr.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/files.h"
#include "db/held.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/sides.h"
#include "db/spool.h"
#include "db/table.h"
#include "db/users.h"
#include "fresh/dormant.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "pages/capture.h"
#include "record/entry.h"
#include "requests.h"
#include "scope.h"
#include "snapshot/wal_hold.h"
#include "sqlite/conn.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "sqlite/wal_index.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/sender.h"

/* ---- deferring a job ---------------------------------------------------------------------------- */

/* A job that cannot run now is deferred. A lack of space or descriptors lasts until somebody makes
 * room. A *busy* database has a reader in rollback mode, or a writer that has not noticed that it
 * lost. That ends soon, so it is tried often, and only this database waits.
 *
 * After --reader-limit its handles are revoked: their reads and writes fail, and the database goes
 * on in a new incarnation, as after a rename. SHORT_LIMIT_MS applies instead in four cases. The
 * node is a leader that does not delegate, so nobody can write the database anywhere meanwhile. Or
 * the database is to leave WAL mode and is merely open, which may last for ever. Or the node has
 * just led, and still owes the answer to an `rm` or the like: the kernel keeps the directory locked
 * until then, and the reader may need that directory before it can end. Or the node has strict
 * reads, and refuses all of them meanwhile.
 */

#define RETRY_MS 2	     /* between attempts at a busy lock, at first */
#define RETRY_MAX_MS 50	     /* and later */
#define LATE_MS 250	     /* see wrep_busy_for_ms() */
#define LOOK_MS 20	     /* before the lock's holder is first looked up */
#define LOOK_MAX_MS 1000     /* at most between later lookups */
#define BUSY_LOG_MS 5000     /* an attempt that lasts this long is worth a log line */
#define SHORT_LIMIT_MS 2000  /* see is_overdue() */
#define LET_IN_AFTER_MS 1000 /* new readers are kept out for so long at first */
#define KEEP_OUT_MS 200	     /* and then for so much of each such period */

/* Is the database leaving WAL mode while it is open, but has no reader? SQLite refuses that PRAGMA
 * until all other connections have closed it, but only on the writer's node. */
static bool is_only_open(struct wrep_db *db)
{
	static const struct wrep_bytes readers = {WREP_SHM_READERS,
						  WREP_SHM_READERS + WREP_SHM_READERS_COUNT - 1};
	const struct wrep_host *host = &db->w->config.host;
	char process[WREP_PROCESS_SIZE];
	struct wrep_file *shm;
	bool reads;

	if (!db->conn || !wrep_conn_leaves_wal(db->conn))
		return false;
	pthread_mutex_lock(&db->lock);
	shm = db->files[WREP_SHM] ? wrep_file_ref(db->files[WREP_SHM]) : NULL;
	pthread_mutex_unlock(&db->lock);
	reads = shm &&
		host->blocker(db->w->config.host_ctx, shm, &readers, WREP_ANY_BLOCKER, process);
	wrep_file_unref(shm);
	return !reads;
}

/* Have applications kept the database busy for too long? The limit is short if nobody could write
 * it anywhere meanwhile, if they do not read, or if a request or the whole node waits behind `work`. */
static bool is_overdue(const struct wrep_work *work, struct wrep_db *db, uint64_t waited_ms)
{
	struct wrep *w = db->w;
	bool blocks_writers, moving;

	pthread_mutex_lock(&w->lock);
	blocks_writers = w->leadership.view.role == RLOG_LEADER;
	pthread_mutex_unlock(&w->lock);
	/* With delegations, other nodes write on, and this node's writers wait for its readers as on a local disk. But
	 * a leader that is still in a snapshot transfer can give no other node its pages. */
	blocks_writers &= !wrep_delegating(w) || atomic_load(&w->transfer.keeping);
	pthread_mutex_lock(&db->lock);
	moving = db->names.renames_pending >
		 0; /* the rename revokes its handles anyway, and all names wait */
	pthread_mutex_unlock(&db->lock);
	if (moving || waited_ms >= w->config.reader_limit_ms)
		return true;
	return waited_ms >= SHORT_LIMIT_MS &&
	       (blocks_writers || is_only_open(db) || wrep_queue_holds_up_request(w->queue, work) ||
		wrep_stale_is_kept_by(work, db));
}

void wrep_find_holder(struct wrep_db *db, char process[WREP_PROCESS_SIZE])
{
	static const struct wrep_bytes writers = {WREP_SHM_WRITE, WREP_SHM_READERS - 1},
				       all = {0, UINT64_MAX};
	const struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	pid_t holder = 0, known;
	struct wrep_file *f;

	process[0] = '\0';
	pthread_mutex_lock(&db->lock);
	f = db->files[db->local.wal_mode ? WREP_SHM : WREP_DB];
	if (f)
		wrep_file_ref(f);
	known = db->extra->holder;
	pthread_mutex_unlock(&db->lock);
	/* A brief reader may be found first. So the lookup is repeated, and keeps its last answer while that process has a
	 * lock. That is soon the one that stays, because new readers are kept out at first. In WAL mode every process that
	 * has the database open has a lock on the -shm, and counts only if nobody writes. */
	if (f && f->kind == WREP_SHM)
		holder = host->blocker(ctx, f, &writers, known, process);
	if (f && !holder)
		holder = host->blocker(ctx, f, &all, known, process);
	wrep_file_unref(f);
	pthread_mutex_lock(&db->lock);
	wrep_db_extra(db)->holder = holder;
	pthread_mutex_unlock(&db->lock);
}

static void log_busy(struct wrep_db *db)
{
	char process[WREP_PROCESS_SIZE];

	wrep_find_holder(db, process);
	if (db->conn && wrep_conn_waits_for_size(db->conn))
		wrep_logf(db->w, 'W',
			  "replication waits for the kernel, which has not accepted a file's new "
			  "size database=%s; mount again if that lasts",
			  db->name);
	else
		wrep_logf(db->w, 'W',
			  "replication waits for an application that holds a lock "
			  "database=%s process=\"%s\"; end its open transaction",
			  db->name, process);
}

/* Revokes the handles of a database that stays busy, unless a commit is undecided: Raft ends that wait. */
static void take_away(struct wrep_db *db, uint64_t waited_ms)
{
	char process[WREP_PROCESS_SIZE];
	struct wrep *w = db->w;
	bool undecided;

	pthread_mutex_lock(&db->lock);
	undecided = db->pending;
	pthread_mutex_unlock(&db->lock);
	if (undecided)
		return;
	wrep_find_holder(db, process);
	if (wrep_db_revoke_shown(db))
		wrep_logf(
			w, 'W',
			"an application kept replication waiting, so its file handles are revoked: "
			"it gets I/O errors, and must reopen the database database=%s "
			"process=\"%s\" seconds=%.1f",
			db->name, process, (double)waited_ms / 1000);
}

uint64_t wrep_busy_for_ms(struct wrep_retrying *t, uint64_t now_ms)
{
	/* A gap between attempts counts for LATE_MS at most. In a longer one the machine or its disk stood still, and the
	 * applications with it; or they released the database, and happen to use it again. */
	if (!t->since)
		t->since = now_ms;
	else if (now_ms - t->tried_ms > LATE_MS)
		t->since += now_ms - t->tried_ms - LATE_MS;
	t->tried_ms = now_ms;
	return now_ms - t->since;
}

/* Tells the lock tables which process holds the applier up: it may itself wait for a lock across nodes, and so for the
 * applier. A brief wait does not count, because another of its threads may be about to end the transaction. */
static void report_holder(struct wrep_db *db, uint64_t waited_ms)
{
	pid_t holder;

	if (waited_ms < SHORT_LIMIT_MS)
		return;
	pthread_mutex_lock(&db->lock);
	holder = db->extra->holder;
	pthread_mutex_unlock(&db->lock);
	db->w->up->held_up(db, holder > 0 ? holder : 0);
}

void wrep_apply_put_off(struct wrep_work *work, struct wrep_db *db, int rc, bool needs_locks,
			struct wrep_retrying *t)
{
	char process[WREP_PROCESS_SIZE];
	uint64_t waited, pause;
	bool waits_for_size;

	assert(wrep_apply_waits(rc));
	if (rc == -EAGAIN) {
		wrep_work_put_off(work, RETRY_MS);
		return;
	}
	if (rc != -EBUSY) {
		pthread_mutex_lock(&db->lock);
		db->names.is_completed = false; /* its removal makes room, and must not wait */
		pthread_mutex_unlock(&db->lock);
		wrep_put_off_for_space(db->w, work, db->name, rc, &t->logged_full);
		if (wrep_has_no_space(db->w))
			wrep_readers_unbar_all(db->w);
		return;
	}
	waits_for_size = db->conn && wrep_conn_waits_for_size(db->conn);
	work->waits_for_sqlite = needs_locks && !waits_for_size;
	wrep_reader_note_lock(db);
	waited = wrep_busy_for_ms(t, wrep_now_ms());
	if (waited >= 2 * t->looked_ms + LOOK_MS || waited >= t->looked_ms + LOOK_MAX_MS) {
		wrep_find_holder(db, process);
		report_holder(db, waited);
		t->looked_ms = waited;
	}
	if (!t->logged && waited > BUSY_LOG_MS) {
		t->logged = true;
		log_busy(db);
	}
	if (is_overdue(work, db, waited) && !waits_for_size) {
		take_away(db, waited);
		t->since = t->looked_ms = 0;
	}
	pause = waited / 16;
	wrep_work_put_off(work, pause < RETRY_MS       ? RETRY_MS
				: pause > RETRY_MAX_MS ? RETRY_MAX_MS
						       : (unsigned)pause);
}

bool wrep_apply_waits(int rc)
{
	return rc == -EBUSY || rc == -EAGAIN || wrep_is_shortage(rc);
}

/* While the applier waits for old readers, SQLite lets no new ones in. If one stays for long, new
 * readers are kept out for only a part of the time, and never for want of space. A node with fresh
 * reads bars the database instead (fresh/reader.h), except for want of space. */
/* Lets readers in until the next attempt, after one that failed with `rc` before it wrote anything. */
static void let_readers_in(struct wrep_db *db, int rc, const struct wrep_retrying *t)
{
	uint64_t waited = t->since ? wrep_now_ms() - t->since : 0;
	bool half_applied;

	if (rc == -EBUSY)
		wrep_reader_bar(db, waited);
	else
		wrep_reader_unbar(db, true);
	if (!db->conn ||
	    (rc == -EBUSY && (waited < LET_IN_AFTER_MS || waited % LET_IN_AFTER_MS < KEEP_OUT_MS)))
		return;
	pthread_mutex_lock(&db->lock);
	half_applied = db->local.half_applied;
	pthread_mutex_unlock(&db->lock);
	if (!half_applied)
		wrep_conn_let_in(db->conn);
}

#define CHECKPOINT_FRAMES 1000 /* of a -wal that only the daemon writes; SQLite's own default */
#define UNNOTICED_LOG_MS 60000 /* between two lines about a database */

/* ---- files that a snapshot transfer keeps ---- */

/* The difference into which the database's transactions go during a snapshot transfer, instead of its files; or NULL. */
static struct wrep_difference *collector(const struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_difference *d = db->extra->difference;

	return d && !wrep_difference_is_sealed(d) ? d : NULL;
}

static struct wrep_difference *collector_of(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return collector(db);
}

/* The version that the next transaction is built on. */
static uint64_t applied_version(const struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_difference *d = collector(db);

	return d ? wrep_difference_target(d)->version : db->local.version;
}

static int collect(struct wrep_db *db, struct wrep_difference *d, const struct wrep_gathered *g)
{
	struct wrep_difference_target *target = wrep_difference_target(d);
	const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT},
					  wrep_attr_time(g->mtime_ns, false)};
	const bool plain = g->mode == WREP_COMMIT_PLAIN;
	const int rc = wrep_difference_add(d, &g->txn);

	if (rc)
		return rc;
	target->plain = plain && g->txn.page_count;
	target->file_bytes = g->file_bytes;
	if (!plain)
		return 0;
	/* At once, to stay in order with SETATTR entries. */
	if (utimensat(db->w->config.data_fd, db->name, times, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	wrep_db_invalidate(db, WREP_DB, 0, 0);
	return 0;
}

int wrep_gather_difference(struct wrep_db *db, struct wrep_gathered *g)
{
	struct wrep_difference *d = collector_of(db);
	struct wrep_difference_txn sealed;
	const int rc = wrep_difference_seal(d, &sealed);

	if (rc)
		return rc;
	*g = (struct wrep_gathered){
		.txn = sealed.txn,
		.mode = sealed.mode,
		.changes_nothing = sealed.changes_nothing,
		.file_bytes = wrep_difference_target(d)->file_bytes,
		.mtime_ns = sealed.mtime_ns,
	};
	LOCK_SCOPE(db->lock);
	if (wrep_difference_target(d)->version != db->local.version)
		wrep_copiers_outdate(db);
	if (db->opens && sealed.mode == WREP_COMMIT_REPLACE)
		wrep_logf(db->w, 'W',
			  "the file handles of a database are revoked, because it was replaced or "
			  "left WAL mode while this node was away database=%s",
			  db->name);
	return 0;
}

/* Advances the version of the files, or of the difference that stands in for them, to the transaction of entry `index`. */
static void advance(struct wrep_db *db, const struct wrep_gathered *g, uint64_t index)
	REQUIRES(db->lock)
{
	struct wrep_difference *d = db->extra->difference;
	struct wrep_difference_target *target = d ? wrep_difference_target(d) : NULL;

	if (!d) {
		wrep_db_shows(db, db->local.version + 1, index,
			      g->sets_wal_mode ? g->wal_mode : db->local.wal_mode);
	} else if (wrep_difference_is_sealed(d)) {
		if (db->local.foreign_version > db->state.version) /* its entry comes again */
			db->local.foreign_version = db->state.version;
		wrep_db_shows(db, target->version, target->index, target->wal_mode);
		wrep_difference_end(db);
	} else {
		target->version++;
		target->index = index;
		target->wal_mode = g->sets_wal_mode ? g->wal_mode : target->wal_mode;
	}
}

/* ---- order ------------------------------------------------------------------------------------------ */

/* Is the transaction still to be applied? Asserts that the files are then at `base_version`.
 *
 * No transaction is applied on top of a gap. It takes effect in the replicated state only on the version before it
 * (state/state.c), and is queued then. So unless one was skipped, the files are at that version when it reaches the head of
 * the queue. That also holds after a restart or a fetch: the pages may be newer, but both versions begin at the manifest's.
 *
 * The reason for a skip lasts until the database is gone, so all later transactions are skipped too. The database is removed
 * or retired. Or its file is gone, no other node votes, and an earlier one was skipped for that (wrep_cannot_apply()),
 * even if somebody has put the file back since.
 *
 * Until its first skip, a removed database takes what changes nothing, so that it does not count as incomplete. */
bool wrep_apply_takes(struct wrep_db *db, uint64_t base_version, bool changes_nothing)
{
	LOCK_SCOPE(db->lock);
	const bool is_next = applied_version(db) == base_version;

	if (db->local.left_behind)
		return false;
	if (wrep_db_is_passed_over(db))
		return db->life == WREP_REMOVED && changes_nothing && is_next;
	assert(is_next);
	return true;
}

/* ---- another node's ------------------------------------------------------------------------------- */

void wrep_gathered_free(struct wrep_gathered *g)
{
	free(g->pgnos);
	free(g->images);
	wrep_backlog_record_clear(&g->record);
}

int wrep_gathered_record(struct wrep_db *db, uint64_t base_version, uint64_t index,
			 struct wrep_gathered *g, struct wrep_spool **spool)
{
	const struct wrep_backlog_entry e = {
		.version = base_version + 1,
		.index = index,
		.sets_wal_mode = g->sets_wal_mode,
		.wal_mode = g->wal_mode,
		.txn = g->changes_nothing ? NULL : &g->txn,
	};
	struct wrep_backlog_record record;
	int rc = wrep_difference_of(db) ? -EINVAL : wrep_backlog_add(db, &e, &record);

	if (rc)
		return rc;
	free(g->pgnos);
	free(g->images);
	g->pgnos = NULL;
	g->images = NULL;
	g->spool = NULL;
	g->record = record;
	g->txn.pgnos = NULL;
	g->txn.images = NULL;
	g->txn.fetch = wrep_backlog_fetch;
	g->txn.ctx = &g->record;
	pthread_mutex_lock(&db->lock);
	wrep_spool_applied(db, *spool); /* the log need not keep its parts */
	pthread_mutex_unlock(&db->lock);
	wrep_spool_unref(*spool);
	*spool = NULL;
	return 0;
}

int wrep_gather(const struct wrep_entry *e, struct wrep_spool *spool, struct wrep_gathered *g)
{
	/* The entries were checked when they were delivered (state/version.c). */
	memset(g, 0, sizeof *g);
	g->mode = e->commit_mode;
	g->txn.page_size = e->page_size;
	g->txn.page_count = e->page_count;
	g->txn.image_count = e->total_pages;
	g->file_bytes = wrep_entry_file_bytes(e);
	g->mtime_ns = e->mtime_ns;
	g->sets_wal_mode = e->plain || !e->page_count;
	if (spool) {
		g->spool = spool;
		g->txn.fetch = wrep_spool_fetch;
		g->txn.ctx = spool;
		if (!g->sets_wal_mode) {
			g->sets_wal_mode = spool->parts->sets_wal_mode;
			g->wal_mode = spool->parts->wal_mode;
		}
		return 0;
	}
	g->pgnos = malloc(((size_t)e->total_pages + 1) * sizeof *g->pgnos);
	g->images = malloc(((size_t)e->total_pages + 1) * sizeof *g->images);
	if (!g->pgnos || !g->images) {
		wrep_gathered_free(g);
		memset(g, 0, sizeof *g);
		return -ENOMEM;
	}
	for (uint32_t i = 0; i < e->image_count; i++) {
		g->pgnos[i] = wrep_entry_pgno(e, i);
		g->images[i] = e->images + (size_t)i * e->page_size;
		if (g->pgnos[i] == 1 && !e->plain) {
			g->sets_wal_mode = true;
			g->wal_mode = wrep_page1_is_wal(g->images[i]);
		}
	}
	g->txn.pgnos = g->pgnos;
	g->txn.images = g->images;
	return 0;
}

/* How many of `count` pages follow each other from the first on, both in the file and in memory. */
static uint32_t run_length(const uint32_t *pgnos, const void **images, uint32_t count,
			   size_t page_size)
{
	uint32_t run = 1;

	while (run < count && pgnos[run] == pgnos[0] + run &&
	       images[run] == (const uint8_t *)images[0] + run * page_size)
		run++;
	return run;
}

static int write_images(int fd, const struct wrep_conn_txn *txn)
{
	const void *images[WREP_CONN_FETCH_MAX];
	uint32_t pgnos[WREP_CONN_FETCH_MAX], count;
	int rc = 0;

	for (uint32_t first = 0; first < txn->image_count && !rc; first += count) {
		count = txn->image_count - first;
		if (count > WREP_CONN_FETCH_MAX)
			count = WREP_CONN_FETCH_MAX;
		rc = wrep_conn_txn_fetch(txn, first, count, pgnos, images);
		for (uint32_t i = 0, run; i < count && !rc; i += run) {
			run = run_length(pgnos + i, images + i, count - i, txn->page_size);
			rc = rlog_write_all(fd, images[i], (size_t)run * txn->page_size,
					    (uint64_t)(pgnos[i] - 1) * txn->page_size);
		}
	}
	return rc;
}

static int write_pages(int fd, const struct wrep_gathered *g)
{
	if (!g->spool)
		return write_images(fd, &g->txn);
	return g->mode == WREP_COMMIT_PLAIN ? wrep_spool_move(g->spool, fd)
					    : wrep_spool_copy(g->spool, fd);
}

/* Does the file end within its last page? Neither SQLite nor the backlog can write that. */
static bool has_tail(const struct wrep_gathered *g)
{
	return g->file_bytes != (uint64_t)g->txn.page_count * g->txn.page_size;
}

static bool is_moving(const struct wrep_gathered *g)
{
	return g->spool && g->spool->is_moving;
}

/* May the kernel keep the pages that the transaction does not write? Only of a closed and sound database, and if the numbers of
 * the written pages are in memory. */
static bool spares_cache(const struct wrep_db *db, const struct wrep_gathered *g) REQUIRES(db->lock)
{
	return (g->mode == WREP_COMMIT_WAL || g->mode == WREP_COMMIT_ROLLBACK) && g->file_bytes &&
	       (g->spool || !g->txn.fetch) && !db->opens && !db->local.damaged &&
	       !db->local.half_applied;
}

static uint64_t page_offset(const struct wrep_gathered *g, uint32_t image)
{
	const uint32_t pgno = g->spool ? g->spool->parts->changes[image].pgno : g->txn.pgnos[image];

	return (uint64_t)(pgno - 1) * g->txn.page_size;
}

/* Drops the written pages from the kernel's cache, and all behind the smaller of the file's previous and new size. */
static void invalidate_changes(struct wrep_db *db, const struct wrep_gathered *g,
			       uint64_t previous_bytes)
{
	const uint32_t count = g->spool ? g->spool->parts->image_count : g->txn.image_count;
	const uint64_t kept = MIN(previous_bytes, g->file_bytes);

	for (uint32_t i = 0; i < count;) {
		const uint64_t start = page_offset(g, i);
		uint64_t end = start;

		for (; i < count && page_offset(g, i) == end; i++)
			end += g->txn.page_size;
		wrep_db_invalidate(db, WREP_DB, start, end - start);
	}
	wrep_db_invalidate(db, WREP_DB, kept, WREP_BEYOND_ALL_PAGES - kept);
}

/* Writes the pages straight into the file, without SQLite's locks. That is safe because no application has the database
 * open, and opens come through this thread. After a failure half-way, no open succeeds until the transaction is complete.
 * Programs can read a regular file meanwhile, but not after a failure. */
int wrep_apply_to_file(struct wrep_db *db, const struct wrep_gathered *g)
{
	struct wrep_difference *d = collector_of(db);
	bool plain = g->mode == WREP_COMMIT_PLAIN, spares;
	struct wrep_file *f;
	struct stat before;
	int rc = 0;

	assert(wrep_is_applier(db->w));
	if (d)
		return collect(db, d, g);
	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, true);
	f = rc ? NULL : wrep_db_file(db, WREP_DB);
	if (!rc && !f)
		wrep_db_unpin(db);
	spares = f && spares_cache(db, g) && !fstat(f->fd, &before) && before.st_size;
	db->sync.unsynced |= f != NULL;
	db->local.half_applied |= f != NULL && !plain;
	if (f && plain && !is_moving(g))
		wrep_growth_hide(db, wrep_growth_size(db));
	db->local.is_padded = f && plain;
	wrep_held_note_frames(db, 0);
	pthread_mutex_unlock(&db->lock);
	if (!f)
		return rc ? rc : -ENOENT;
	rc = write_pages(f->fd, g);
	if (!rc && ftruncate(f->fd, (off_t)g->file_bytes) < 0)
		rc = -errno;
	if (!rc && plain)
		rc = wrep_attr_set_mtime(f->fd, g->mtime_ns);
	pthread_mutex_lock(&db->lock);
	if (!rc && plain)
		db->local.set_attributes |= WREP_ATTR_TIMES;
	if (rc && rc != -EINPROGRESS)
		db->local.half_applied = true;
	db->local.is_padded &= rc == -EINPROGRESS;
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	if (rc == -EINPROGRESS)
		return rc;
	if (spares && !rc)
		invalidate_changes(db, g, (uint64_t)before.st_size);
	else /* also after a failure: a reader may have cached a mixture of old and new pages */
		wrep_db_invalidate(db, WREP_DB, 0, 0);
	if (rc && is_moving(g)) /* its front is missing, so the growth stays hidden */
		return rc;
	if (plain) {
		wrep_growth_show(db);
		wrep_db_invalidate(db, WREP_DB, 0, 0);
	}
	return rc;
}

/* Appends the transaction to the -wal, which is not restarted while the manifest relies on it. 0 or -errno. */
static int append(struct wrep_db *db, const struct wrep_gathered *g)
{
	struct wrep_conn_txn txn = g->txn;
	int rc = wrep_fence_wal_is_used_up(db) ? wrep_wal_release(db) : 0;

	if (rc)
		return rc;
	txn.keep_wal = !wrep_wal_begin_reset(db);
	rc = wrep_db_append(db, &txn);
	wrep_wal_end_reset(db);
	return rc;
}

static int apply_direct(struct wrep_db *db, const struct wrep_gathered *g)
{
	int rc = wrep_conn_apply_direct(db->conn, &g->txn);

	if (!rc || rc == -EBUSY)
		return rc;
	/* The connection still has its EXCLUSIVE lock. This keeps readers out even if that ends. */
	pthread_mutex_lock(&db->lock);
	db->local.half_applied = true;
	pthread_mutex_unlock(&db->lock);
	return rc;
}

/* Counts the frames that the daemon has appended to the -wal; `is_total`: these are all that are left to copy. Returns
 * the new count. */
static uint32_t count_frames(struct wrep_db *db, uint32_t frames, bool is_total)
{
	pthread_mutex_lock(&db->lock);
	if (!is_total)
		frames += db->extra->frames_to_copy;
	wrep_db_extra(db)->frames_to_copy = frames;
	pthread_mutex_unlock(&db->lock);
	return frames;
}

static int write_through_sqlite(struct wrep_db *db, const struct wrep_gathered *g)
{
	uint32_t frames, copied;
	int rc;

	/* A transaction that was written in rollback mode leaves WAL mode, or has never been in it:
	 * the fence is closed in the mode of the transaction. */
	if (g->mode != WREP_COMMIT_WAL) {
		rc = wrep_fence_wal_goes(db);
		if (!rc) {
			rc = wrep_conn_fence_close(db->conn, false);
			wrep_wal_end_reset(db);
		}
		return rc ? rc : apply_direct(db, g);
	}
	rc = wrep_conn_fence_close(db->conn, true);
	if (!rc)
		rc = append(db, g);
	if (rc)
		return rc;
	if (count_frames(db, g->txn.image_count, false) < CHECKPOINT_FRAMES)
		return 0;
	wrep_reader_published(db); /* the writer need not wait for the checkpoint */
	/* Readers may hold some frames back, or the disk is full; the next transaction tries again. */
	rc = wrep_db_checkpoint(db, false, &frames, &copied);
	if (rc == 0)
		count_frames(db, frames - copied, true);
	return rc == -EBUSY || rc == -ENOSPC ? 0 : rc;
}

struct watched_fetch {
	struct wrep_db *db;
	const struct wrep_conn_txn *txn;
};

static int fetch_and_report(void *ctx, uint32_t first, uint32_t count, uint32_t *pgnos,
			    const void **images)
{
	const struct watched_fetch *f = ctx;

	wrep_reader_progress(f->db);
	return wrep_conn_txn_fetch(f->txn, first, count, pgnos, images);
}

int wrep_apply_through_sqlite(struct wrep_db *db, const struct wrep_gathered *g)
{
	struct watched_fetch fetch = {.db = db, .txn = &g->txn};
	struct wrep_gathered large;
	int rc;

	assert(g->mode != WREP_COMMIT_PLAIN);
	assert(wrep_is_applier(db->w));
	if (!g->txn.fetch)
		return write_through_sqlite(db, g);
	/* It may take longer than its writer waits for a silent node. */
	large = *g;
	large.txn.fetch = fetch_and_report;
	large.txn.ctx = &fetch;
	wrep_witness_applies(db->w, (uint64_t)g->txn.image_count * g->txn.page_size);
	rc = write_through_sqlite(db, &large);
	wrep_witness_applies(db->w, 0);
	return rc;
}

/* May an open handle have read the file's present content as a database? SQLite reads none that lacks pages. */
static bool may_be_read_by_sqlite(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_file *f = db->files[WREP_DB];
	uint8_t head[WREP_DB_HEADER_BYTES];
	uint32_t page_size, page_count;
	struct stat st;

	if (!db->opens || wrep_users_only_write_bytes(db) || !f ||
	    rlog_read_exact(f->fd, head, sizeof head, 0) ||
	    !wrep_db_header_parse(head, &page_size, &page_count))
		return false;
	return db->local.wal_mode || fstat(f->fd, &st) < 0 ||
	       (uint64_t)st.st_size + page_size > (uint64_t)page_count * page_size;
}

/* Do the open handles stay valid through another node's copy? Not if they have uncommitted writes. */
static bool outlasts_copy(struct wrep_db *db) REQUIRES(db->lock)
{
	return !db->txn.kind && wrep_users_only_write_bytes(db);
}

/* Prepares a file for a regular file's commit, which waits for no reader. Discards uncommitted writes, which are
 * outdated, and revokes handles that may have taken the file for a database. WREP_APPLY_TO_FILE, -EBUSY or -errno. */
static int make_plain_ready(struct wrep_db *db)
{
	bool sqlite, has_wal;
	int rc;

	wrep_txn_abort_plain(db);
	pthread_mutex_lock(&db->lock);
	sqlite = db->overlay || may_be_read_by_sqlite(db);
	has_wal = db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	if (sqlite && !wrep_db_revoke_shown(db))
		return -EBUSY;
	/* The commit brings only the pages that differ, and the others may still be in the -wal. */
	rc = has_wal ? wrep_fence_last_checkpoint(db) : 0;
	if (rc)
		return rc;
	wrep_db_detach(db); /* not before: a repeated checkpoint continues in that connection */
	pthread_mutex_lock(&db->lock);
	wrep_sides_remove(db);
	wrep_txn_unlock(db);
	return WREP_APPLY_TO_FILE;
}

enum counter { IRRELEVANT, RISES, STAYS, MISLEADS };

/* What the transaction does to the counter in page 1, by which SQLite's cache goes under a rollback journal. A writer with
 * locking_mode=EXCLUSIVE raises it only in its first commit. SQLite brings an older one back where it undoes what was committed
 * here already (ATTACH without journals), which the next transaction may have again. After a failed first commit, SQLite keeps
 * that commit's counter beside its cache of the empty file, and every first commit has the same counter. */
static enum counter counter_of(struct wrep_db *db, const struct wrep_gathered *g) REQUIRES(db->lock)
{
	uint8_t head[WREP_DB_HEADER_BYTES];
	const void *image;
	uint32_t pgno;
	int32_t step;

	if (g->mode != WREP_COMMIT_ROLLBACK || db->local.wal_mode || !g->txn.image_count ||
	    !db->files[WREP_DB])
		return IRRELEVANT;
	if (rlog_read_exact(db->files[WREP_DB]->fd, head, sizeof head, 0))
		return db->users.wrote_header ? MISLEADS : IRRELEVANT;
	if (wrep_conn_txn_fetch(&g->txn, 0, 1, &pgno, &image))
		return MISLEADS;
	step = pgno == 1 ? (int32_t)(wrep_db_counter(image) - wrep_db_counter(head)) : 0;
	return step > 0 ? RISES : step == 0 ? STAYS : MISLEADS;
}

/* Has no application locked the database since its counter last rose? Then each cache has an older counter. Only cluster locks
 * tell, and the answer lasts only while readers are kept out. */
static bool is_unread(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	return db->w->config.cluster_locks &&
	       db->extra->locked_version <= db->extra->raised_version;
}

/* Keeps readers out for a transaction that relies on is_unread(). -EBUSY: one has come, which the next attempt finds. */
static int keep_unread(struct wrep_db *db)
{
	const int rc = wrep_conn_drain(db->conn);

	return rc || is_unread(db) ? rc : -EBUSY;
}

static bool are_all_among(const struct wrep_conn_txn *txn, const uint8_t *pages)
{
	for (uint32_t i = 0; i < txn->image_count; i++) {
		const void *image;
		uint32_t pgno;

		if (wrep_conn_txn_fetch(txn, i, 1, &pgno, &image) || pgno > txn->page_count ||
		    !(pages[pgno / 8] & 1U << pgno % 8))
			return false;
	}
	return true;
}

/* Does the transaction write only free pages? No reader needs to notice those. SQLite journals no free page that it reuses, so
 * the rollback of a spill leaves such pages changed, and the counter as it was. In doubt the answer is no. */
static bool writes_only_free_pages(struct wrep_db *db, const struct wrep_conn_txn *txn)
{
	struct wrep_file *f;
	uint8_t *leaves;
	bool only;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, true);
	f = rc ? NULL : wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return false;
	leaves = f ? wrep_db_free_leaves(f->fd, txn->page_size, txn->page_count) : NULL;
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	only = leaves && are_all_among(txn, leaves);
	free(leaves);
	return only;
}

static void log_unnoticed(struct wrep_db *db)
{
	const uint64_t now = wrep_now_ms();
	bool is_due;

	pthread_mutex_lock(&db->lock);
	is_due = rlog_allowance_take(&wrep_db_extra(db)->unnoticed_lines, now, 1, UNNOTICED_LOG_MS);
	pthread_mutex_unlock(&db->lock);
	if (!is_due)
		return;
	wrep_logf(
		db->w, 'W',
		"the file handles of a database are revoked, because applications would not notice "
		"the change: its writer keeps its lock (locking_mode=EXCLUSIVE), or has undone a "
		"commit; WAL mode avoids this database=%s",
		db->name);
}

/* Must open handles be revoked first? Yes for a copy, and in WAL mode if a rename has left no room for the -wal's name. */
static bool needs_revocation(const struct wrep_db *db, const struct wrep_gathered *g)
{
	return g->mode == WREP_COMMIT_REPLACE ||
	       (g->mode == WREP_COMMIT_WAL && !wrep_names_has_room(db->name, WREP_WAL));
}

int wrep_apply_make_ready(struct wrep_db *db, struct wrep_gathered *g)
{
	bool open, undecided, noticed, unread, is_damaged;
	enum counter counter;
	int rc;

	g->needs_locks = false;
	if (collector_of(db)) /* no application sees that */
		return WREP_APPLY_TO_FILE;
	pthread_mutex_lock(&db->lock);
	open = db->opens > 0 && !(g->mode == WREP_COMMIT_REPLACE && outlasts_copy(db));
	undecided = db->pending;
	is_damaged = db->local.damaged;
	db->apply.found_unused = !open && !undecided && !is_damaged && g->mode != WREP_COMMIT_PLAIN;
	/* After a failed attempt, the file may have this transaction's own counter. */
	counter =
		!open || db->local.half_applied || g->was_written ? IRRELEVANT : counter_of(db, g);
	if (counter == RISES)
		wrep_db_extra(db)->raised_version = db->local.version + 1;
	pthread_mutex_unlock(&db->lock);
	if (undecided) /* that commit will be refused: its base is outdated */
		return -EBUSY;
	if (is_damaged) {
		wrep_txn_abort_plain(db);
		rc = wrep_salvage_isolate(db);
		return rc ? rc : WREP_APPLY_TO_FILE;
	}
	if (g->mode == WREP_COMMIT_PLAIN)
		return make_plain_ready(db);
	unread = counter == STAYS && is_unread(db);
	noticed = counter == IRRELEVANT || counter == RISES || unread;
	if (!noticed && !g->only_free_pages)
		g->only_free_pages = writes_only_free_pages(db, &g->txn);
	noticed |= g->only_free_pages;
	if (open && (needs_revocation(db, g) || !noticed)) {
		if (!wrep_db_revoke_shown(db))
			return -EBUSY;
		if (!noticed)
			log_unnoticed(db);
		open = false;
	}
	g->needs_locks = true;
	rc = open ? -EBUSY : wrep_fence_last_checkpoint(db);
	/* Without a fence, opens of a database that lags come through this thread (file/database.c): nobody gets in. */
	pthread_mutex_lock(&db->lock);
	db->apply.found_unused = false;
	pthread_mutex_unlock(&db->lock);
	if (rc == 0)
		return WREP_APPLY_TO_FILE;
	if (rc == -EBUSY && !has_tail(g))
		rc = wrep_fence_close(db);
	if (!rc && unread && open)
		rc = keep_unread(db);
	return rc ? rc : WREP_APPLY_THROUGH_SQLITE;
}

/* Stores the images of a part in the spool. `at`: where the Raft log may keep them, or NULL. 0; -ECANCELED: it is no
 * longer to be applied; -EAGAIN: try again soon, it may be given up by then; or a lack of space or descriptors. This
 * node's own transaction is given up if it finds no room before its COMMIT is sent, and then needs none. */
static int store_part(struct wrep *w, struct wrep_db *db, struct wrep_spool *spool,
		      const struct wrep_entry *e, const struct rlog_location *at)
{
	int rc;

	if (wrep_db_passes_over(db) || atomic_load(&spool->dead))
		return -ECANCELED;
	rc = at ? wrep_spool_store_part(spool, w->config.data_fd, e, w->log, at)
		: wrep_spool_store(spool, w->config.data_fd, e);
	if (wrep_is_shortage(rc))
		return wrep_part_not_kept(db, spool, -ENOSPC) ? -EAGAIN : rc;
	if (rc < 0)
		wrep_fatalf(w,
			    "cannot keep a part of a large transaction database=%s error=%s; "
			    "repair the disk and mount again",
			    db->name, strerror(-rc));
	return rc < 0 ? -ECANCELED : 0;
}

int wrep_apply_keep(struct wrep *w, struct wrep_db *db, struct wrep_spool *spool,
		    const struct wrep_entry *e)
{
	/* What is given up is not committed. */
	assert(!spool || !atomic_load(&spool->dead));
	return spool ? store_part(w, db, spool, e, NULL) : 0;
}

/* ---- the end ------------------------------------------------------------------------------------------ */

void wrep_applied(struct wrep_db *db, uint64_t base_version, const struct wrep_gathered *g,
		  struct wrep_spool *spool, uint64_t index)
{
	bool lags, drops, wakes;

	assert(wrep_is_applier(db->w));
	wrep_previous_spoil(db);
	pthread_mutex_lock(&db->lock);
	assert(applied_version(db) == base_version);
	advance(db, g, index);
	db->local.half_applied = false;
	wrep_db_written(db);
	wrep_spool_applied(db, spool);
	if (db->capture && !db->pending) /* what changes nothing does not wait for that */
		wrep_capture_forget(db->capture);
	lags = wrep_db_lags(db);
	drops = db->local.has_unchecked_reads && wrep_held_is_known(db);
	db->local.has_unchecked_reads &= !drops;
	wrep_reader_review(db);
	wakes = wrep_dormant_applied(db);
	pthread_mutex_unlock(&db->lock);
	if (wakes)
		wrep_waits_look(db->w);
	if (drops) /* no commit may build on those pages */
		wrep_db_invalidate(db, WREP_DB, 0, 0);
	wrep_reader_unbar(db, false);
	/* The fence is needless now: the lane lagged when this node came to lead, or this was its own late commit. */
	if (wrep_db_needs_no_fence(db) && !lags && !wrep_conn_is_veiled(db->conn))
		wrep_db_detach(db);
}

/* Gives up a transaction after the lasting error `rc`. This and all later transactions are skipped: the node stops, or gets
 * its files from the leader; or the database is removed; or it stays behind for good, because nobody has its file. */
void wrep_cannot_apply(struct wrep_db *db, int rc)
{
	char failure[WREP_CONN_FAILURE_MAX] = "";

	assert(rc < 0 && !wrep_apply_waits(rc));
	wrep_reader_unbar(db, true);
	if (wrep_db_passes_over(db))
		return; /* its removal is queued, or all databases end */
	if (rc == -ENOENT) {
		pthread_mutex_lock(&db->lock);
		db->local.left_behind = true;
		pthread_mutex_unlock(&db->lock);
		if (!wrep_db_is_removed(db))
			wrep_db_missing(db);
	} else if (!wrep_closing(db->w)) {
		uint64_t version;

		pthread_mutex_lock(&db->lock);
		version = db->local.version + 1;
		pthread_mutex_unlock(&db->lock);
		if (db->conn)
			wrep_conn_failure(db->conn, rc, failure);
		wrep_fatalf(db->w,
			    "cannot apply a committed transaction database=%s version=%llu "
			    "error=%s%s; repair the disk and mount again",
			    db->name, (unsigned long long)version, strerror(-rc), failure);
	}
}

/* ---- jobs for parts ------------------------------------------------------------------------------------ */

/* A job that stores the images of one part of a transaction. */
struct part_work {
	struct wrep_work work; /* first */
	struct wrep_spool *spool;
	bool may_stay_in_log;
	struct rlog_location at;
	struct wrep_retrying waiting;
};

static void run_part(struct wrep *w, struct wrep_work *work)
{
	struct part_work *p = (struct part_work *)work;
	struct wrep_entry e;
	int rc = wrep_entry_decode(p->work.buf, &e);

	assert(!rc);
	rc = store_part(w, p->work.db, p->spool, &e, p->may_stay_in_log ? &p->at : NULL);
	if (!rc)
		wrep_reader_progress(p->work.db);
	else if (wrep_apply_waits(rc))
		wrep_apply_put_off(work, p->work.db, rc, false, &p->waiting);
}

static void release_part(struct wrep_work *work)
{
	wrep_spool_unref(((struct part_work *)work)->spool);
}

static const struct wrep_work_ops part_ops = {
	.name = "part",
	.run = run_part,
	.release = release_part,
	.follows_log = true,
};

/* May the part's images stay in the Raft log? The first parts go to the spool's file, so that a modest transaction is
 * applied from the page cache. So do those of a regular file, which moves into place in slices. */
static bool may_stay_in_log(const struct wrep *w, const struct wrep_entry *e)
{
	return !e->plain && (e->part + 1ULL) * WREP_ENTRY_BYTES > wrep_log_bytes(w) / 32;
}

void wrep_apply_queue_part(struct wrep_db *db, struct wrep_spool *spool, uint64_t index,
			   struct rlog_buf *buf, const struct wrep_entry *e)
{
	struct part_work *p = wrep_db_work_make(sizeof *p, &part_ops, db);

	p->spool = wrep_spool_ref(spool);
	p->may_stay_in_log = may_stay_in_log(db->w, e) && !rlog_locate(db->w->log, index, &p->at);
	p->work.buf = rlog_buf_ref(buf);
	/* In the spool's lane, so that a busy database does not keep the parts in memory. */
	wrep_work_is_about(&p->work, spool->first_index);
	wrep_queue_push(db->w->queue, &p->work);
}

/* A job that closes the file of a spool that is no longer needed, which takes a while. */
struct drop_work {
	struct wrep_work work; /* first */
	struct wrep_spool *spool;
};

static void run_drop(struct wrep *w, struct wrep_work *work)
{
	(void)w;
	(void)work; /* its release does it */
}

static void release_drop(struct wrep_work *work)
{
	wrep_spool_unref(((struct drop_work *)work)->spool);
}

static const struct wrep_work_ops drop_ops = {.name = "drop",
					      .run = run_drop,
					      .release = release_drop};

void wrep_apply_queue_drop(struct wrep *w, struct wrep_spool *spool)
{
	struct drop_work *d;

	if (!spool)
		return;
	atomic_store(&spool->dead, true);
	d = wrep_work_make(sizeof *d, &drop_ops);
	d->spool = spool;
	wrep_queue_push(w->queue,
			&d->work); /* a job that uses these parts holds them too: no lane */
}

/* ---- disk space --------------------------------------------------------------------------------- */

#define PLENTY (256u << 20) /* free bytes beyond the transaction that make a closer look needless */

/* Checks for room to overwrite pages of a copy-on-write file. No call reserves that, so another program can take it first. */
static int ask_to_overwrite(int fd, const struct wrep_conn_txn *txn)
{
	const int rc = wrep_ask_room(fd, (uint64_t)txn->image_count * txn->page_size);

	return rc && wrep_is_copy_on_write(fd) ? rc : 0;
}

/* Checks for room to fill padding, which is a hole. Reserves nothing: wrep_release_room() could not give it back. */
static int ask_in_padding(int fd, const struct wrep_gathered *g)
{
	const int rc = wrep_ask_room(fd, (uint64_t)g->txn.image_count * g->txn.page_size);
	struct stat st;
	off_t last;

	if (!rc || fstat(fd, &st) < 0)
		return rc;
	last = ((off_t)g->file_bytes < st.st_size ? (off_t)g->file_bytes : st.st_size) - 1;
	return last >= 0 && lseek(fd, last, SEEK_HOLE) == last ? rc : 0;
}

/* Checks that the -wal can grow; SQLite overwrites copied frames. Reserves nothing: frames written in vain do no harm. */
static int ask_in_wal(struct wrep_db *db, const struct wrep_file *wal,
		      const struct wrep_conn_txn *txn)
{
	const uint32_t frames = wrep_fence_wal_frames(db) + txn->image_count;

	return wrep_ask_to_grow(wal->fd, wrep_wal_frame_offset(txn->page_size, frames), 0);
}

static int take(struct wrep_db *db, const struct wrep_gathered *g, int way)
{
	const bool in_wal = way == WREP_APPLY_THROUGH_SQLITE && g->mode == WREP_COMMIT_WAL;
	struct wrep_file *f;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, in_wal ? WREP_WAL : WREP_DB);
	pthread_mutex_unlock(&db->lock);
	if (f)
		rc = ask_to_overwrite(f->fd, &g->txn);
	if (f && !rc && !in_wal)
		rc = ask_in_padding(f->fd, g);
	if (f && !rc)
		rc = in_wal ? ask_in_wal(db, f, &g->txn) : wrep_make_room(f->fd, g->file_bytes);
	wrep_file_unref(f);
	return rc;
}

int wrep_apply_take_room(struct wrep_db *db, const struct wrep_gathered *g, int way)
{
	const uint64_t bytes = (uint64_t)g->txn.image_count * g->txn.page_size;
	int rc;

	assert(way == WREP_APPLY_THROUGH_SQLITE || way == WREP_APPLY_TO_FILE);
	if (!wrep_ask_room(db->w->config.data_fd, bytes + PLENTY))
		return 0;
	/* A slice frees what it takes, and stopping here would leave a part of the commit readable. */
	if (is_moving(g))
		return 0;
	/* It may be all holes. */
	if (g->mode == WREP_COMMIT_PLAIN || collector_of(db))
		return wrep_ask_room(db->w->config.data_fd, bytes);
	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, true);
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return rc;
	rc = take(db, g, way);
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	return rc;
}

/* ---- merging transactions ----------------------------------------------------------------------- */

/* Consecutive transactions of one database become one, which has the last image of each page. */

struct image {
	uint32_t pgno;
	unsigned part;
	const void *bytes;
};

/* Can `next` be merged with the transaction before it? Both have their images in memory. One that
 * shrinks the file cannot: a page that it cuts off must read as zeros if the file grows again. */
static bool merge_allows(const struct wrep_gathered *before, const struct wrep_gathered *next)
{
	return (next->mode == WREP_COMMIT_WAL || next->mode == WREP_COMMIT_ROLLBACK) &&
	       next->mode == before->mode && next->txn.page_size == before->txn.page_size &&
	       next->txn.page_count >= before->txn.page_count;
}

/* Orders page images for qsort(): by page number, and the newest image of a page first. */
static int compare(const void *one, const void *other)
{
	const struct image *a = one, *b = other;

	if (a->pgno != b->pgno)
		return a->pgno < b->pgno ? -1 : 1;
	return (a->part < b->part) - (a->part > b->part);
}

/* Merges `count` transactions, oldest first. `out` points to their images, and is freed by wrep_gathered_free().
 * 0 or -ENOMEM. */
static int merge(const struct wrep_gathered *const *parts, unsigned count,
		 struct wrep_gathered *out)
{
	size_t total = 0, room = 1;
	struct image *all;
	uint32_t kept = 0;

	for (unsigned p = 0; p < count; p++) {
		assert(!parts[p]->txn.fetch); /* its images are in memory */
		assert(!p || merge_allows(parts[p - 1], parts[p]));
		room += parts[p]->txn.image_count;
	}
	all = malloc(room * sizeof *all);
	*out = *parts[count - 1];
	out->pgnos = malloc(room * sizeof *out->pgnos);
	out->images = malloc(room * sizeof *out->images);
	if (!all || !out->pgnos || !out->images) {
		free(all);
		free(out->pgnos);
		free(out->images);
		return -ENOMEM;
	}
	for (unsigned p = 0; p < count; p++)
		for (uint32_t i = 0; i < parts[p]->txn.image_count; i++)
			all[total++] = (struct image){parts[p]->pgnos[i], p, parts[p]->images[i]};
	qsort(all, total, sizeof *all, compare);
	for (size_t i = 0; i < total; i++) {
		if (i && all[i].pgno == all[i - 1].pgno)
			continue;
		out->pgnos[kept] = all[i].pgno;
		out->images[kept++] = all[i].bytes;
	}
	free(all);
	out->txn.image_count = kept;
	out->txn.pgnos = out->pgnos;
	out->txn.images = out->images;
	return 0;
}

/* ---- the job for one database ------------------------------------------------------------------- */

/* While no application has the database open, its transactions are in no hurry: a burst of them collects in the queue
 * (base/work.h). The first of them then writes a *batch*: itself and the small transactions right behind it, with each
 * page once. The others find their work done. A crash in between is harmless, because the Raft log has them all.
 */

#define BATCH_MAX 128U	       /* transactions */
#define BATCH_BYTES (4U << 20) /* of their entries */

struct batch;

/* A transaction of another node. */
struct transaction_work {
	struct wrep_work work;	  /* first; without `buf` once the entry is in the backlog */
	struct wrep_spool *spool; /* or NULL */
	uint64_t base_version;
	bool changes_nothing; /* only the version rises */
	/* From the first attempt on: */
	bool is_gathered;
	struct wrep_gathered gathered;
	struct wrep_retrying waiting;
	struct batch *batch; /* that it is the first of; owned, or NULL */
	bool is_batched;     /* a batch points into `buf` */
	bool is_applied;     /* by a batch */
	bool may_starve;     /* the disk was nearly full after its last slice */
};

/* A batch is kept until it is written whole: after a partial write, no single transaction would leave a consistent file. */
struct batch {
	struct wrep_gathered merged;
	unsigned count;
	struct transaction_work *members[BATCH_MAX];
};

/* Fills `t->gathered` from the entry, unless that is done. 0, or as wrep_apply_keep(). */
static int gather_once(struct wrep *w, struct transaction_work *t)
{
	struct wrep_entry e;
	int rc;

	if (t->is_gathered)
		return 0;
	rc = wrep_entry_decode(t->work.buf, &e);
	assert(!rc); /* as when it was delivered */
	rc = wrep_apply_keep(w, t->work.db, t->spool, &e);
	if (!rc)
		rc = wrep_gather(&e, t->spool, &t->gathered);
	t->gathered.changes_nothing = t->changes_nothing;
	t->is_gathered = !rc;
	return rc;
}

/* ---- batches --------------------------------------------------------------------------------------- */

static void batch_free(struct batch *b)
{
	if (b)
		wrep_gathered_free(&b->merged);
	free(b);
}

static bool is_small(const struct transaction_work *t)
{
	return t->work.buf && !t->spool && !t->changes_nothing;
}

/* Merges `first` with the small transactions queued behind it. NULL: there are none, or memory is short. */
static struct batch *batch_new(struct wrep *w, struct transaction_work *first)
{
	const struct wrep_gathered *parts[BATCH_MAX] = {&first->gathered};
	struct batch found = {.count = 1, .members = {first}}, *b;
	struct wrep_work *work = &first->work;
	size_t bytes = work->bytes;

	while (is_small(first) && found.count < BATCH_MAX && bytes < BATCH_BYTES &&
	       (work = wrep_queue_successor(w->queue, work))) {
		struct transaction_work *t = (struct transaction_work *)work;

		if (work->ops != first->work.ops || t->work.db != first->work.db || !is_small(t) ||
		    gather_once(w, t) || !merge_allows(parts[found.count - 1], &t->gathered))
			break;
		assert(t->base_version == first->base_version + found.count);
		bytes += work->bytes;
		parts[found.count] = &t->gathered;
		found.members[found.count++] = t;
	}
	b = found.count > 1 ? malloc(sizeof *b) : NULL;
	if (!b)
		return NULL;
	*b = found;
	if (!merge(parts, b->count, &b->merged))
		return b;
	free(b);
	return NULL;
}

/* Gives `t` a batch, if there is one and the disk has room for it. */
static void begin_batch(struct wrep *w, struct transaction_work *t)
{
	struct batch *b = batch_new(w, t);

	if (!b || wrep_apply_take_room(t->work.db, &b->merged, WREP_APPLY_TO_FILE)) {
		batch_free(b);
		return;
	}
	t->batch = b;
	for (unsigned i = 0; i < b->count; i++)
		b->members[i]->is_batched = true;
}

/* ---- running it ------------------------------------------------------------------------------------ */

static int apply_once(struct wrep *w, struct transaction_work *t)
{
	const int way = wrep_apply_make_ready(t->work.db, &t->gathered);
	const struct wrep_gathered *g;
	int rc;

	if (way < 0)
		return way;
	if (way == WREP_APPLY_TO_FILE && !t->batch)
		begin_batch(w, t);
	g = t->batch ? &t->batch->merged : &t->gathered;
	rc = t->batch ? 0 : wrep_apply_take_room(t->work.db, g, way);
	if (rc)
		return rc;
	return way == WREP_APPLY_TO_FILE ? wrep_apply_to_file(t->work.db, g)
					 : wrep_apply_through_sqlite(t->work.db, g);
}

static void applied(struct transaction_work *first)
{
	for (unsigned i = 0; i < (first->batch ? first->batch->count : 1); i++) {
		struct transaction_work *t = first->batch ? first->batch->members[i] : first;

		assert(t->is_gathered && !t->is_applied);
		wrep_applied(t->work.db, t->base_version, &t->gathered, t->spool, t->work.index);
		t->is_applied = true;
	}
}

static void run_transaction(struct wrep *w, struct wrep_work *work)
{
	struct transaction_work *t = (struct transaction_work *)work;
	int rc;

	if (t->is_applied)
		return;
	rc = wrep_apply_takes(work->db, t->base_version, t->changes_nothing) ? gather_once(w, t)
									     : -ECANCELED;
	if (!rc && !t->changes_nothing)
		rc = apply_once(w, t);
	if ((rc == -ENOENT || rc == -EUCLEAN || rc == -EBADMSG) && !wrep_db_is_removed(work->db) &&
	    t->is_gathered && wrep_goes_on(w)) {
		w->up->damaged(w, "the database file is missing or damaged", work->db);
		rc = apply_once(w, t); /* without SQLite now */
	}
	if (rc == -EINPROGRESS) {
		t->may_starve = wrep_ask_room(w->config.data_fd, PLENTY) != 0;
		wrep_reader_progress(t->work.db);
		wrep_work_yield(work);
		return;
	}
	if (!rc)
		applied(t);
	else if (wrep_apply_waits(rc))
		wrep_apply_put_off(work, t->work.db, rc, t->gathered.needs_locks, &t->waiting);
	else if (rc != -ECANCELED)
		wrep_cannot_apply(t->work.db, rc);
	else
		wrep_reader_revoke_removed(t->work.db);
	if (rc == -EBUSY || wrep_is_shortage(rc))
		let_readers_in(t->work.db, rc, &t->waiting);
}

static void record_transaction(struct wrep *w, struct wrep_work *work)
{
	struct transaction_work *t = (struct transaction_work *)work;

	if (!t->work.buf || t->is_batched || wrep_db_is_removed(t->work.db) ||
	    (t->spool && !wrep_queue_is_first_in(w->queue, work, t->spool->first_index)))
		return;
	if (gather_once(w, t) || has_tail(&t->gathered) ||
	    t->gathered.mode == WREP_COMMIT_PLAIN || /* neither waits for long */
	    wrep_gathered_record(t->work.db, t->base_version, t->work.index, &t->gathered,
				 &t->spool))
		return;
	wrep_queue_lighten(w->queue, work);
}

/* Is thread `tid` sure to wait for the regular file's last slice? An open does (file/regular.c), but not a read through an
 * earlier descriptor: it keeps pages locked that the applier has to drop. And requests stop waiting when the disk is full. */
static bool transaction_keeps_out(const struct wrep_work *work, pid_t tid)
{
	struct wrep_db *db = work->db;
	LOCK_SCOPE(db->lock);

	if (((const struct transaction_work *)work)->may_starve)
		return false;
	return !db->opens || (db->files[WREP_DB] &&
			      wrep_hold_of(db->w, tid, db->files[WREP_DB]) == WREP_HOLD_NONE);
}

static void release_transaction(struct wrep_work *work)
{
	struct transaction_work *t = (struct transaction_work *)work;

	batch_free(t->batch);
	wrep_gathered_free(&t->gathered);
	wrep_spool_unref(t->spool);
}

static const struct wrep_work_ops transaction_ops = {
	.name = "transaction",
	.run = run_transaction,
	.keeps_out = transaction_keeps_out,
	.record = record_transaction,
	.release = release_transaction,
	.follows_log = true,
};

void wrep_apply_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		      struct wrep_spool *spool, bool changes_nothing)
{
	struct transaction_work *t = wrep_db_work_make(sizeof *t, &transaction_ops, db);
	struct wrep_entry e;
	int rc = wrep_entry_decode(buf, &e);

	assert(!rc); /* as when it was delivered */
	wrep_work_carries_out(&t->work, index, buf);
	t->base_version = e.base_version;
	t->spool = spool;
	t->changes_nothing = changes_nothing;
	pthread_mutex_lock(&db->lock);
	t->work.can_wait = !spool && !e.plain &&
			   (!db->opens || db->extra->dormancy.state == WREP_DORMANT) &&
			   !db->extra->question.node && !db->local.damaged;
	pthread_mutex_unlock(&db->lock);
	wrep_work_is_about(&t->work, db->id);
	if (spool)
		wrep_work_is_about(&t->work, spool->first_index);
	wrep_queue_push(db->w->queue, &t->work);
}
