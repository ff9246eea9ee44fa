/* The end of a transaction without a journal.
 *
 * No removal of a journal marks the end of such a transaction. It ends at the writer's fsync or close, which waits for Raft,
 * so that an error still reaches the writer.
 *
 * SQLite with synchronous=OFF never calls fsync, and may keep the file open for good. Its transaction ends when it releases
 * the EXCLUSIVE lock. With cluster locks that call waits for the commit. Otherwise a thread (exclusive.c) commits afterwards, and
 * an error reaches only the log.
 *
 * A commit must hold whole transactions and nothing of the next one. Every write in the overlay was made under EXCLUSIVE and has been
 * answered, so any moment at which the owner lacks that lock is a boundary. Three things prove such a moment:
 *
 *  - The host finds that the writer does not hold the lock, and nothing has been written since it was asked.
 *  - Somebody has locked the bytes of EXCLUSIVE since the last write (wrep_exclusive_released()). The host knows of that
 *    call before the first write that follows it. So each write asks, and the first write of the next transaction waits
 *    until the earlier ones are committed. A process that dies in its next transaction loses only that one.
 *  - Another connection writes.
 *
 * If no boundary is seen, several transactions are committed together at the next one, or at the close. If the owner
 * dies or loses its lock before that, fate.h decides whether its writes hold a commit, and stay.
 *
 * A copier over a database must be alone from its first write to its close. So no application sees half a copy, or keeps cached pages that
 * were replaced: SQLite would notice that only by the counter in page 1, which two files may share. For the same reason other
 * nodes revoke their readers (WREP_COMMIT_REPLACE). The copy must be a complete database by its own header. Otherwise the
 * close fails, and the previous content stays. A copier that is killed commits nothing.
 */
#include "txn/unjournaled.h"

#include <assert.h>
#include <errno.h>
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "closes.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/users.h"
#include "kind/kind.h"
#include "locks.h"
#include "pages/overlay.h"
#include "record/entry.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/base_pages.h"
#include "txn/exclusive.h"
#include "txn/fate.h"
#include "txn/outdated.h"
#include "txn/retry.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/waits.h"

/* The writer of an UNDONE transaction that has neither released its lock nor restored a page for so long keeps the lock. */
#define HELD_MS 10000

bool wrep_unjournaled_is_whole(struct wrep_db *db)
{
	uint32_t page_size, page_count;
	bool whole;

	return db->overlay && db->files[WREP_DB] && !db->txn.failed &&
	       wrep_overlay_shape(db, &page_size, &page_count, &whole) && whole;
}

bool wrep_unjournaled_is_ending(const struct wrep_db *db)
{
	return db->pending && db->pending->trigger == WREP_TRIGGER_CLOSE &&
	       db->txn.kind != WREP_TXN_COPY;
}

void wrep_unjournaled_set_times(struct wrep_db *db, const struct wrep_attr *attr)
{
	if ((attr->valid & WREP_ATTR_TIMES) &&
	    (db->txn.kind == WREP_TXN_COPY || db->txn.kind == WREP_TXN_PLAIN))
		db->writing->times = *attr;
}

/* ---- the commit ---------------------------------------------------------------------------------- */

/* An ordinary file gets its time with the commit, on all nodes. */
static int64_t last_written(const struct wrep_writing *t)
{
	bool set = t->times.valid && t->times.mtime.tv_nsec != UTIME_OMIT;
	struct timespec time = set ? t->times.mtime : t->mtime;

	return (int64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

/* Pages that change nothing may be an outdated commit or a rollback. A failed fsync suits both: COMMIT reports the error, and
 * ROLLBACK ignores it. Otherwise only revocation tells the writer, and those who have read its pages. */
static int refuse_outdated(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op)
	REQUIRES(db->lock)
{
	if (db->txn.differs || trigger != WREP_TRIGGER_SYNC || !op ||
	    op->handle != wrep_txn_owner(db))
		return wrep_txn_abort(db, WREP_ABORT_REVOKING, op, -EIO);
	/* SQLite then discards its cache, as if it had opened the file now. It may repeat the rollback until that succeeds. */
	op->handle->opened_version = db->local.version;
	wrep_txn_drop(db, WREP_TXN_IDLE);
	return -EIO;
}

/* `op` waits for the outcome, and may be NULL. 0: there was nothing to commit. */
static int submit(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op)
	REQUIRES(db->lock)
{
	static const enum wrep_commit_mode modes[] = {
		[WREP_TXN_UNJOURNALED] = WREP_COMMIT_ROLLBACK,
		[WREP_TXN_COPY] = WREP_COMMIT_REPLACE,
		[WREP_TXN_PLAIN] = WREP_COMMIT_PLAIN,
	};
	struct wrep_txn *t = &db->txn;
	const bool copies = t->kind == WREP_TXN_COPY;
	struct wrep_commit *c;
	int rc;

	assert(wrep_txn_lacks_journal(db));
	if (wrep_outdated_refuses_commit(db, trigger == WREP_TRIGGER_SYNC))
		return refuse_outdated(db, trigger, op);
	c = calloc(1, sizeof *c);
	if (!c)
		return -ENOMEM;
	c->mode = modes[t->kind];
	c->trigger = trigger;
	c->joins = t->joins;
	c->may_be_undone = t->kind == WREP_TXN_UNJOURNALED && trigger == WREP_TRIGGER_SYNC;
	c->refused = wrep_txn_abort_refused;
	c->op = op;
	c->copy.is_played = t->is_played;
	if (t->kind == WREP_TXN_PLAIN)
		c->mtime_ns = last_written(db->writing);
	else if (db->writing)
		c->copy.times = db->writing->times;
	db->sender.syncs = trigger == WREP_TRIGGER_SYNC;
	db->sender.lacked_journal |= t->kind == WREP_TXN_UNJOURNALED;
	if (wrep_txn_owner(db))
		wrep_txn_owner(db)->syncs = db->sender.syncs;
	/* Should it be refused: only an SQLite in its fsync still holds the lock, and has been alone with the pages. */
	t->revokes = copies || trigger != WREP_TRIGGER_SYNC;
	rc = wrep_commit_overlay(db, c);
	if (rc >= 0 || wrep_retry_after_refusal(db, op, rc))
		return rc;
	return wrep_txn_abort(db, WREP_ABORT_QUIETLY, op, rc);
}

int wrep_unjournaled_submit(struct wrep_db *db, struct wrep_op *op)
{
	return submit(db, WREP_TRIGGER_SYNC, op);
}

/* What the first bytes say. db->lock held. */
static enum wrep_content content_of(struct wrep_db *db) REQUIRES(db->lock)
{
	uint8_t head[WREP_MAGIC_BYTES];
	ssize_t len = wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, head, sizeof head, 0);

	return len > 0 ? wrep_first_bytes(head, (size_t)len, 0) : WREP_CONTENT_ZEROS;
}

bool wrep_copy_is_unfinished(struct wrep_db *db, uint64_t end)
{
	return db->txn.kind == WREP_TXN_COPY && db->txn.state == WREP_TXN_WRITING &&
	       db->files[WREP_DB] && content_of(db) != WREP_CONTENT_OTHER &&
	       (end < wrep_overlay_size(db->overlay) || !wrep_unjournaled_is_whole(db));
}

/* Does the copy go into an empty file, or bring all pages of a database to one that SQLite has not written? */
static bool is_upload(struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t size = wrep_overlay_size(db->overlay);
	struct wrep_base_header h;

	if (!size)
		return false;
	return !db->state.sum.page_count ||
	       (db->state.is_copy && wrep_base_header(db, true, &h) > 0 && h.page_count &&
		size >= (uint64_t)h.page_count * h.page_size);
}

/* An upload that begins with page 1 alone looks like the first commit of an SQLite without locks. But that commit is complete. */
static bool was_taken_for_sqlite(struct wrep_db *db) REQUIRES(db->lock)
{
	return db->txn.kind == WREP_TXN_UNJOURNALED && !db->state.sum.page_count &&
	       !wrep_hold_is_exclusive(db->txn.lock) && wrep_overlay_has_magic(db) &&
	       !wrep_unjournaled_is_whole(db);
}

/* The content may turn a copy into a regular file, or the reverse (kind/kind.h). */
static void judge_content(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_txn *t = &db->txn;
	const bool copies = t->kind == WREP_TXN_COPY || was_taken_for_sqlite(db);
	struct wrep_kind_facts facts = {
		.kind = copies ? WREP_IS_COPY : WREP_IS_REGULAR,
		.event = WREP_ON_COMMIT,
		.replicates_files = wrep_db_replicates_bytes(db),
		.has_failed = t->failed,
	};

	if (!copies && t->kind != WREP_TXN_PLAIN)
		return;
	facts.is_image = wrep_overlay_is_image(db) && !wrep_any_side_is_taken(db->w, db->name);
	facts.keeps_lock_page = facts.is_image && wrep_overlay_keeps_lock_page(db);
	if (copies) {
		facts.content = content_of(db);
		facts.is_upload = is_upload(db);
	}
	if (wrep_kind_decide(&facts) == facts.kind)
		return;
	t->kind = copies ? WREP_TXN_PLAIN : WREP_TXN_COPY;
	t->is_promoted = !copies;
	if (copies)
		clock_gettime(CLOCK_REALTIME, &db->writing->mtime);
}

/* After a refused fsync SQLite restores what the file holds already, and syncs again. As a commit that would wait for a
 * majority as long as the refused one did, so it is dropped at once. */
static bool drop_rollback(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_handle *owner = wrep_txn_owner(db);

	if (!owner || !owner->refused || db->txn.differs)
		return false;
	wrep_txn_drop(db, WREP_TXN_IDLE);
	return true;
}

int wrep_unjournaled_commit(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op)
{
	struct wrep_txn *t = &db->txn;

	if (t->kind == WREP_TXN_PLAIN && db->life == WREP_REMOVED)
		return 0;  /* it is its holders' alone */
	if (db->pending) { /* the same, by another descriptor */
		if (!op)
			return 0;
		op->next = db->pending->sharers;
		db->pending->sharers = op;
		return WREP_PENDING;
	}
	if (t->state == WREP_TXN_ABORTING ||
	    (t->kind == WREP_TXN_PLAIN && !db->up->flock_admits_commit(db)))
		return wrep_txn_abort(db, WREP_ABORT_QUIETLY, op, -EIO);
	if (!db->files[WREP_DB] || (t->failed && t->kind != WREP_TXN_COPY))
		return wrep_txn_abort(db, WREP_ABORT_REVOKING, op, -EIO);
	if (t->state == WREP_TXN_UNDONE) /* SQLite has rolled back */
		return 0;
	if (drop_rollback(db)) /* it may be a commit (journal_mode=OFF rolls nothing back) */
		return -EIO;
	judge_content(db);
	if (t->kind == WREP_TXN_PLAIN) /* it has sent the pages of a database */
		wrep_streaming_forget(db);
	if (t->kind != WREP_TXN_COPY || wrep_unjournaled_is_whole(db))
		return submit(db, trigger, op);
	wrep_logf(db->w, 'W',
		  "not committed: the content is not a complete SQLite database, or a write failed "
		  "database=%s",
		  db->name);
	/* After truncate(2) no handle's release would abort it. */
	return db->opens && !t->is_promoted ? -EIO
					    : wrep_txn_abort(db, WREP_ABORT_QUIETLY, op, -EIO);
}

/* ---- SQLite releases its lock ----------------------------------------------------------------------- */

static int roll_back_for_death(struct wrep_db *db, bool may_be_read, struct wrep_op *op)
	REQUIRES(db->lock)
{
	const struct wrep_txn *t = &db->txn;

	wrep_logf(db->w, 'I',
		  "a writer without a journal died; its transaction is rolled back database=%s",
		  db->name);
	/* With page 1 an earlier transaction may have ended, and without a lock others may have read this one. */
	may_be_read |= t->failed || t->lock == WREP_HOLD_OPEN ||
		       (db->overlay && wrep_overlay_holds(db->overlay, 0));
	return wrep_txn_abort(db, may_be_read ? WREP_ABORT_REVOKING : WREP_ABORT_QUIETLY, op, 0);
}

/* The writer lives, and would write the rest without its lock, and commit that. */
static int roll_back_for_close(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	wrep_logf(db->w, 'W',
		  "a writer without a journal gave up its lock by closing the database in a "
		  "transaction; it must open the file only through SQLite process=%d database=%s",
		  (int)db->txn.process, db->name);
	return wrep_txn_abort(db, WREP_ABORT_REVOKING, op, 0);
}

/* A reader waits for this in its fstat if the writer was killed, or if its own lock was traced. */
static bool roll_back_if_cut_short(struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_fate fate;
	bool may_be_read;

	if (!wrep_fate_is_cut_short(db))
		return false;
	fate = wrep_fate_of_writer(db);
	may_be_read = fate != WREP_FATE_KILLED && wrep_exclusive_unlock(db) != WREP_UNLOCK_NONE;
	if (fate == WREP_FATE_ALIVE)
		roll_back_for_close(db, NULL);
	else
		roll_back_for_death(db, may_be_read, NULL);
	return true;
}

/* Ends a transaction without an fsync. `op` is its unlock, or NULL if its owner waits for nothing. The next write does not wait for
 * an abort, because the kernel may keep its page locked until the answer. 0: it has ended; WREP_PENDING; -errno. */
static int end_unsynced(struct wrep_db *db, bool released, struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_txn *t = &db->txn;

	db->sender.may_keep_lock &= !released;
	if (t->failed || t->state == WREP_TXN_ABORTING ||
	    (t->state == WREP_TXN_UNDONE && !released))
		return wrep_txn_abort(db, WREP_ABORT_REVOKING, op, -EIO);
	if (roll_back_if_cut_short(db))
		return -EIO;
	if (t->state == WREP_TXN_UNDONE)
		wrep_txn_drop(db, WREP_TXN_IDLE);
	else if (!drop_rollback(db))
		return submit(db, WREP_TRIGGER_CLOSE, op);
	return 0;
}

/* Has the handle's transaction been discarded with the file `f`, while its writer still has EXCLUSIVE? */
static bool is_lost_before_unlock(struct wrep_file *f, const struct wrep_handle *handle)
	REQUIRES(f->db->lock)
{
	const struct wrep_config *config = &f->db->w->config;

	return handle->lost && (f->db->files[WREP_DB] != f || f->db->life != WREP_LIVE) &&
	       config->host.lock_holder(config->host_ctx, f, WREP_SHARED_FIRST);
}

bool wrep_unlock_commits(const struct wrep_lock_request *r)
{
	struct wrep_file *f = wrep_file_now(r->file);

	if (f->kind != WREP_DB || r->owner.is_daemon || r->command == WREP_LOCK_TEST ||
	    r->lock.type == F_WRLCK || r->lock.bytes.first > WREP_SHARED_FIRST ||
	    r->lock.bytes.last < WREP_SHARED_FIRST)
		return false;
	LOCK_SCOPE(f->db->lock);
	return r->owner.handle->writes ? f->db->txn.kind == WREP_TXN_UNJOURNALED
				       : is_lost_before_unlock(f, r->owner.handle);
}

static int commit_at_unlock(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_txn *t = &db->txn;

	if (!op->handle->writes || t->kind != WREP_TXN_UNJOURNALED)
		return op->handle->lost ? -EIO : 0;
	if (db->pending || !db->files[WREP_DB])
		return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
	/* No COMMIT leaves an incomplete database. A ROLLBACK with journal_mode=OFF can. */
	if (t->state == WREP_TXN_WRITING && !t->failed && !wrep_unjournaled_is_whole(db))
		return 0;
	return end_unsynced(db, true, op);
}

int wrep_unlock_commit(const struct wrep_lock_request *r, struct wrep_op *op)
{
	struct wrep_db *db = wrep_file_now(r->file)->db;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = commit_at_unlock(db, op);
	wrep_txn_unlock(db);
	return rc;
}

int wrep_unjournaled_yield(struct wrep_db *db, bool released, struct wrep_op *op)
{
	const int rc = end_unsynced(db, released, NULL);

	return rc < 0 ? rc : wrep_wait_decided(op, db);
}

/* A child may keep the handle of a writer that has died. */
static bool has_died_unseen(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	return wrep_fate_is_unseen(db) && db->txn.process &&
	       (wrep_fate_of_writer(db) == WREP_FATE_KILLED ||
		config->host.has_ended(config->host_ctx, db->txn.process));
}

bool wrep_unjournaled_look(struct wrep_db *db)
{
	const struct wrep_txn *t = &db->txn;
	bool released, goes_on;

	if (t->kind != WREP_TXN_UNJOURNALED || t->state == WREP_TXN_ABORTING || db->pending ||
	    !db->files[WREP_DB])
		return false;
	/* Only the absence of a lock that was seen proves anything. */
	released = wrep_exclusive_released(db) || has_died_unseen(db) ||
		   (t->lock > WREP_HOLD_OPEN &&
		    wrep_hold_of(db->w, t->process, db->files[WREP_DB]) == WREP_HOLD_OPEN);
	if (released && wrep_fate_is_unseen(db) && wrep_fate_of_writer(db) != WREP_FATE_ALIVE)
		wrep_fate_undo_unfinished(db);
	if (t->state == WREP_TXN_UNDONE)
		goes_on = !released && wrep_now_ms() - t->since_ms < HELD_MS;
	else
		goes_on = !released || !(t->failed || wrep_unjournaled_is_whole(db) ||
					 wrep_fate_is_cut_short(db));
	if (!goes_on)
		end_unsynced(db, released, NULL);
	else if (!released)
		wrep_fate_note_pause(db);
	return goes_on;
}

bool wrep_unjournaled_tick(struct wrep_db *db)
{
	bool goes_on;

	pthread_mutex_lock(&db->lock);
	goes_on = wrep_unjournaled_look(db);
	wrep_txn_unlock(db);
	return goes_on;
}

void wrep_unjournaled_abandoned(struct wrep_db *db)
{
	wrep_fate_undo_unfinished(db);
	if (roll_back_if_cut_short(db))
		return;
	wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, NULL);
}

/* ---- the node gives up writing ---------------------------------------------------------------------- */

struct idle_commit {
	struct wrep_op op; /* first */
	sem_t ended;
};

static void idle_commit_done(struct wrep_op *op, int result)
{
	sem_post(&((struct idle_commit *)op)->ended);
}

void wrep_commit_idle_writers(struct wrep *w)
{
	struct wrep_db *db;

	WREP_EACH_DB(db, w) {
		struct idle_commit c = {.op.done = idle_commit_done};
		int rc = 0;

		if (wrep_unjournaled_tick(db)) /* its writer may have paused just now */
			usleep(WREP_PAUSE_MS * 1000);
		sem_init(&c.ended, 0, 0);
		pthread_mutex_lock(&db->lock);
		if (wrep_unjournaled_look(db) ? wrep_fate_is_idle(db)
					      : wrep_unjournaled_is_ending(db))
			rc = wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, &c.op);
		wrep_txn_unlock(db);
		if (rc == WREP_PENDING)
			TEMP_FAILURE_RETRY(sem_wait(&c.ended));
		sem_destroy(&c.ended);
	}
}

/* ---- a descriptor is closed ------------------------------------------------------------------------- */

static int flush_copy(struct wrep_db *db, pid_t process, struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;
	const struct wrep_txn *t = &db->txn;

	if (db->pending || !process || !t->process)
		return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
	if (process == t->process && config->host.is_killed(config->host_ctx, op->tid)) {
		wrep_logf(db->w, 'W',
			  "not committed: the writer was killed before it closed the file "
			  "database=%s",
			  db->name);
		return wrep_txn_abort(db, WREP_ABORT_REVOKING, op, -EIO);
	}
	/* Emptied when it was opened, and moved to another descriptor, as a shell does: what replaces the
	 * content is yet to come. And what a child of the writer inherited says nothing. */
	if ((!t->written || process != t->process) &&
	    wrep_hold_of(db->w, t->process, db->files[WREP_DB]) >= WREP_HOLD_OPEN)
		return 0;
	return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
}

/* Does the writer hold its lock? The kernel reports a close before it drops the locks. db->lock held, and released while
 * the host looks. */
static bool holds_lock(struct wrep_db *db, const struct wrep_op *op) UNCHECKED
{
	const struct wrep_config *config = &db->w->config;
	const struct wrep_txn *t = &db->txn;
	const pid_t writer = t->lock == WREP_HOLD_POSIX ? t->process : -1;
	struct wrep_file *f;
	pid_t holder;

	if (t->lock != WREP_HOLD_POSIX && t->lock != WREP_HOLD_OFD)
		return config->host.is_killed(config->host_ctx, op->tid);
	f = wrep_file_ref(db->files[WREP_DB]);
	pthread_mutex_unlock(&db->lock);
	holder = config->host.lock_holder(config->host_ctx, f, WREP_SHARED_FIRST);
	wrep_file_unref(f);
	pthread_mutex_lock(&db->lock);
	return holder == writer;
}

/* The kernel drops the process's POSIX locks when the close is answered, and SQLite lets the process's other connections take
 * new ones meanwhile. They would go on without those locks, so only the close of the last descriptor waits for Raft. */
static int commit_at_close(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const bool has_other_descriptor =
		db->txn.lock == WREP_HOLD_POSIX && db->files[WREP_DB] &&
		wrep_hold_of(db->w, op->tid, db->files[WREP_DB]) >= WREP_HOLD_OPEN;
	const int rc =
		wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, has_other_descriptor ? NULL : op);

	return has_other_descriptor && rc == WREP_PENDING ? 0 : rc;
}

static int flush_sqlite(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_txn *t = &db->txn;
	const struct wrep_txn before = *t;
	const bool holds = !db->pending && t->state != WREP_TXN_ABORTING && holds_lock(db, op);

	/* The transaction may have ended meanwhile. Writes without that lock are those of a later one. */
	if (t->kind != WREP_TXN_UNJOURNALED || t->process != before.process ||
	    (!holds && (t->since_ms != before.since_ms || t->write_count != before.write_count)))
		return op->handle->lost ? -EIO : 0;
	if (db->pending || t->state == WREP_TXN_ABORTING || !holds ||
	    (wrep_exclusive_released(db) && wrep_unjournaled_is_whole(db)))
		return commit_at_close(db, op);
	const struct wrep_config *config = &db->w->config;
	const bool lives = wrep_hold_of(db->w, op->tid, db->files[WREP_DB]) != WREP_HOLD_NONE;
	const bool has_exited = !lives && !config->host.is_killed(config->host_ctx, op->tid);

	if (!lives)
		wrep_fate_undo_unfinished(db);
	if (wrep_fate_holds_commit(db, has_exited))
		return commit_at_close(db, op);
	return lives ? roll_back_for_close(db, op) : roll_back_for_death(db, false, op);
}

/* The daemon's own lock table can tell an OFD lock from a POSIX lock only once its process closes a descriptor. */
static void recognize_ofd_lock(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	if (config->cluster_locks && db->txn.lock == WREP_HOLD_POSIX && db->files[WREP_DB] &&
	    config->host.lock_holder(config->host_ctx, db->files[WREP_DB], WREP_SHARED_FIRST) < 0)
		db->txn.lock = WREP_HOLD_OFD;
}

int wrep_unjournaled_flush(struct wrep_db *db, struct wrep_op *op)
{
	const struct wrep_txn *t = &db->txn;

	switch (t->kind) {
	case WREP_TXN_COPY:
		if (!wrep_handle_may_write(op->handle))
			break;
		return flush_copy(db, wrep_users_process_of(db, op->tid), op);
	case WREP_TXN_UNJOURNALED:
		recognize_ofd_lock(db);
		if (db->w->config.cluster_locks && wrep_opens_as(op->handle->flags, WREP_SQLITE) &&
		    !op->handle->writes && !db->pending)
			break; /* the writer keeps its lock: see wrep_locks_close() */
		/* Closing any descriptor ends a process's POSIX locks. A child's close ends none. */
		if ((op->handle->writes || t->lock == WREP_HOLD_POSIX) &&
		    wrep_users_process_of(db, op->tid) == t->process)
			return flush_sqlite(db, op);
		break;
	case WREP_TXN_PLAIN: /* file/regular.c commits it */
	case WREP_TXN_NONE:
	case WREP_TXN_JOURNALED:
		break;
	}
	return 0;
}

/* ---- copies -------------------------------------------------------------------------------------- */

int wrep_copy_refuse(struct wrep_db *db, const char *reason)
{
	wrep_logf(db->w, 'W', "write refused: %s database=%s", reason, db->name);
	return -EBUSY;
}

int wrep_copy_begin(struct wrep_db *db)
{
	const char *reason = NULL;

	if (!wrep_db_is_current(db) || db->pending)
		reason = "a transaction is being written into the file; try again";
	else if (wrep_journal_is_hot(db))
		reason = "its -journal holds an unfinished transaction; let SQLite roll it back "
			 "first: sqlite3 DB 'SELECT * FROM sqlite_schema'";
	else if (wrep_wal_has_frames(db))
		reason =
			"its -wal may hold transactions; let SQLite checkpoint them first: sqlite3 "
			"DB 'PRAGMA wal_checkpoint(TRUNCATE)'";
	return reason ? wrep_copy_refuse(db, reason) : wrep_txn_begin(db, WREP_TXN_COPY);
}
