/* A transaction of another node over several databases goes into the files. So do the differences of a snapshot transfer. */
#include "apply/apply_multi.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include "apply/apply.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/files.h"
#include "db/spool.h"
#include "db/table.h"
#include "db/users.h"
#include "fresh/reader.h"
#include "reads.h"
#include "record/entry.h"
#include "scope.h"
#include "snapshot/snapshotter.h"
#include "sqlite/conn.h"
#include "txn/abort.h"

#define HOLD_MS 200  /* readers are kept out of what is ready meanwhile */
#define LET_IN_MS 50 /* and then not */
/* With fresh reads, a repeated question of the writer bars all members for good (fresh/reader.h). Before that, a reader
 * of several members gets one chance to finish. */
#define FRESH_HOLD_MS 20
/* A reader that holds one member may itself wait at the bar of another. Once it has held the transaction up for so long, those
 * bars open now and then, for longer than the pauses of SQLite's busy handler. That makes the node stale. So not where it would then
 * veil all its databases (fresh/veil.h): there the reader's busy timeout ends the deadlock. */
#define DEADLOCK_MS 3000
#define UNBARRED_MS 300

/* Readers of all members are welcome again. */
static void let_in(const struct wrep_part *members, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		if (members[i].db->conn)
			wrep_conn_let_in(members[i].db->conn);
}

/* How a member is applied. */
enum way { PASSED_OVER, NOTHING, TO_FILE, THROUGH_SQLITE };

/* What one attempt leaves to the next. */
struct wrep_multi_attempt {
	struct wrep_retrying waiting;
	uint64_t held_since_ms; /* readers are kept out of what is ready */
	uint32_t
		kept; /* so many members have the images that came with the COMMIT, and are gathered */
	bool has_begun;	   /* half of it may be in the files: nobody is let in any more */
	bool has_unbarred; /* for a reader that may be in a deadlock */
	uint32_t at;	   /* the member that ended it */
	struct {
		struct wrep_gathered gathered;
		enum way way;
	} of[];
};

/* Keep what came with the COMMIT, and gather what is to be written. 0 or -errno, as wrep_apply_keep(). */
static int gather_all(struct wrep *w, struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	int rc = 0;

	for (; a->kept < multi->count; a->kept++) {
		struct wrep_part *m = &multi->members[a->kept];

		a->at = a->kept;
		if (!wrep_db_is_removed(m->db)) /* else the others go on without it */
			rc = wrep_apply_keep(w, m->db, m->spool, &m->entry);
		if (rc == -ECANCELED && wrep_db_is_removed(m->db))
			rc = 0;
		if (!rc)
			rc = wrep_gather(&m->entry, m->spool, &a->of[a->kept].gathered);
		if (rc)
			return rc;
		a->of[a->kept].gathered.changes_nothing = m->changes_nothing;
	}
	return 0;
}

/* A member that has been removed since does not get its part. Its readers must end before the others get theirs. 0 or -EBUSY. */
static int drain_removed(struct wrep_db *db)
{
	bool is_read;

	pthread_mutex_lock(&db->lock);
	is_read = db->life == WREP_REMOVED && db->opens && wrep_db_is_fenced(db) &&
		  !db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	return is_read && wrep_conn_drain(db->conn) == -EBUSY ? -EBUSY : 0;
}

/* Bring all members to where nobody reads them. What is held already stays so on -EBUSY. */
static int make_all_ready(struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	int rc = 0;

	for (uint32_t i = 0; i < multi->count && !rc; i++) {
		struct wrep_db *db = multi->members[i].db;
		enum wrep_commit_mode mode = a->of[i].gathered.mode;

		a->at = i;
		a->of[i].way = PASSED_OVER;
		if (!wrep_apply_takes(db, multi->members[i].entry.base_version,
				      multi->members[i].changes_nothing)) {
			a->of[i].gathered.needs_locks = true;
			rc = drain_removed(db);
			continue;
		}
		if (multi->members[i].changes_nothing) {
			a->of[i].way = NOTHING;
			continue;
		}
		rc = wrep_apply_make_ready(db, &a->of[i].gathered);
		a->of[i].way = rc == WREP_APPLY_TO_FILE ? TO_FILE : THROUGH_SQLITE;
		if (rc == WREP_APPLY_TO_FILE)
			rc = 0;
		else if (!rc && mode != WREP_COMMIT_WAL)
			rc = wrep_conn_drain(db->conn);
	}
	return rc;
}

/* In all files, before one is written. */
static int take_all_room(struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	int rc = 0;

	for (uint32_t i = 0; i < multi->count && !rc; i++) {
		a->at = i;
		if (a->of[i].way == TO_FILE || a->of[i].way == THROUGH_SQLITE)
			rc = wrep_apply_take_room(multi->members[i].db, &a->of[i].gathered,
						  a->of[i].way == TO_FILE
							  ? WREP_APPLY_TO_FILE
							  : WREP_APPLY_THROUGH_SQLITE);
	}
	return rc;
}

static int apply_all(struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	int rc = 0;

	assert(a->kept == multi->count);
	for (uint32_t i = 0; i < multi->count; i++)
		if (a->of[i].way == PASSED_OVER)
			wrep_reader_revoke_removed(multi->members[i].db);
	for (uint32_t i = 0; i < multi->count && !rc; i++) {
		struct wrep_db *db = multi->members[i].db;

		a->at = i;
		if (a->of[i].way == TO_FILE)
			rc = wrep_apply_to_file(db, &a->of[i].gathered);
		else if (a->of[i].way == THROUGH_SQLITE)
			rc = wrep_apply_through_sqlite(db, &a->of[i].gathered);
		a->of[i].gathered.was_written |= !rc;
	}
	return rc;
}

static bool is_passed_over(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_is_passed_over(db) || db->local.left_behind;
}

/* 0 or -errno. */
static int gather_differences(struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	for (; a->kept < multi->count; a->kept++) {
		const struct wrep_part *m = &multi->members[a->kept];
		struct wrep_gathered *g = &a->of[a->kept].gathered;
		const int rc = is_passed_over(m->db) ? 0 : wrep_gather_difference(m->db, g);

		a->at = a->kept;
		if (rc)
			return rc;
		multi->members[a->kept].changes_nothing = g->changes_nothing;
	}
	return 0;
}

static int attempt(struct wrep *w, struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	int rc = multi->of_transfer ? gather_differences(multi, a) : gather_all(w, multi, a);

	if (!rc)
		rc = make_all_ready(multi, a);
	if (!rc && !a->has_begun)
		rc = take_all_room(multi, a);
	if (!rc) {
		a->has_begun = true;
		rc = apply_all(multi, a);
	}
	return rc;
}

static bool may_have_open(pid_t process, struct wrep_db *db)
{
	struct wrep_file *f;
	bool may;

	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	may = f && wrep_hold_of(db->w, process, f) != WREP_HOLD_NONE;
	wrep_file_unref(f);
	return may;
}

static pid_t holder_of(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	return db->extra->holder;
}

static void break_deadlock(struct wrep_multi *multi, struct wrep_multi_attempt *a)
{
	const uint64_t waited_ms = a->waiting.since ? wrep_now_ms() - a->waiting.since : 0;
	const bool opens = !wrep_needs_veils(multi->members[a->at].db->w) &&
			   waited_ms >= DEADLOCK_MS && waited_ms % DEADLOCK_MS < UNBARRED_MS;
	const pid_t reader = holder_of(multi->members[a->at].db);

	for (uint32_t i = 0; i < multi->count; i++) {
		struct wrep_db *db = multi->members[i].db;

		if (opens && i != a->at && may_have_open(reader, db))
			wrep_reader_unbar(db, true);
		else if (!opens && a->has_unbarred)
			wrep_reader_bar(db, waited_ms);
	}
	a->has_unbarred = opens;
}

/* The reader that was waited for has lost one member, and goes on with the pages that it has cached. In another member it
 * would see the other half of the transaction. */
static void revoke_others(struct wrep_multi *multi, const struct wrep_multi_attempt *a)
{
	const pid_t reader = holder_of(multi->members[a->at].db);

	for (uint32_t i = 0; i < multi->count; i++) {
		struct wrep_db *db = multi->members[i].db;

		if (i != a->at && may_have_open(reader, db) && wrep_db_revoke(db))
			wrep_logf(
				db->w, 'W',
				"an application kept a transaction over several databases waiting, so its file "
				"handles are revoked: it gets I/O errors, and must reopen the database database=%s",
				db->name);
	}
}

/* One member was busy, or the disk is full. */
static void put_off(struct wrep_multi *multi, struct wrep_multi_attempt *a, int rc)
{
	const unsigned hold_ms = wrep_catches_up(multi->members[0].db->w) ? FRESH_HOLD_MS : HOLD_MS;

	wrep_apply_put_off(&multi->work, multi->members[a->at].db, rc,
			   a->of[a->at].gathered.needs_locks, &a->waiting);
	if (rc == -EBUSY && !a->waiting.since && !multi->of_transfer) /* the wait is given up */
		revoke_others(multi, a);
	if (a->has_begun || a->kept < multi->count)
		return;
	if (wrep_is_shortage(rc)) {
		for (uint32_t i = 0; i < multi->count; i++)
			wrep_reader_unbar(multi->members[i].db, true);
		let_in(multi->members, multi->count);
	} else if (wrep_now_ms() - a->held_since_ms > hold_ms) {
		break_deadlock(multi, a);
		let_in(multi->members, multi->count);
		wrep_work_put_off(&multi->work, LET_IN_MS);
		a->held_since_ms = wrep_now_ms() + LET_IN_MS;
	}
}

static struct wrep_multi_attempt *attempt_of(struct wrep_multi *multi)
{
	struct wrep_multi_attempt *a = multi->attempt;

	if (a)
		return a;
	a = calloc(1, sizeof *a + multi->count * sizeof a->of[0]);
	if (!a)
		abort(); /* as wrep_work_make() */
	a->held_since_ms = wrep_now_ms();
	multi->attempt = a;
	return a;
}

/* After the last one, a snapshot makes the differences durable. */
static void transfer_job_ends(struct wrep *w)
{
	assert(w->transfer.unapplied_jobs > 0);
	if (--w->transfer.unapplied_jobs)
		return;
	atomic_store(&w->transfer.keeping, WREP_KEEPING_SYNCING);
	wrep_snapshotter_wake(w);
}

/* A transaction over several databases. Readers are kept out of all of them before the first is written, as
 * SQLite does it where the transaction comes from: who reads several in one transaction sees it in all or
 * in none of them. (In WAL mode they are not, and SQLite promises nothing.) While one is waited for, no new
 * reader gets in, nor into those that are ready; but not for long, since whoever is waited for may be about
 * to read another. When it has to be tried again after some of it was written, all of it is written again:
 * whole pages, so no matter. If it is given up then, because of a fetch, those that it is not in yet let nobody
 * in before they are retired. */
static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_multi *multi = (struct wrep_multi *)work;
	struct wrep_multi_attempt *a = attempt_of(multi);
	int rc = attempt(w, multi, a);

	if (rc == -ECANCELED)
		return; /* everything ends, or comes again */
	if (rc && !wrep_apply_waits(rc)) {
		wrep_cannot_apply(multi->members[a->at].db, rc);
		rc = -EAGAIN; /* the others go on without it, or nothing does */
	}
	if (rc) {
		put_off(multi, a, rc);
		return;
	}
	for (uint32_t i = 0; i < multi->count; i++)
		if (a->of[i].way != PASSED_OVER)
			wrep_applied(multi->members[i].db, multi->members[i].entry.base_version,
				     &a->of[i].gathered, multi->members[i].spool,
				     multi->work.index);
	if (multi->of_transfer)
		transfer_job_ends(w);
}

/* A snapshot transfer must not keep a database that may have half of it. */
static void cancel(struct wrep *w, struct wrep_work *work)
{
	const struct wrep_multi *multi = (struct wrep_multi *)work;
	const struct wrep_multi_attempt *a = multi->attempt;

	for (uint32_t i = 0; a && a->has_begun && wrep_fetching(w) && i < multi->count; i++) {
		struct wrep_db *db = multi->members[i].db;
		LOCK_SCOPE(db->lock);

		db->local.half_applied |= a->of[i].gathered.mode != WREP_COMMIT_WAL &&
					  a->of[i].gathered.mode != WREP_COMMIT_PLAIN &&
					  !multi->members[i].changes_nothing;
	}
}

/* Is the part of this database in its backlog, or in no need of it? It is recorded if it can be. */
static bool record_part(struct wrep *w, struct wrep_multi *multi, uint32_t i)
{
	struct wrep_part *m = &multi->members[i];
	struct wrep_gathered *g = &multi->attempt->of[i].gathered;

	if (g->record.backlog || wrep_db_is_removed(m->db))
		return true;
	return !wrep_gathered_record(m->db, m->entry.base_version, multi->work.index, g, &m->spool);
}

/* Have all parts that came before it been kept? */
static bool parts_are_there(struct wrep *w, struct wrep_multi *multi)
{
	for (uint32_t i = 0; i < multi->count; i++)
		if (multi->members[i].spool &&
		    !wrep_queue_is_first_in(w->queue, &multi->work,
					    multi->members[i].spool->first_index))
			return false;
	return true;
}

/* Each of the databases has its part in its own backlog. A restart that finds some of them only is the one that
 * state/multi_list.c speaks of. */
static void record(struct wrep *w, struct wrep_work *work)
{
	struct wrep_multi *multi = (struct wrep_multi *)work;
	struct wrep_multi_attempt *a = attempt_of(multi);
	bool all = multi->work.buf && parts_are_there(w, multi) && !gather_all(w, multi, a);

	for (uint32_t i = 0; i < multi->count && all; i++)
		all = record_part(w, multi, i);
	if (!all)
		return;
	wrep_queue_lighten(w->queue, work);
}

/* ---- the work ---------------------------------------------------------------------------------------- */

struct wrep_multi *wrep_multi_new(const struct wrep_work_ops *ops, uint32_t members_max)
{
	struct wrep_multi *m = wrep_work_make(sizeof *m + members_max * sizeof m->members[0], ops);

	return m;
}

void wrep_multi_release(struct wrep_work *work)
{
	struct wrep_multi *m = (struct wrep_multi *)work;

	for (uint32_t i = 0; m->attempt && i < m->count; i++)
		wrep_gathered_free(&m->attempt->of[i].gathered);
	free(m->attempt);
	for (uint32_t i = 0; i < m->count; i++) {
		wrep_db_unref(m->members[i].db);
		wrep_spool_unref(m->members[i].spool);
	}
}

void wrep_multi_push(struct wrep *w, struct wrep_multi *m)
{
	for (uint32_t i = 0; i < m->count; i++)
		wrep_work_is_about(&m->work, m->members[i].db->id);
	for (uint32_t i = 0; i < m->count; i++)
		if (m->members[i].spool)
			wrep_work_is_about(&m->work, m->members[i].spool->first_index);
	wrep_queue_push(w->queue, &m->work);
}

const struct wrep_work_ops wrep_apply_multi_ops = {
	.name = "multi",
	.run = run,
	.cancel = cancel,
	.record = record,
	.release = wrep_multi_release,
	.follows_log = true,
};

/* ---- the differences of a snapshot transfer ---------------------------------------------------------- */

static struct wrep_multi *transfer_job_new(struct wrep *w, size_t members_max)
{
	struct wrep_multi *job = wrep_multi_new(&wrep_apply_multi_ops, (uint32_t)members_max);

	job->of_transfer = true;
	w->transfer.unapplied_jobs++;
	return job;
}

/* The snapshot does not tell which databases with a rollback journal were in one GROUP entry, so all of them move together.
 * Takes the references. */
static void queue_differences(struct wrep *w, struct wrep_db *const *kept, size_t count)
{
	struct wrep_multi *together;

	atomic_store(&w->transfer.keeping, WREP_KEEPING_APPLYING);
	w->transfer.unapplied_jobs = 0;
	together = transfer_job_new(w, count);
	for (size_t i = 0; i < count; i++) {
		struct wrep_part member = {.db = kept[i]};
		struct wrep_multi *job;
		bool is_alone;

		pthread_mutex_lock(&member.db->lock);
		is_alone = member.db->local.wal_mode || wrep_db_is_plain(member.db);
		member.entry.base_version = member.db->local.version;
		pthread_mutex_unlock(&member.db->lock);
		job = is_alone ? transfer_job_new(w, 1) : together;
		job->members[job->count++] = member;
		if (is_alone)
			wrep_multi_push(w, job);
	}
	wrep_multi_push(w, together);
}

/* True: the next transfer will replace the database in place. */
static bool is_given_up(struct wrep_db *db)
{
	if (wrep_difference_can_apply(db))
		return false;
	LOCK_SCOPE(db->lock);
	db->local.is_suspect = true;
	return true;
}

/* No entry is delivered meanwhile. So each difference reaches db->state before its job runs, and no removal gets ahead. */
void wrep_apply_differences(struct wrep *w)
{
	LOCK_SCOPE(w->delivery.lock);
	AUTO_FREE struct wrep_db **all = NULL;
	size_t count, kept = 0;
	bool repeats = false;

	if (wrep_db_all(w, &all, &count) < 0) {
		wrep_fatalf(w, "out of memory");
		return;
	}
	for (size_t i = 0; i < count; i++) {
		if (!wrep_difference_of(all[i]) || wrep_db_is_removed(all[i])) {
			wrep_db_unref(all[i]);
			continue;
		}
		repeats |= is_given_up(all[i]);
		all[kept++] = all[i];
	}
	if (repeats) /* which cancels the jobs */
		w->up->damaged(w, "an open database cannot be continued", NULL);
	queue_differences(w, all, kept);
}
