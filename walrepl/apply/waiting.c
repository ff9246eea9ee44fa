/* A work that could not be done now, and who is to blame.
 *
 * Want of space, or of descriptors, lasts until somebody makes room. A database that is *busy* has a reader in rollback
 * mode, or a writer that has not noticed that it lost: that ends as soon as they do, so it is tried often, and what waits is
 * this database alone. Who keeps it busy for longer than --reader-limit loses it: its files are revoked, reads and writes
 * through them fail, and the database goes on in another incarnation, as after a rename. A leader that does not delegate
 * waits a moment only, since nobody can write the database anywhere meanwhile. So does one whose applications merely have a database open
 * that is to leave WAL mode: they may keep it open for ever. And so does one that has led a moment ago, and still owes
 * the answer to an `rm` or the like: the kernel keeps the directory locked until then, and the reader may need just that
 * directory before it can end.
 */
#include "apply/waiting.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include "apply/applier.h"
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "fresh/reader.h"
#include "sqlite/conn.h"
#include "sqlite/wal_index.h"
#include "txn/abort.h"

#define RETRY_MS 2	     /* between attempts at a busy lock, at first */
#define RETRY_MAX_MS 50	     /* and later */
#define LATE_MS 250	     /* see wrep_busy_for_ms() */
#define LOOK_MS 20	     /* before it is asked who holds the lock */
#define BUSY_LOG_MS 5000     /* an attempt that lasts this long is worth a log line */
#define SHORT_LIMIT_MS 2000  /* see is_overdue() */
#define LET_IN_AFTER_MS 1000 /* new readers are kept out for so long, then for */
#define KEEP_OUT_MS 200	     /* so much of each such time */

/* Does the database leave WAL mode, and nobody reads it? SQLite needs all who have it open to close it first, and refuses the
 * PRAGMA otherwise; on the writer's node, that is. */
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
	reads = shm && host->blocker(db->w->config.host_ctx, shm, &readers, 0, process);
	wrep_file_unref(shm);
	return !reads;
}

/* Have applications kept the database busy for long enough? That is a moment where nobody could write it anywhere
 * meanwhile, where they do not read, or where a request waits behind `work`. */
static bool is_overdue(const struct wrep_work *work, struct wrep_db *db, uint64_t waited_ms)
{
	struct wrep *w = db->w;
	bool blocks_writers, moving;

	pthread_mutex_lock(&w->lock);
	blocks_writers = w->leadership.view.role == RLOG_LEADER;
	pthread_mutex_unlock(&w->lock);
	/* With delegations, other nodes write on, and this node's writers wait for its readers as on a local disk. */
	blocks_writers &= !wrep_delegating(w);
	pthread_mutex_lock(&db->lock);
	moving = db->names.renames_pending >
		 0; /* who has it open loses it anyway, and all names wait for that */
	pthread_mutex_unlock(&db->lock);
	if (moving || waited_ms >= w->config.reader_limit_ms)
		return true;
	return waited_ms >= SHORT_LIMIT_MS &&
	       (blocks_writers || is_only_open(db) || wrep_queue_holds_up_request(w->queue, work));
}

/* Others may read it for a moment just then, and be found first. So it is asked again and again, and who was found keeps the
 * blame for as long as it has a lock: that is soon the one that stays, since new readers are kept out at first. In WAL mode
 * whoever has the database open has a lock on the -shm, and is to blame only if nobody writes. */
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

/* Who keeps it busy loses it. (Not one whose transaction waits for Raft, which ends that.) */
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
	if (wrep_db_revoke(db))
		wrep_logf(
			w, 'W',
			"an application kept replication waiting, so its file handles are revoked: "
			"it gets I/O errors, and must reopen the database database=%s "
			"process=\"%s\" seconds=%.1f",
			db->name, process, (double)waited_ms / 1000);
}

/* Where the next attempt came late, the machine or its disk stood still, and the applications with it; or they used the
 * database in between, and happen to do so again. So of that time only a part counts. */
uint64_t wrep_busy_for_ms(struct wrep_retrying *t, uint64_t now_ms)
{
	if (!t->since)
		t->since = now_ms;
	else if (now_ms - t->tried_ms > LATE_MS)
		t->since += now_ms - t->tried_ms - LATE_MS;
	t->tried_ms = now_ms;
	return now_ms - t->since;
}

void wrep_apply_put_off(struct wrep_work *work, struct wrep_db *db, int rc, struct wrep_retrying *t)
{
	char process[WREP_PROCESS_SIZE];
	uint64_t waited, pause;

	assert(wrep_apply_waits(rc));
	if (rc == -EAGAIN) {
		wrep_work_put_off(work, RETRY_MS);
		return;
	}
	if (rc != -EBUSY) {
		wrep_put_off_for_space(db->w, work, db->name, rc, &t->logged_full);
		if (wrep_has_no_space(db->w))
			wrep_readers_unbar_all(db->w);
		return;
	}
	wrep_reader_note_lock(db);
	waited = wrep_busy_for_ms(t, wrep_now_ms());
	if (waited >= 2 * t->looked_ms + LOOK_MS) {
		wrep_find_holder(db, process);
		t->looked_ms = waited;
	}
	if (!t->logged && waited > BUSY_LOG_MS) {
		t->logged = true;
		log_busy(db);
	}
	if (is_overdue(work, db, waited) && !(db->conn && wrep_conn_waits_for_size(db->conn))) {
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

/* While old readers are waited for SQLite lets no new ones in, so that they come to an end. Where one stays for long the
 * others are not to suffer for it: they are kept out for a part of the time only. For want of space they are not. Nothing is
 * written yet. A node with fresh reads bars the database instead (fresh/reader.h), except for want of space. */
void wrep_let_readers_in(struct wrep_db *db, int rc, const struct wrep_retrying *t)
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
