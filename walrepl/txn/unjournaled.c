/* A database file that is written without a journal.
 *
 * Two kinds of writers do that. SQLite with journal_mode MEMORY or OFF, under its EXCLUSIVE lock; and
 * programs that know nothing of SQLite (cp, rsync, truncate), which take no lock at all. No removal of
 * a journal tells where such a transaction ends. So what they write gathers in the overlay, as under a
 * journal, and it is one transaction up to the writer's fsync of the database, or its close of it, which
 * waits for Raft: there an error still reaches who caused it.
 *
 * SQLite with synchronous=OFF never calls fsync, and a connection may stay open for good. There the end of a
 * transaction is the release of the EXCLUSIVE lock, and nobody waits for its commit: a thread (exclusive.c)
 * commits the session when it learns of it. An error then reaches nobody but the log.
 *
 * A commit must hold whole transactions, nothing of the next one. Everything in the overlay was written under
 * EXCLUSIVE, by writes that have been answered. So if nobody who wrote it holds the lock at some moment, all
 * that was written before that moment is whole transactions. Two things prove such a moment.
 *  - The writer is asked for (wrep_unjournaled_tick()), and does not hold the lock. db->lock is held, so nothing
 *    has been written since.
 *  - Somebody got EXCLUSIVE since the last write (wrep_exclusive_retaken()): it was free just before. The host
 *    tells of that before the first write that is made under it, because its record is there before the
 *    lock call returns. So it is asked for at each write, and a write that comes behind such a call belongs
 *    to the next transaction: it waits until the former ones are committed, and is tried again (SQLite does,
 *    on EINTR). A process that writes all the time is caught there, and one that dies in the middle of its
 *    next transaction takes nothing along but that.
 * A transaction whose writes came before the host told of lock calls, or whose call was lost, shows no such
 * moment; then several are committed together, at the next one. What is written in several pieces, because
 * the cache spills, is written under one lock, taken once.
 *
 * Before another process, or the same one in WAL mode, builds on a session, it is committed in the same way.
 * So what a process has released does not hang on what becomes of another. With locking_mode=EXCLUSIVE, or
 * where the writer cannot be asked for, the close commits.
 *
 * Who takes no locks must be alone: nobody else may have the file open when it begins, and nobody gets
 * it open until it has ended. So no application ever sees half a copy, nor keeps pages in its cache
 * that were replaced beneath it: SQLite would notice only by a counter in page 1, and two files may well
 * have the same one. For that reason the other nodes, where applications may have the former content open,
 * make them lose it (WREP_COMMIT_REPLACE). What a closed copy left must be a database, whole by its own
 * header; else the close fails, and the former content stays, on all nodes.
 *
 * Only its end tells whether it is all there, so who is killed before has written nothing.
 *
 * When a write under EXCLUSIVE fails the session is undone before the writer hears of it (undone.c).
 *
 * A refused or unknown outcome is -EIO, and the overlay is taken back, on the applier, since the
 * kernel's cache has to forget it too. Who still holds EXCLUSIVE then (fsync) saw it alone. Otherwise
 * others may have read it since: all lose the file, and open it again. The same where leadership goes while
 * the overlay is there. A process that dies under its EXCLUSIVE lock was in the middle of a transaction, of
 * which nothing is left; SQLite alone would leave half of it.
 */
#include "txn/unjournaled.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/departure.h"
#include "db/pin.h"
#include "db/table.h"
#include "db/users.h"
#include "pages/overlay.h"
#include "record/entry.h"
#include "sqlite/file_format.h"
#include "sqlite/first_bytes.h"
#include "txn/commit.h"
#include "txn/discard.h"
#include "txn/exclusive.h"
#include "txn/intent.h"
#include "txn/kept_attr.h"
#include "txn/losses.h"
#include "txn/revert.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/stray_copy.h"
#include "txn/super_journal.h"
#include "txn/undone.h"

#define PAIR_MS 60000 /* what is closed that long after a copy is not of the same copy */

/* What is not known (-1, 0: of another pid namespace) may be the same. */
static bool is_same(pid_t holder, pid_t process)
{
	return holder == process || holder < 0 || !process;
}

/* The process that holds EXCLUSIVE, or 0; -1: one that is not known here. */
static pid_t lock_holder(struct wrep_db *db)
{
	struct wrep *w = db->w;

	return w->config.host.lock_holder(w->config.host_ctx, db->files[WREP_DB],
					  WREP_SHARED_FIRST);
}

static int refuse(struct wrep_db *db, const char *reason)
{
	wrep_logf(db->w, 'W', "write refused: %s database=%s", reason, db->name);
	return -EBUSY;
}

static void begin(struct wrep_db *db, enum wrep_writer writer, pid_t process)
{
	if (db->unjournaled.writer == writer) {
		db->unjournaled.process = process; /* the next one, before the last has closed */
		return;
	}
	db->unjournaled = (struct wrep_unjournaled){
		.writer = writer,
		.process = process,
		.sequence = db->unjournaled.sequence + 1,
		.undoes = db->unjournaled.failed && writer == WREP_WRITER_LOCKED,
	};
	if (writer == WREP_WRITER_LOCKED)
		wrep_exclusive_begin(db);
}

/* Somebody who takes no locks begins to write, or has opened the file to replace what is in it; nobody
 * else has it open. */
static int begin_alone(struct wrep_db *db, pid_t process)
{
	if (db->local_version != db->state.version || db->pending)
		return refuse(db, "a transaction is on its way into the file; try again");
	if (wrep_journal_is_hot(db))
		return refuse(db, "its -journal holds what undoes an unfinished transaction; let "
				  "SQLite do that first: sqlite3 DB 'SELECT * FROM sqlite_schema'");
	if (wrep_wal_has_frames(db))
		return refuse(db, "its -wal may hold transactions; let SQLite take them into the "
				  "file first: sqlite3 DB 'PRAGMA wal_checkpoint(TRUNCATE)'");
	begin(db, WREP_WRITER_ALONE, process);
	return 0;
}

/* Is what the overlay holds a database by its own header, and all of it was written? SQLite leaves nothing
 * else when it releases its lock. db->lock held. */
static bool is_whole(struct wrep_db *db)
{
	uint32_t page_size, page_count;
	bool whole;

	return db->overlay && db->files[WREP_DB] && !db->unjournaled.broken &&
	       wrep_overlay_shape(db, &page_size, &page_count, &whole) && whole;
}

/* Has a transaction of the session ended, and the next one not written yet? As far as is told. db->lock
 * held. */
static bool is_at_an_end(struct wrep_db *db)
{
	return wrep_exclusive_retaken(db) && is_whole(db);
}

/* Who copies over a database takes no lock, so no fence keeps him from beginning. db->lock held. */
static bool may_begin(const struct wrep_db *db)
{
	return wrep_writers_may_begin(db->w) && !db->fenced;
}

/* The applier takes the session back, and tells `op`, which may be NULL, then. db->lock held. */
static int take_back(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op, int result)
	REQUIRES(db->lock);

static int take_back(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op, int result)
{
	wrep_revert_later(db, &(struct wrep_revert){.sequence = db->unjournaled.sequence,
						    .trigger = trigger,
						    .op = op,
						    .result = result});
	return WREP_PENDING;
}

static int refuse_follower(struct wrep_db *db)
{
	wrep_commit_log_refused(db, WREP_REFUSED_NO_LEADER);
	return -EROFS;
}

int wrep_unjournaled_admit(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	struct wrep_unjournaled *d = &db->unjournaled;
	bool hot = db->overlay ? !d->writer || wrep_journal_is_hot(db) : wrep_journal_is_hot(db);
	pid_t process, holder, tid = op->tid;
	int rc;

	if (d->writer == WREP_WRITER_ALONE) { /* the one descriptor that there is */
		if (!d->written || d->tid != tid)
			d->process = wrep_users_process_of(db, tid);
		d->written = true;
		d->tid = tid;
		return 0;
	}
	if (wrep_is_undone(db) &&
	    !wrep_undone_forget(db, wrep_exclusive_retaken(db) ||
					    wrep_users_process_of(db, tid) != d->process))
		return -EIO;
	if (d->writer && is_at_an_end(db))
		return WREP_PENDING;
	/* Nobody who minds the fence comes here; who had begun before it closed is refused at once, and not only at
	 * his commit: what gathers in the overlay is what everybody else on this node reads. */
	if (hot && !wrep_db_may_write(db)) {
		wrep_intent_refused(db);
		return refuse_follower(db);
	}
	if (tid && tid == db->locker_tid && (hot || d->writer)) {
		process = d->process;
	} else if (!tid && hot) {
		/* Of another pid namespace: /proc/locks does not show his locks. The journal tells that he is an SQLite. */
		process = 0;
	} else {
		process = wrep_users_process_of(db, tid);
		holder = lock_holder(db);
		if (holder && is_same(holder, process) && d->writer &&
		    !is_same(d->process, process))
			return WREP_PENDING;
		if (!holder || !is_same(holder, process)) {
			if (db->opens > 1 && !wrep_departure_late(op))
				return -EAGAIN;
			if (db->opens > 1 || (db->overlay && !hot))
				return refuse(db, "an application has the database open; copy into "
						  "it with: sqlite3 DB '.restore FILE'");
			if (hot) { /* SQLite without locks (nolock=1) */
				db->overlay_tid = tid;
				return 0;
			}
			if (!may_begin(db))
				return refuse_follower(db);
			rc = begin_alone(db, process);
			d->written = !rc;
			d->tid = tid;
			return rc;
		}
		db->locker_tid = tid;
	}
	db->overlay_tid = tid;
	if (hot) /* its removal commits what went before as well */
		d->writer = WREP_WRITER_NONE;
	else if (!wrep_db_may_write(db))
		return refuse_follower(db);
	else if (!d->writer && wrep_exclusive_must_wait(db))
		return WREP_PENDING;
	else if (!d->writer || d->process != process)
		begin(db, WREP_WRITER_LOCKED, process);
	return 0;
}

int wrep_unjournaled_admit_open(struct wrep_file *f, int flags, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	int rc;

	/* Who has it alone may be about to close it: what failed is thrown away with the RELEASE only. */
	if (db->unjournaled.writer == WREP_WRITER_ALONE)
		return wrep_departure_late(op) ? -EBUSY : -EAGAIN;
	if (!(flags & O_TRUNC))
		return 0;
	if (!may_begin(db))
		return -EROFS;
	if (db->opens && !wrep_departure_late(op))
		return -EAGAIN;
	if (db->opens || db->overlay)
		return refuse(db, "an application has the database open; copy into it with: "
				  "sqlite3 DB '.restore FILE'");
	rc = begin_alone(db, wrep_users_process_of(db, op->tid));
	if (!rc)
		rc = wrep_overlay_begin(f);
	if (!rc)
		rc = wrep_overlay_truncate(db->overlay, 0);
	if (rc)
		wrep_db_drop_overlay(db);
	return rc;
}

void wrep_unjournaled_set_times(struct wrep_db *db, const struct wrep_attr *attr)
{
	if ((attr->valid & WREP_ATTR_TIMES) && (db->unjournaled.writer == WREP_WRITER_ALONE ||
						db->unjournaled.writer == WREP_WRITER_PLAIN))
		db->unjournaled.times = *attr;
}

/* ---- the end of a session ------------------------------------------------------------------------ */

/* As struct wrep_commit says: the session is taken back first. */
static void refused(struct wrep_commit *c, int result)
{
	/* The pages of the other writers may be locked in the kernel's cache, which is to be emptied before the
	 * others are told. */
	wrep_commit_tell_writers(c, -EIO);
	wrep_revert_queue(c->db, &(struct wrep_revert){.sequence = c->session,
						       .trigger = c->trigger,
						       .commit = c,
						       .result = result});
}

/* An ordinary file gets its time with the commit, on all nodes. */
static int64_t last_written(const struct wrep_db *db)
{
	const struct wrep_attr *times = &db->unjournaled.times;
	bool set = times->valid && times->mtime.tv_nsec != UTIME_OMIT;
	struct timespec t = set ? times->mtime : db->plain.mtime;

	return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

/* What the session holds. NULL: no memory. db->lock held. */
static struct wrep_commit *new_commit(struct wrep_db *db, enum wrep_trigger trigger)
{
	static const enum wrep_commit_mode modes[] = {
		[WREP_WRITER_LOCKED] = WREP_COMMIT_ROLLBACK,
		[WREP_WRITER_ALONE] = WREP_COMMIT_REPLACE,
		[WREP_WRITER_PLAIN] = WREP_COMMIT_PLAIN,
	};
	const struct wrep_unjournaled *d = &db->unjournaled;
	struct wrep_commit *c = calloc(1, sizeof *c);

	if (!c)
		return NULL;
	c->mode = modes[d->writer];
	c->trigger = trigger;
	c->session = d->sequence;
	c->refused = refused;
	if (c->mode == WREP_COMMIT_PLAIN)
		c->mtime_ns = last_written(db);
	else if (!d->strays) /* with them it is not the file whose time the copier has set */
		c->times = d->times;
	c->strays = d->strays;
	db->syncs = trigger == WREP_TRIGGER_SYNC;
	return c;
}

/* As wrep_commit_overlay(); but what is refused at once is taken back, for which `op` waits. */
static int submit(struct wrep_db *db, struct wrep_commit *c, struct wrep_op *op) REQUIRES(db->lock);

static int submit(struct wrep_db *db, struct wrep_commit *c, struct wrep_op *op)
{
	enum wrep_trigger trigger = c->trigger;
	bool copied = c->mode == WREP_COMMIT_REPLACE, strays = c->strays;
	int rc = wrep_commit_overlay(db, c);

	if (rc == 0 && copied) /* the same as before */
		wrep_unjournaled_copied(db, db->local_index, strays);
	if (rc < 0) {
		db->unjournaled.refused = true;
		take_back(db, trigger, op, rc);
	}
	return rc < 0 && op ? WREP_PENDING : rc;
}

/* What the session's first bytes say. db->lock held. */
static enum wrep_content content_of(struct wrep_db *db)
{
	uint8_t head[WREP_MAGIC_BYTES];
	ssize_t len = wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, head, sizeof head, 0);

	return len > 0 ? wrep_first_bytes(head, (size_t)len, 0) : WREP_CONTENT_ZEROS;
}

/* Who takes no locks has put something else in the place of a database: an ordinary file from now on. (What begins with
 * zeros may be a copy that was given up.) db->lock held. */
static bool is_other_content(struct wrep_db *db)
{
	return db->w->config.replicates_files && !db->unjournaled.broken && db->overlay &&
	       content_of(db) == WREP_CONTENT_OTHER;
}

/* The other way round: an ordinary file was written over with all of a database. What is not whole yet stays an ordinary
 * file, and is looked at again when more has come. (So does what is written over one of more than 1 GiB: the checksum of a
 * database knows no page where SQLite locks, and could not drop the one that it has.) db->lock held. */
static bool is_database_now(struct wrep_db *db)
{
	return is_whole(db) && content_of(db) == WREP_CONTENT_DATABASE &&
	       db->state.sum.page_count < wrep_lock_page(WREP_PLAIN_PAGE_BYTES);
}

/* Is the session but the rollback of what failed before it? SQLite writes by its journal in memory what the file
 * holds already, and syncs, newer versions twice. As a commit it would wait for a majority as long as that one did.
 * So it is forgotten, at once: the kernel keeps nothing else of it. db->lock held. */
static bool drop_rollback(struct wrep_db *db)
{
	struct wrep_unjournaled *d = &db->unjournaled;

	if (!d->undoes || db->intent.differed)
		return false;
	wrep_db_drop_overlay(db);
	d->failed = true; /* the next one may be the same */
	return true;
}

int wrep_unjournaled_commit(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op)
{
	struct wrep_unjournaled *d = &db->unjournaled;
	struct wrep_commit *c;
	uint32_t page_size, page_count;
	bool whole, alone = d->writer == WREP_WRITER_ALONE;

	if (d->writer == WREP_WRITER_PLAIN && db->life == WREP_REMOVED)
		return 0;  /* it is its holders' alone */
	if (db->pending) { /* the same, by another descriptor */
		if (!op)
			return 0;
		op->next = db->pending->sharers;
		db->pending->sharers = op;
		return WREP_PENDING;
	}
	if (d->refused)
		return op ? take_back(db, trigger, op, -EIO) : -EIO;
	if (d->broken && !alone)
		return take_back(db, WREP_TRIGGER_CLOSE, op, -EIO);
	if (wrep_is_undone(db)) /* SQLite has rolled back */
		return 0;
	if (drop_rollback(db)) /* it may be a commit (journal_mode=OFF rolls nothing back) */
		return -EIO;
	if (alone && is_other_content(db)) {
		alone = false;
		d->writer = WREP_WRITER_PLAIN;
		clock_gettime(CLOCK_REALTIME, &db->plain.mtime);
	} else if (d->writer == WREP_WRITER_PLAIN && is_database_now(db)) {
		alone = true;
		d->writer = WREP_WRITER_ALONE;
	}
	if (alone && !d->broken && wrep_strays_play(db, &d->strays))
		d->broken = true;
	if (alone &&
	    (d->broken || !wrep_overlay_shape(db, &page_size, &page_count, &whole) || !whole)) {
		wrep_logf(
			db->w, 'W',
			"not committed: what was written is no SQLite database, or not all of one, "
			"or a write failed database=%s",
			db->name);
		if (db->opens)
			return -EIO;
		/* By truncate(2): no descriptor's end takes it back. */
		d->ending = true;
		return take_back(db, WREP_TRIGGER_NONE, op, -EIO);
	}
	c = new_commit(db, trigger);
	if (!c)
		return -ENOMEM;
	c->op = op;
	return submit(db, c, op);
}

void wrep_unjournaled_copied(struct wrep_db *db, uint64_t index, bool strays)
{
	db->copied.index = index;
	db->copied.strays = strays;
	db->copied.at_ms = wrep_now_ms();
	wrep_strays_played(db, index);
}

bool wrep_unjournaled_is_copy(const struct wrep_db *db, uint64_t played_index)
{
	return db->copied.index && (!db->copied.strays || db->copied.index == played_index) &&
	       db->copied.index == db->local_index && db->local_version == db->state.version &&
	       db->life == WREP_LIVE && db->files[WREP_DB] && !db->overlay && !db->pending &&
	       wrep_db_may_write(db) && wrep_now_ms() - db->copied.at_ms < PAIR_MS;
}

int wrep_unjournaled_take_strays(struct wrep_db *db, struct wrep_op *op)
{
	struct stat st;
	int rc = wrep_db_pin(db, false);

	if (rc)
		return rc;
	rc = fstat(db->files[WREP_DB]->fd, &st) < 0 ? -errno : begin_alone(db, 0);
	if (!rc)
		rc = wrep_overlay_begin(db->files[WREP_DB]);
	if (!rc) { /* where they are empty the file keeps the times of the copy */
		db->unjournaled.times = (struct wrep_attr){.valid = WREP_ATTR_TIMES,
							   .atime = st.st_atim,
							   .mtime = st.st_mtim};
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
	}
	wrep_db_unpin(db);
	return rc;
}

bool wrep_unjournaled_is_ending(const struct wrep_db *db)
{
	return db->pending && db->pending->trigger == WREP_TRIGGER_CLOSE &&
	       db->unjournaled.writer != WREP_WRITER_ALONE;
}

/* Commit the session, whose writer waits for nothing; `writer`, or NULL, is the next. 0: there was nothing to
 * commit; WREP_PENDING; -errno. */
static int commit_unasked(struct wrep_db *db, struct wrep_op *writer) REQUIRES(db->lock);

static int commit_unasked(struct wrep_db *db, struct wrep_op *writer)
{
	struct wrep_commit *c;

	if (db->unjournaled.broken)
		return wrep_lose_session(db);
	if (drop_rollback(db))
		return 0;
	c = new_commit(db, WREP_TRIGGER_CLOSE);
	if (!c)
		return -ENOMEM;
	if (writer)
		writer->next = NULL;
	c->writers = writer;
	return submit(db, c, NULL);
}

int wrep_unjournaled_put_off(struct wrep_db *db, struct wrep_op *op)
{
	int rc;

	if (wrep_is_undone(db))
		rc = wrep_undone_forget(db, wrep_exclusive_retaken(db)) ? 0 : wrep_lose_session(db);
	else
		rc = db->unjournaled.writer ? commit_unasked(db, op) : wrep_exclusive_wait(db, op);
	return rc ? rc : -EINTR;
}

bool wrep_unjournaled_tick(struct wrep_db *db)
{
	struct wrep_host *host = &db->w->config.host;
	struct wrep_unjournaled *d = &db->unjournaled;
	struct wrep_file *f;
	bool goes_on;

	pthread_mutex_lock(&db->lock);
	f = db->files[WREP_DB];
	goes_on = d->writer == WREP_WRITER_LOCKED && !d->ending && !db->pending && f;
	if (goes_on) {
		bool released = wrep_exclusive_retaken(db) ||
				!host->may_hold_lock(db->w->config.host_ctx, d->process, f,
						     WREP_SHARED_FIRST);

		if (wrep_is_undone(db)) {
			goes_on = !wrep_undone_end(db, released);
		} else {
			goes_on = !released || !(d->broken || is_whole(db));
			if (!goes_on)
				commit_unasked(db, NULL);
		}
	}
	wrep_txn_unlock(db);
	return goes_on;
}

/* Is it a thread of who holds EXCLUSIVE? What a dead one left in the overlay nobody commits by syncing the
 * file. db->lock held. */
static bool is_writer(struct wrep_db *db, pid_t tid)
{
	pid_t holder;

	if (tid && tid == db->locker_tid)
		return true;
	holder = lock_holder(db);
	return holder && holder == wrep_users_process_of(db, tid);
}

int wrep_unjournaled_sync(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	struct wrep_unjournaled *d = &db->unjournaled;
	int rc = 0;

	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (f->lost || wrep_losses_tell(f, op->tid))
		rc = -EIO;
	else if (d->writer && db->files[WREP_DB] == f &&
		 (d->writer == WREP_WRITER_ALONE || d->writer == WREP_WRITER_PLAIN ||
		  op->tid == db->locker_tid || wrep_users_process_of(db, op->tid) == d->process))
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, op);
	else if (db->files[WREP_DB] == f && db->overlay && is_writer(db, op->tid))
		rc = wrep_super_sync(db, op);
	wrep_txn_unlock(db);
	return rc;
}

/* The session of one who takes no locks. */
static int flush_alone(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

static int flush_alone(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	struct wrep_unjournaled *d = &db->unjournaled;
	pid_t process = wrep_users_process_of(db, op->tid);

	if (db->pending || !process || !d->process)
		return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
	if (process == d->process && host->is_killed(ctx, op->tid)) {
		d->ending = true;
		wrep_logf(db->w, 'W',
			  "not committed: who wrote was killed before it had closed what it wrote "
			  "database=%s",
			  db->name);
		return take_back(db, WREP_TRIGGER_CLOSE, op, -EIO);
	}
	/* Emptied when it was opened, and moved to another descriptor, as a shell does: what replaces the
	 * content is yet to come. And what a child of the writer inherited says nothing. */
	if ((!d->written || process != d->process) &&
	    host->has_open(ctx, d->process, db->files[WREP_DB]))
		return 0;
	return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
}

int wrep_unjournaled_flush(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_unjournaled *d = &db->unjournaled;
	pid_t holder;
	bool mine;

	/* (A new file that has lost all of its content is no ordinary one any more.) */
	if (!op->reads && wrep_losses_tell(f, op->tid))
		return -EIO;
	if (wrep_db_is_plain(db) && db->files[WREP_DB] == f) {
		if (op->reads)
			return 0;
		return d->writer ? wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op) : 0;
	}
	mine = d->writer && db->files[WREP_DB] == f &&
	       (d->writer == WREP_WRITER_ALONE || wrep_users_process_of(db, op->tid) == d->process);

	if (!mine)
		return f->lost ? -EIO : 0;
	if (d->writer == WREP_WRITER_ALONE)
		return flush_alone(db, op);
	holder = db->pending ? 0 : lock_holder(db);
	if (!holder || !is_same(holder, d->process) || is_at_an_end(db))
		return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
	d->ending = true;
	/* It lives, and has closed another descriptor, by which its locks go. It would write the rest, and commit that. */
	if (db->w->config.host.may_have_open(db->w->config.host_ctx, op->tid, f)) {
		wrep_logf(
			db->w, 'W',
			"a writer without a journal gave up its lock by closing the database in a "
			"transaction; it is to open the file through SQLite only process=%d database=%s",
			(int)d->process, db->name);
		return take_back(db, WREP_TRIGGER_CLOSE, op, 0);
	}
	wrep_logf(db->w, 'I',
		  "a writer without a journal died; its transaction is rolled back database=%s",
		  db->name);
	return take_back(db,
			 d->broken || wrep_session_may_have_ended(db) ? WREP_TRIGGER_CLOSE
								      : WREP_TRIGGER_NONE,
			 op, 0);
}

void wrep_unjournaled_released(struct wrep_db *db)
{
	db->locker_tid = 0;
	if (!db->opens)
		wrep_losses_forget(db);
	if (db->opens || !db->unjournaled.writer || db->unjournaled.ending || db->pending ||
	    db->unjournaled.writer ==
		    WREP_WRITER_PLAIN) /* plain.c commits what came by a mapping */
		return;
	db->unjournaled.ending = true;
	take_back(db, WREP_TRIGGER_NONE, NULL, 0);
}

void wrep_unjournaled_end_all(struct wrep *w)
{
	struct wrep_db **all;
	size_t count;

	if (wrep_db_all(w, &all, &count) < 0)
		return;
	for (size_t i = 0; i < count; i++) {
		struct wrep_db *db = all[i];
		struct wrep_unjournaled *d = &db->unjournaled;

		pthread_mutex_lock(&db->lock);
		/* (Where one is alone, nobody reads.) */
		if (d->writer == WREP_WRITER_LOCKED && !d->ending && !db->pending) {
			d->ending = true;
			take_back(db, WREP_TRIGGER_CLOSE, NULL, 0);
		}
		wrep_txn_unlock(db);
		wrep_db_unref(db);
	}
	free(all);
}
