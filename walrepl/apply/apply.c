/* Transactions on their way into the files.
 *
 * One of another node is applied in one of two ways. Where no application has the database open, the pages go
 * straight into its file, and what the kernel kept of it is dropped. Else they go through the daemon's own SQLite
 * connection (conn.h), as one more writer among the applications: appended to the -wal, or written under the
 * EXCLUSIVE lock in rollback mode. Over several databases: readers are kept out of all of them before the first is
 * written (apply_multi.c).
 *
 * One of an application here that Raft has committed is installed (install.c): what was held back goes where it belongs.
 *
 * What is busy (a reader in rollback mode, a writer that has not noticed that it lost) is tried again, and
 * what is behind it in the database's lane waits. wrep_apply_takes() says why nothing gets into the files on top
 * of a gap.
 */
#include "apply/apply.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/fence.h"
#include "apply/inside.h"
#include "apply/room.h"
#include "apply/witness.h"
#include "base/attr.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/growth.h"
#include "db/permission.h"
#include "db/pin.h"
#include "db/spool.h"
#include "db/table.h"
#include "fresh/reader.h"
#include "pages/capture.h"
#include "record/entry.h"
#include "snapshot/wal_hold.h"
#include "sqlite/conn.h"
#include "sqlite/file_format.h"
#include "sqlite/first_bytes.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/sender.h"

#define CHECKPOINT_FRAMES 1000 /* of a -wal that only the daemon writes; SQLite's own default */
#define UNNOTICED_LOG_MS 60000 /* between two lines about a database */

/* ---- order ------------------------------------------------------------------------------------------ */

/* Is the database where a transaction that was built on `base_version` can be applied to it? A transaction takes
 * effect in the replicated state only on the version before it (state/state.c), and is queued then; so as long as
 * none is passed over, the files are at that version when it comes to the head of the queue. After a restart or
 * a fetch, too: the pages in the files may be newer, but both versions begin at what the manifest says.
 *
 * False: it is passed over, and for a reason that holds until the database is gone, so that whatever is behind
 * it is passed over as well. The database is removed, or retired. Or its file is gone, no other node has a copy,
 * and a former one was passed over for want of it (wrep_cannot_apply()): no matter whether somebody has put the file
 * back since. */
bool wrep_apply_takes(struct wrep_db *db, uint64_t base_version)
{
	bool takes;

	pthread_mutex_lock(&db->lock);
	takes = !wrep_db_is_passed_over(db) && !db->local.left_behind;
	assert(!takes || db->local.version == base_version);
	pthread_mutex_unlock(&db->lock);
	return takes;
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
	int rc = wrep_backlog_add(db, &e, &record);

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

/* The entries were checked when they were delivered (state/version.c). */
int wrep_gather(const struct wrep_entry *e, struct wrep_spool *spool, struct wrep_gathered *g)
{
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
		for (uint32_t i = 0; i < count && !rc; i++)
			rc = rlog_write_all(fd, images[i], txn->page_size,
					    (uint64_t)(pgnos[i] - 1) * txn->page_size);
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

static bool is_moving(const struct wrep_gathered *g)
{
	return g->spool && g->spool->is_moving;
}

/* No application has it open, and opens come through this thread: nobody looks. Should it fail half-way, nobody gets it open
 * until it is done. Of an ordinary file all may look. */
int wrep_apply_to_file(struct wrep_db *db, const struct wrep_gathered *g)
{
	bool plain = g->mode == WREP_COMMIT_PLAIN;
	struct wrep_file *f;
	int rc = 0;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, true);
	f = rc ? NULL : wrep_db_file(db, WREP_DB);
	if (!rc && !f)
		wrep_db_unpin(db);
	db->sync.unsynced |= f != NULL;
	db->local.half_applied |= f != NULL && !plain;
	if (f && plain && !is_moving(g))
		wrep_growth_hide(db, wrep_growth_size(db));
	pthread_mutex_unlock(&db->lock);
	if (!f)
		return rc ? rc : -ENOENT;
	rc = write_pages(f->fd, g);
	if (!rc && ftruncate(f->fd, (off_t)g->file_bytes) < 0)
		rc = -errno;
	if (!rc && plain)
		rc = wrep_attr_set_mtime(f->fd, g->mtime_ns);
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	if (rc && is_moving(g)) /* its front is missing, so the growth stays hidden */
		return rc;
	wrep_db_invalidate(db, WREP_DB, 0,
			   0); /* what the kernel kept from the last time it was open */
	if (plain) {
		wrep_growth_show(db);
		wrep_db_invalidate(db, WREP_DB, 0, 0);
	}
	return rc;
}

/* Append to the -wal. While the manifest counts on it, it is not started over. */
static int append(struct wrep_db *db, const struct wrep_gathered *g)
{
	struct wrep_conn_txn txn = g->txn;
	int rc = wrep_fence_wal_is_used_up(db) ? wrep_wal_release(db) : 0;

	if (rc)
		return rc;
	txn.keep_wal = !wrep_wal_begin_reset(db);
	rc = wrep_conn_apply_wal(db->conn, &txn);
	wrep_wal_end_reset(db);
	return rc;
}

static int apply_direct(struct wrep_db *db, const struct wrep_gathered *g)
{
	int rc = wrep_conn_apply_direct(db->conn, &g->txn);

	if (!rc || rc == -EBUSY)
		return rc;
	/* The connection still has its EXCLUSIVE lock; should that go, nobody reads the file even so. */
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

/* Is there one in its file, until now? Applications have it open. db->lock held. */
static bool shows_database(struct wrep_db *db) REQUIRES(db->lock)
{
	uint8_t head[WREP_MAGIC_BYTES];

	return db->files[WREP_DB] &&
	       rlog_read_exact(db->files[WREP_DB]->fd, head, sizeof head, 0) == 0 &&
	       wrep_first_bytes(head, sizeof head, 0) == WREP_CONTENT_DATABASE;
}

/* Nobody waits for an ordinary file, nor is waited for. But what an application has written here since another node
 * leads is outdated; and who had the file open while it was empty may have taken it for a database to be. */
static int make_plain_ready(struct wrep_db *db)
{
	bool sqlite;

	wrep_db_detach(db);
	wrep_txn_abort_plain(db);
	pthread_mutex_lock(&db->lock);
	sqlite = db->overlay || (db->opens && shows_database(db));
	pthread_mutex_unlock(&db->lock);
	return !sqlite || wrep_db_revoke(db) ? WREP_APPLY_TO_FILE : -EBUSY;
}

/* Will an SQLite that has the database open notice the transaction? Under a rollback journal its cache goes by the
 * counter in page 1. A writer with locking_mode=EXCLUSIVE leaves that as it is, since nobody reads where he is; and
 * SQLite brings an older one back where it undoes what was committed here already (ATTACH without journals), which
 * the next transaction may have again. After a failed first commit, SQLite keeps that commit's counter beside its cache of the
 * empty file, and every first commit has the same counter. db->lock held. */
static bool is_noticed(struct wrep_db *db, const struct wrep_gathered *g) REQUIRES(db->lock)
{
	uint8_t head[WREP_DB_HEADER_BYTES];
	const void *image;
	uint32_t pgno;

	if (g->mode != WREP_COMMIT_ROLLBACK || db->local.wal_mode || !g->txn.image_count ||
	    !db->files[WREP_DB])
		return true;
	if (rlog_read_exact(db->files[WREP_DB]->fd, head, sizeof head, 0))
		return !db->users.wrote_header;
	return wrep_conn_txn_fetch(&g->txn, 0, 1, &pgno, &image) == 0 && pgno == 1 &&
	       (int32_t)(wrep_db_counter(image) - wrep_db_counter(head)) > 0;
}

static void log_unnoticed(struct wrep_db *db)
{
	const uint64_t now = wrep_now_ms();
	bool is_due;

	pthread_mutex_lock(&db->lock);
	is_due = !db->extra->unnoticed_logged_ms ||
		 now - db->extra->unnoticed_logged_ms >= UNNOTICED_LOG_MS;
	if (is_due)
		wrep_db_extra(db)->unnoticed_logged_ms = now;
	pthread_mutex_unlock(&db->lock);
	if (!is_due)
		return;
	wrep_logf(
		db->w, 'W',
		"the file handles of a database are revoked, because applications would not notice "
		"the change: its writer keeps its lock (locking_mode=EXCLUSIVE), or has rolled a "
		"transaction back; WAL mode avoids this database=%s",
		db->name);
}

int wrep_apply_make_ready(struct wrep_db *db, const struct wrep_gathered *g)
{
	bool open, undecided, noticed;
	int rc;

	pthread_mutex_lock(&db->lock);
	open = db->opens > 0;
	undecided = db->pending;
	db->apply.found_unused = !open && !undecided && g->mode != WREP_COMMIT_PLAIN;
	/* After a failed attempt, the file may have this transaction's own counter. */
	noticed = !open || db->local.half_applied || g->was_written || is_noticed(db, g);
	pthread_mutex_unlock(&db->lock);
	if (undecided) /* it will be refused, being built on what was before */
		return -EBUSY;
	if (g->mode == WREP_COMMIT_PLAIN)
		return make_plain_ready(db);
	if (open && (g->mode == WREP_COMMIT_REPLACE || !noticed)) {
		if (!wrep_db_revoke(db))
			return -EBUSY;
		if (!noticed)
			log_unnoticed(db);
		open = false;
	}
	rc = open ? -EBUSY : wrep_fence_last_checkpoint(db);
	/* Without a fence, opens of a database that lags come through this thread (file/open.c): nobody gets in. */
	pthread_mutex_lock(&db->lock);
	db->apply.found_unused = false;
	pthread_mutex_unlock(&db->lock);
	if (rc == 0)
		return WREP_APPLY_TO_FILE;
	if (rc == -EBUSY)
		rc = wrep_fence_close(db);
	return rc ? rc : WREP_APPLY_THROUGH_SQLITE;
}

/* Keep the images of a part. 0; -ECANCELED: it is not to be applied any more; -EAGAIN: ask again soon, perhaps it is
 * given up by then; want of space or descriptors. An own transaction that finds no room is given up, as long as its
 * COMMIT is not on its way; one that was given up needs none. */
static int store_part(struct wrep *w, struct wrep_db *db, struct wrep_spool *spool,
		      const struct wrep_entry *e)
{
	int rc;

	if (wrep_db_passes_over(db) || atomic_load(&spool->dead))
		return -ECANCELED;
	rc = wrep_spool_store(spool, w->config.data_fd, e);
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
	return spool ? store_part(w, db, spool, e) : 0;
}

/* ---- the end ------------------------------------------------------------------------------------------ */

void wrep_applied(struct wrep_db *db, uint64_t base_version, const struct wrep_gathered *g,
		  struct wrep_spool *spool, uint64_t index)
{
	bool lags;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	assert(db->local.version == base_version);
	wrep_db_shows(db, base_version + 1, index,
		      g->sets_wal_mode ? g->wal_mode : db->local.wal_mode);
	db->local.half_applied = false;
	wrep_db_written(db);
	wrep_spool_applied(db, spool);
	if (db->capture && !db->pending) /* what changes nothing does not wait for that */
		wrep_capture_forget(db->capture);
	lags = wrep_db_lags(db);
	wrep_reader_review(db);
	pthread_mutex_unlock(&db->lock);
	wrep_reader_unbar(db, false);
	/* Its lane was behind when this node came to lead, or it is one of ours whose outcome had been unknown. */
	if (wrep_db_needs_no_fence(db) && !lags)
		wrep_db_detach(db);
}

/* It is passed over, and what is behind it will be: either the node stops, or gets its files from the leader; or
 * the database is removed; or it stays behind for good, since nobody has its file. */
void wrep_cannot_apply(struct wrep_db *db, int rc)
{
	char failure[WREP_CONN_FAILURE_MAX] = "";

	assert(rc < 0 && !wrep_apply_waits(rc));
	wrep_reader_unbar(db, true);
	if (wrep_db_passes_over(db))
		return; /* its end is queued, or everybody's has come */
	if (rc == -ENOENT) {
		if (!wrep_db_is_removed(db))
			wrep_db_missing(db);
		pthread_mutex_lock(&db->lock);
		db->local.left_behind = true;
		pthread_mutex_unlock(&db->lock);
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

/* ---- the work ---------------------------------------------------------------------------------------- */

/* A part of a transaction: keep its images. */
struct part_work {
	struct wrep_work work; /* first */
	struct wrep_spool *spool;
	struct wrep_retrying waiting;
};

static void run_part(struct wrep *w, struct wrep_work *work)
{
	struct part_work *p = (struct part_work *)work;
	struct wrep_entry e;
	int rc = wrep_entry_decode(p->work.buf, &e);

	assert(!rc);
	rc = store_part(w, p->work.db, p->spool, &e);
	if (!rc)
		wrep_reader_progress(p->work.db);
	else if (wrep_apply_waits(rc))
		wrep_apply_put_off(work, p->work.db, rc, &p->waiting);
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

void wrep_apply_queue_part(struct wrep_db *db, struct wrep_spool *spool, struct rlog_buf *buf)
{
	struct part_work *p = wrep_db_work_make(sizeof *p, &part_ops, db);

	p->spool = wrep_spool_ref(spool);
	p->work.buf = rlog_buf_ref(buf);
	/* Not about the database: who keeps that busy does not keep the parts in memory. */
	wrep_work_is_about(&p->work, spool->first_index);
	wrep_queue_push(db->w->queue, &p->work);
}

/* The parts of a transaction are not needed any more: their file is closed, which takes a while. */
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
			&d->work); /* whoever is at these parts holds them, too: no lane */
}
