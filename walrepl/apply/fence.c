/* The fence: while this node may not write, the daemon's connection (conn.h) to every database that an
 * application has open holds the writers' lock.
 *
 * An empty file has none until an SQLite looks for its -journal (file/undecided.c), because other programs lock all of such a file.
 *
 * It is taken before an application's first open returns, and when this node leads no more: as soon as the writer that
 * holds it lets go. Until then its commits are refused by Raft, or wait there as long as no majority is heard. It is
 * opened when this node leads and everything before its barrier is applied to the database. Behind a closed fence nobody
 * but the daemon writes the -wal: what it does with that, and the last checkpoint of a database that nobody has open any
 * more, stand here as well.
 */
#include "apply/fence.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/inside.h"
#include "apply/salvage.h"
#include "base/io.h"
#include "base/priority.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/journal.h"
#include "db/namesakes.h"
#include "db/permission.h"
#include "db/shm.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "local/local.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "pages/capture.h"
#include "record/entry.h"
#include "scope.h"
#include "snapshot/wal_hold.h"
#include "sqlite/conn.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/missed.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "txn/waits.h"

/* ---- a file that is to become a database -------------------------------------------------------- */

/* An SQLite that has an empty local file open is about to make a database. Where this node may not write it has to find
 * that locked, as any database here: SQLITE_BUSY, which its busy timeout bridges until this node leads, or until
 * another one has made the database.
 *
 * So the daemon holds RESERVED on such a file, through the mount, where its lock meets those of applications. It does so
 * from the moment at which the SQLite looks for the -journal, which it does in each transaction before it takes RESERVED
 * (file/undecided.c). Other programs, which may lock all of an empty file, never meet this lock.
 *
 * When the database comes, the descriptor that holds the lock becomes that of the database's fence, so that no writer
 * gets in between (names/database.c). When this node may write the lock goes, as a fence does.
 */

static int lock(int fd)
{
	struct flock lock = {
		.l_type = F_WRLCK,
		.l_whence = SEEK_SET,
		.l_start = WREP_RESERVED_BYTE,
		.l_len = 1,
	};

	return fcntl(fd, F_OFD_SETLK, &lock) < 0 ? -errno : 0;
}

/* Takes RESERVED on the local file, through the mount. 0, or -errno, for example if an application has it. */
static int take(struct wrep_file *f)
{
	struct wrep_host *host = &f->w->config.host;
	void *ctx = f->w->config.host_ctx;
	char name[WREP_PATH_MAX + 1];
	struct stat st;
	int fd, rc;

	if (!wrep_local_name(f, name))
		return 0;
	fd = host->mounted_open(ctx, name, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return fd;
	if (wrep_descriptor_is_spare(f->w, fd))
		rc = -EMFILE;
	else if (fstat(fd, &st) < 0)
		rc = -errno;
	else
		rc = st.st_ino == host->number_of(ctx, f) ? lock(fd) : -EAGAIN; /* renamed */
	if (rc)
		close(fd);
	else
		wrep_local_set_reserved(f, fd);
	return rc;
}

static void let_go(struct wrep_file *f)
{
	int fd = wrep_local_set_reserved(f, -1);

	if (fd >= 0)
		close(fd);
}

/* Takes or releases RESERVED on the local file, as the right to write requires. 0, or as take(). */
static int settle_reserved(struct wrep_file *f)
{
	bool wants = !wrep_writers_may_begin(f->w) && wrep_local_wants_fence(f);
	bool has = wrep_local_is_reserved(f);

	if (has && !wants)
		let_go(f);
	return wants && !has ? take(f) : 0;
}

/* Takes or releases RESERVED on all local files that an SQLite has open. True: one could not be taken yet. */
static bool settle_all_reserved(struct wrep *w)
{
	struct wrep_file **all = wrep_locals_by_sqlite(w);
	bool again = !all;

	for (size_t i = 0; all && all[i]; i++)
		again |= settle_reserved(all[i]) != 0;
	wrep_locals_unref(all);
	return again;
}

void wrep_reserved_end(struct wrep *w)
{
	struct wrep_file **all = w->locals ? wrep_locals_by_sqlite(w) : NULL;

	for (size_t i = 0; all && all[i]; i++)
		let_go(all[i]);
	wrep_locals_unref(all);
}

/* ---- the applier's work ---------------------------------------------------------------------------- */

struct reserve_work {
	struct wrep_work work;	/* first */
	struct wrep_file *file; /* a reference; NULL: all */
};

static void run(struct wrep *w, struct wrep_work *work)
{
	struct reserve_work *r = (struct reserve_work *)work;

	if (r->file ? settle_reserved(r->file) != 0 : settle_all_reserved(w))
		w->applier->fences_unsettled = true; /* as soon as the other one has let go of it */
	wrep_work_end(work, 0);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	wrep_work_end(work, 0);
}

static void release(struct wrep_work *work)
{
	wrep_file_unref(((struct reserve_work *)work)->file);
}

static const struct wrep_work_ops reserve_ops = {
	.name = "reserve",
	.run = run,
	.cancel = cancel,
	.release = release,
};

int wrep_reserve(struct wrep_file *f, struct wrep_op *op)
{
	struct reserve_work *r = wrep_work_make(sizeof *r, &reserve_ops);

	r->file = wrep_file_ref(f);
	r->work.op = op;
	wrep_queue_push(f->w->queue, &r->work);
	return WREP_PENDING;
}

void wrep_reserved_settle_later(struct wrep *w)
{
	struct reserve_work *r = wrep_work_make(sizeof *r, &reserve_ops);

	wrep_queue_push(w->queue, &r->work);
}

/* ---- databases ---------------------------------------------------------------------------------- */

/* The applier keeps the connection to a database that nobody has open, in case somebody opens it again. */
struct wrep_idle_conn {
	STAILQ_ENTRY(wrep_idle_conn) link;
	struct wrep_db *db; /* a reference */
};

#define ABANDONED_MS 1000
#define IDLE_CONNS 32 /* so many of them */

/* ---- one fence ------------------------------------------------------------------------------------- */

/* Removes the -journal, or empties it if a program has seen its name and no writer can be left (db/sides.h). */
static bool end_journal(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_file *journal = db->files[WREP_JOURNAL];
	const bool stays = journal && journal->was_shown && !journal->lost && !db->opens;
	const int dir_fd = wrep_dir_fd(db->w, WREP_JOURNAL);
	char name[WREP_NAME_MAX + 16];

	wrep_db_backing_name(db, WREP_JOURNAL, name);
	if (wrep_is_namesake(db->w, name))
		return false;
	AUTO_CLOSE const int fd =
		stays ? openat(dir_fd, name, O_WRONLY | O_TRUNC | O_CLOEXEC | O_NOFOLLOW) : -1;

	if (fd < 0 && unlinkat(dir_fd, name, 0) < 0)
		return false;
	wrep_journal_forget(db->files[WREP_JOURNAL]);
	if (fd < 0 || db->extra->journal.is_open)
		wrep_db_forget_file(db, WREP_JOURNAL);
	return true;
}

/* May a writer have written to the database file? The kernel puts a write into its cache before it sends the request. If the
 * writer is killed in between, no overlay begins, but the page stays in other programs' mappings. */
static bool may_have_written(struct wrep_db *db) REQUIRES(db->lock)
{
	return db->overlay || (db->opens && db->files[WREP_JOURNAL] && wrep_journal_is_hot(db));
}

/* Discards the journal and the overlay that a dead or refused writer has left. While the daemon has
 * the writers' lock, or nobody has the database open, no application is in a transaction, and the
 * database file is the committed state. A journal without an overlay goes too: its writer died
 * before it wrote a page. After the next applied change, its rollback would bring former pages
 * back, as a transaction that all nodes take. */
static void discard_overlay(struct wrep_db *db)
{
	char super[WREP_SUPER_PATH_MAX];
	struct wrep_file *journal;
	bool changed, has_super, stays;

	pthread_mutex_lock(&db->lock);
	changed = !db->pending && (wrep_db_is_fenced(db) || !db->opens) && may_have_written(db);
	if (changed && db->overlay)
		wrep_txn_drop(db, WREP_TXN_IDLE);
	wrep_txn_unlock(db);
	/* The journal goes last: without it a reader takes what the kernel has for committed. */
	if (changed)
		wrep_db_invalidate(db, WREP_DB, 0, 0);
	pthread_mutex_lock(&db->lock);
	journal = wrep_db_file(db, WREP_JOURNAL);
	has_super = journal && wrep_db_pin(db, true) == 0;
	if (has_super) {
		has_super = wrep_journal_super(journal->fd, super);
		wrep_db_unpin(db);
	}
	/* Unless a program has seen it, even an empty one goes: it would cost each of the readers' transactions a request. */
	stays = journal && !changed && !has_super && (journal->was_shown || !db->opens) &&
		wrep_journal_is_at_rest(db);
	wrep_file_unref(journal);
	changed = !stays && !db->overlay && !db->pending && (wrep_db_is_fenced(db) || !db->opens) &&
		  end_journal(db);
	pthread_mutex_unlock(&db->lock);
	if (changed && has_super)
		wrep_super_orphaned(db->w, super);
}

static bool has_overlay(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->overlay;
}

/* Hides the pages that a dead writer may have left. Sets `*is_hidden` if it holds locks for that, until wrep_conn_let_in().
 * 0, -EBUSY or -errno.
 *
 * An overlay needs all readers out. Without one, only the kernel's cache can have such a page, and a long reader must not keep
 * the fence open. But a reader that is in may have yet to look for the journal, so the cache is dropped before RESERVED is taken. */
static int hide_dead_writes(struct wrep_db *db, bool *is_hidden)
{
	bool is_needed;
	int rc;

	pthread_mutex_lock(&db->lock);
	is_needed = may_have_written(db);
	pthread_mutex_unlock(&db->lock);
	rc = is_needed ? wrep_conn_keep_out(db->conn) : 0;
	if (rc == -EBUSY && !has_overlay(db)) {
		rc = wrep_conn_join_readers(db->conn);
		if (!rc && has_overlay(db)) { /* it has begun since */
			wrep_conn_let_in(db->conn);
			return -EBUSY;
		}
		if (!rc)
			wrep_db_invalidate(db, WREP_DB, 0, 0);
	}
	*is_hidden = is_needed && !rc;
	return rc > 0 ? 0 : rc;
}

/* As wrep_conn_fence_close(), but waits for the lock's holder until `fences_await_until_ns`, if that is set. */
static int take_writers_lock(struct wrep_db *db, bool wal_mode)
{
	const uint64_t until = db->w->applier->fences_await_until_ns;
	uint64_t now;
	int rc = wrep_conn_fence_close(db->conn, wal_mode);

	if (rc != -EBUSY || !until || (now = rlog_clock_ns()) >= until)
		return rc;
	rc = wrep_conn_fence_await(db->conn, wal_mode, until - now);
	return rc ? rc : wrep_conn_fence_close(db->conn, wal_mode);
}

/* Can the present transaction still commit, so that it must not be discarded? One without a journal
 * may begin, and even be acknowledged, until the fence is closed. */
static bool can_still_commit(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !wrep_db_lags(db) && wrep_db_may_go_on(db) && !wrep_db_may_begin(db);
}

/* Close the fence of a database, making its connection if there is none. 0, -EBUSY, -errno. */
static int close_fence(struct wrep_db *db)
{
	bool wal_mode, is_hidden = false, direct, waits;
	int rc = 0;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	wal_mode = db->local.wal_mode;
	/* The fence would stop neither a copier, nor a writer that is leaving WAL mode. */
	direct = db->txn.kind == WREP_TXN_COPY || (wal_mode && wrep_txn_lacks_journal(db));
	waits = direct && can_still_commit(db);
	pthread_mutex_unlock(&db->lock);
	if (waits)
		return -EBUSY;
	if (direct)
		wrep_db_revoke_writer(db);
	rc = wrep_db_attach(db);
	/* What a dead writer left must be gone before the fence's RESERVED lock is there: beside that, a
	 * reader takes the journal for a living writer's, and what lies in the overlay for committed. */
	if (!rc && !wal_mode)
		rc = hide_dead_writes(db, &is_hidden);
	if (is_hidden) {
		pthread_mutex_lock(&db->lock);
		direct = db->overlay && wrep_txn_lacks_journal(db) && !db->pending;
		waits = direct && can_still_commit(db);
		pthread_mutex_unlock(&db->lock);
		if (waits)
			wrep_conn_let_in(db->conn);
		else if (direct) /* written without fsync, and others may have read it since */
			wrep_db_revoke(db);
		if (direct)
			return -EBUSY;
	}
	if (!rc)
		rc = take_writers_lock(db, wal_mode);
	if (rc) {
		if (is_hidden)
			wrep_conn_let_in(db->conn);
		return rc;
	}
	pthread_mutex_lock(&db->lock);
	/* A writer that waits for Raft keeps its lock. If it has lost the lock, the fence still waits for it, and also for
	 * a writer that has just begun to roll a dead writer's journal back, which takes no RESERVED. The next attempt hides
	 * the pages of a writer that has died meanwhile. */
	if (db->pending ||
	    (!is_hidden &&
	     (wal_mode ? db->overlay && wrep_txn_lacks_journal(db) : may_have_written(db))) ||
	    wrep_missed_check_index(db, NULL))
		rc = -EBUSY;
	else
		wrep_db_fence(db);
	wrep_txn_unlock(db);
	if (rc) {
		wrep_conn_fence_open(db->conn);
		return rc;
	}
	if (wal_mode)
		wrep_orphans_make_way(db);
	discard_overlay(db);
	if (is_hidden)
		wrep_conn_let_in(db->conn);
	return 0;
}

/* Closes the daemon's idle connection, unless the database is in use again. Opens of a database
 * whose fence is not closed come through this thread. */
static void drop_idle_conn(struct wrep_db *db)
{
	bool idle;

	pthread_mutex_lock(&db->lock);
	assert(db->apply.conn_idle);
	db->apply.conn_idle = false;
	idle = !db->opens && !db->pending;
	if (idle)
		wrep_db_unfence(db);
	pthread_mutex_unlock(&db->lock);
	if (idle)
		wrep_db_detach(db);
}

unsigned wrep_fences_trim(struct wrep *w, unsigned max)
{
	unsigned dropped = 0;

	assert(wrep_is_applier(w));
	while (w->applier->idle_conn_count > max) {
		struct wrep_idle_conn *idle = STAILQ_FIRST(&w->applier->idle_conns);

		STAILQ_REMOVE_HEAD(&w->applier->idle_conns, link);
		w->applier->idle_conn_count--;
		dropped++;
		drop_idle_conn(idle->db);
		wrep_db_unref(idle->db);
		free(idle);
	}
	assert(!w->applier->idle_conn_count == STAILQ_EMPTY(&w->applier->idle_conns));
	return dropped;
}

/* A job that lists the connection of a fenced database as idle, after the last application has closed it. */
struct idle_work {
	struct wrep_work work;	     /* first */
	struct wrep_idle_conn *idle; /* for the list */
};

static void run_idle(struct wrep *w, struct wrep_work *work)
{
	struct idle_work *i = (struct idle_work *)work;

	i->idle->db = i->work.db;
	STAILQ_INSERT_TAIL(&w->applier->idle_conns, i->idle, link);
	w->applier->idle_conn_count++;
	i->work.db = NULL;
	i->idle = NULL;
	if (!work->amid)
		wrep_fences_trim(w, IDLE_CONNS);
}

/* Lets the job that closes idle connections overtake all others, which may be waiting for its descriptors. */
static bool idle_overtakes(const struct wrep_work *work)
{
	(void)work;
	return true;
}

static void release_idle(struct wrep_work *work)
{
	free(((struct idle_work *)work)->idle);
}

static const struct wrep_work_ops idle_ops = {
	.name = "idle",
	.run = run_idle,
	.overtakes = idle_overtakes,
	.release = release_idle,
};

void wrep_fence_idle(struct wrep_db *db)
{
	struct idle_work *i;

	if (db->apply.conn_idle)
		return;
	db->apply.conn_idle = true;
	i = wrep_db_work_make(sizeof *i, &idle_ops, db);
	i->idle = calloc(1, sizeof *i->idle);
	if (!i->idle)
		abort(); /* as wrep_work_make() */
	wrep_work_is_about(&i->work, db->id);
	wrep_txn_push_later(db, &i->work);
}

/* As close_fence(). If descriptors are short, closes the idle connections and tries again. */
static int close_with_descriptors(struct wrep_db *db)
{
	int rc = close_fence(db);

	if ((rc == -EMFILE || rc == -ENFILE) && wrep_fences_trim(db->w, 0))
		rc = close_fence(db);
	return rc;
}

/* Does a recall meet EXCLUSIVE without RESERVED? The VFS unix-excl keeps that lock, which the fence's own would pass. */
static bool meets_bare_exclusive(struct wrep_db *db)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *f;

	if (!wrep_delegating(db->w) || wrep_delegation_state(db->w, db->id) != WREP_CLAIM_RELEASING)
		return false;
	LOCK_SCOPE(db->lock);
	f = db->files[WREP_DB];
	return f && db->opens && !db->local.wal_mode && !wrep_db_is_fenced(db) &&
	       !wrep_db_is_plain(db) && !wrep_db_lags(db) &&
	       config->host.lock_holder(config->host_ctx, f, WREP_EXCLUSIVE_BYTE) &&
	       !config->host.lock_holder(config->host_ctx, f, WREP_WRITER_BYTE);
}

int wrep_fence_close(struct wrep_db *db)
{
	bool is_needless;

	if (meets_bare_exclusive(db))
		return -EBUSY;
	pthread_mutex_lock(&db->lock);
	is_needless = wrep_users_lack_sqlite(db) && !wrep_db_lags(db);
	pthread_mutex_unlock(&db->lock);
	return is_needless ? 0 : close_with_descriptors(db);
}

/* Must the fence stay open for a writer that may go on, although no new one may begin? That writer
 * waits for Raft, and keeps its locks. */
static bool fence_waits(struct wrep_db *db)
{
	bool writes;

	pthread_mutex_lock(&db->lock);
	writes = db->pending || db->txn.kind;
	pthread_mutex_unlock(&db->lock);
	return writes && wrep_db_may_go_on(db) && !wrep_db_may_begin(db);
}

int wrep_fence_prepare(struct wrep_db *db)
{
	bool lacks_sqlite, lags, is_leftover;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	lacks_sqlite = wrep_users_lack_sqlite(db);
	lags = wrep_db_lags(db);
	is_leftover = lacks_sqlite && !lags;
	if (is_leftover) /* under the lock, so that the next SQLite asks for a new one */
		wrep_db_unfence(db);
	pthread_mutex_unlock(&db->lock);
	if (is_leftover)
		wrep_db_detach(db);
	if (lacks_sqlite || (!lags && wrep_db_needs_no_fence(db)) || fence_waits(db))
		return 0;
	return wrep_fence_close(db);
}

static void end_prepare(struct wrep *w, struct wrep_work *work)
{
	wrep_work_end(work, 0);
}

static void run_prepare(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db = work->db;
	bool is_open;

	pthread_mutex_lock(&db->lock);
	is_open = db->opens && db->life == WREP_LIVE && db->files[WREP_DB];
	pthread_mutex_unlock(&db->lock);
	if (is_open && wrep_fence_prepare(db))
		wrep_fences_settle_later(w);
	end_prepare(w, work);
}

int wrep_fence_prepare_later(struct wrep_db *db, struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "fence",
						 .run = run_prepare,
						 .cancel = end_prepare};
	/* The job is in no lane: a transaction ahead of it might wait for the lock of the SQLite that asks. */
	struct wrep_work *work = wrep_db_work_make(sizeof *work, &ops, db);

	work->op = op;
	wrep_queue_push(db->w->queue, work);
	return WREP_PENDING;
}

int wrep_fence_wal_goes(struct wrep_db *db)
{
	int rc;

	while (!wrep_wal_begin_reset(db)) {
		rc = wrep_db_checkpoint(db, false, NULL, NULL);
		if (!rc)
			rc = wrep_wal_release(db);
		if (rc)
			return rc;
	}
	return 0;
}

/* Frames of the -wal that have to stay, 0 if all have been copied to the database file; -1: not known. */
static int64_t frames_in_use(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_file *shm = db->capture ? wrep_db_file(db, WREP_SHM) : NULL;
	struct wrep_wal_position at;
	int64_t frames = -1;

	if (shm && wrep_wal_content_position(db->capture, &at) == 0)
		frames = wrep_shm_copied(shm, at.frame_count, at.salt) ? 0 : at.frame_count;
	wrep_file_unref(shm);
	return frames;
}

bool wrep_fence_wal_is_used_up(struct wrep_db *db)
{
	bool used_up;

	pthread_mutex_lock(&db->lock);
	used_up = db->sync.wal_hold == WREP_WAL_HELD && frames_in_use(db) == 0;
	pthread_mutex_unlock(&db->lock);
	return used_up;
}

uint32_t wrep_fence_wal_frames(struct wrep_db *db)
{
	int64_t frames;

	pthread_mutex_lock(&db->lock);
	frames = frames_in_use(db);
	pthread_mutex_unlock(&db->lock);
	return frames > 0 ? (uint32_t)frames : 0;
}

static bool has_content(const struct wrep_file *wal) REQUIRES(wal->db->lock)
{
	int dir_fd = wrep_dir_fd(wal->db->w, WREP_WAL), rc;
	struct stat st;

	if (wal->revoked || wal->db->life == WREP_RETIRED)
		return false;
	rc = wal->fd >= 0 ? fstat(wal->fd, &st)
			  : fstatat(dir_fd, wal->name, &st, AT_SYMLINK_NOFOLLOW);
	return rc == 0 && st.st_size > 0;
}

int wrep_fence_last_checkpoint(struct wrep_db *db)
{
	struct wrep_file *wal;
	bool has_frames;
	int rc;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	wal = wrep_db_file(db, WREP_WAL);
	has_frames = wal && has_content(wal);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(wal);
	if (!db->conn && !has_frames) {
		discard_overlay(db);
		return 0;
	}
	rc = close_with_descriptors(db);
	if (!rc && has_frames) {
		rc = wrep_fence_wal_goes(db);
		if (!rc) {
			rc = wrep_db_checkpoint(db, true, NULL, NULL);
			wrep_wal_end_reset(db);
			wrep_db_wal_emptied(db);
		}
	}
	if (rc)
		return rc;
	wrep_db_detach(db);
	return 0;
}

/* While writers pause: is a WAL commit under way, whose lock is worth waiting for? That is free once the commit has its
 * answer, which needs no applier. */
static bool is_awaited(struct wrep_db *db)
{
	bool commits;

	pthread_mutex_lock(&db->lock);
	commits = db->pending && db->local.wal_mode && !db->txn.kind;
	pthread_mutex_unlock(&db->lock);
	return commits && db->w->applier->fences_await_until_ns;
}

/* May the journal's writer be dead? A recall then stops waiting for it. Closing the fence fails while it holds its lock. */
static bool may_be_abandoned(struct wrep_db *db)
{
	bool may;

	pthread_mutex_lock(&db->lock);
	may = db->txn.kind == WREP_TXN_JOURNALED && !db->pending &&
	      db->txn.since_ms + ABANDONED_MS <= wrep_now_ms();
	pthread_mutex_unlock(&db->lock);
	return may && wrep_delegating(db->w);
}

static bool is_damaged(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->local.damaged || db->local.lost;
}

/* Closes the fence unless a writer may go on. True: it is still open, so try again later. */
static bool try_to_close(struct wrep_db *db)
{
	struct wrep *w = db->w;
	const bool waits = wrep_now_ms() < w->applier->fences_not_before_ms ||
			   (fence_waits(db) && !is_awaited(db) && !may_be_abandoned(db));
	const int rc = waits ? -EBUSY : wrep_fence_close(db);

	if (!rc || rc == -EBUSY)
		return rc;
	if (rc == -ENOENT && wrep_salvage_watch(db))
		return true;
	if (!wrep_out_of_descriptors(w, rc, db->name)) {
		wrep_logf(w, 'E', "cannot close the write fence database=%s error=%s", db->name,
			  strerror(-rc));
		/* Raft refuses an outdated commit even without the fence, but a pause needs it. Nobody reads a damaged file. */
		if (!w->applier->fences_await_until_ns || is_damaged(db))
			return false;
	}
	w->applier->fences_not_before_ms = wrep_now_ms() + WREP_FULL_RETRY_MS;
	return true;
}

bool wrep_fence_settle(struct wrep_db *db)
{
	const bool may_write = wrep_db_needs_no_fence(db);
	bool is_missing, lags, plain, kept;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	plain = wrep_db_is_plain(db);
	is_missing = !may_write && db->opens > 0 && db->life == WREP_LIVE &&
		     !wrep_users_lack_sqlite(db) && !wrep_db_is_fenced(db);
	lags = wrep_db_lags(db);
	kept = wrep_db_is_kept(db);
	pthread_mutex_unlock(&db->lock);
	if (plain && !may_write)
		return wrep_plain_settle(db);
	if (kept) /* its transactions go into its difference */
		return is_missing && try_to_close(db);
	if (lags) /* What applies its transactions closes its fence, mostly, and opens it behind the last. */
		return is_missing;
	if (may_write && !wrep_conn_is_veiled(db->conn))
		wrep_db_detach(db);
	return is_missing && try_to_close(db);
}

bool wrep_fence_settle_promptly(struct wrep_db *db, uint64_t await_ns)
{
	const struct wrep_priority priority = wrep_priority_raise();
	bool again;

	assert(!db->w->applier->fences_await_until_ns);
	db->w->applier->fences_await_until_ns = rlog_clock_ns() + await_ns;
	again = wrep_fence_settle(db);
	db->w->applier->fences_await_until_ns = 0;
	wrep_priority_restore(priority);
	return again;
}

/* Only a used database can have or lack a fence. An open lists its database before it asks who may write, and holds the lock
 * until it is counted. So it either sees a change, or is seen here. */
void wrep_fences_settle(struct wrep *w)
{
	struct wrep_db **all = NULL;
	size_t count = 0;
	bool again = wrep_db_all_used(w, &all, &count) < 0;

	for (size_t i = 0; i < count; i++) {
		again |= wrep_fence_settle(all[i]);
		wrep_db_unref(all[i]);
	}
	free(all);
	w->applier->fences_unsettled = settle_all_reserved(w) || again;
}

void wrep_fences_settle_later(struct wrep *w)
{
	assert(wrep_is_applier(w));
	w->applier->fences_unsettled = true;
}

static void run_settle(struct wrep *w, struct wrep_work *work)
{
	(void)work;
	wrep_fences_settle(w);
}

static const struct wrep_work_ops settle_ops = {
	.name = "fences",
	.run = run_settle,
	.is_no_progress = true,
};

void wrep_read_only(struct wrep *w, bool on)
{
	struct wrep_work *work;

	if (atomic_exchange(&w->standing.read_only, on) == on)
		return;
	work = wrep_work_make(sizeof *work, &settle_ops);
	wrep_work_is_sweep(work);
	wrep_queue_push(w->queue, work);
}
