/* A committed entry: decoded, dispatched by its type, passed over where it changes nothing any more.
 *
 * Raftlog's thread hands over one entry after the other. What it does to the replicated state is decided here and
 * at once (state/state.c); what it does to files is queued for the applier. An entry that finds the queue full is
 * not taken (-EAGAIN), and raftlog keeps it in its log.
 */
#include "deliver.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include "apply/apply.h"
#include "apply/apply_multi.h"
#include "apply/catch_up.h"
#include "apply/handover.h"
#include "apply/install.h"
#include "apply/opening.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/announce.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/held.h"
#include "db/links.h"
#include "db/spool.h"
#include "db/table.h"
#include "db/users.h"
#include "db/xattr.h"
#include "delegation/delegation.h"
#include "fresh/gate.h"
#include "fresh/in_doubt.h"
#include "fresh/reader.h"
#include "fresh/watcher.h"
#include "guarded.h"
#include "lock/lock.h"
#include "names/names.h"
#include "pages/capture.h"
#include "record/entry.h"
#include "repair/fetch.h"
#include "scope.h"
#include "snapshot/snapshotter.h"
#include "state/parts.h"
#include "state/side_names.h"
#include "state/state.h"
#include "state/unqueried.h"
#include "state/version.h"
#include "txn/commit.h"
#include "txn/joined.h"
#include "txn/missed.h"
#include "txn/plain.h"
#include "txn/proposal.h"
#include "txn/recast.h"
#include "txn/retry.h"
#include "txn/sender.h"
#include "txn/txn.h"
#include "unnamed.h"

/* A committed entry, as raftlog hands it over. */
struct wrep_delivery {
	struct wrep *w;
	struct wrep_log_position at;
	struct rlog_buf *buf;
	struct rlog_request *req; /* NULL: another node's. The entry's handler ends it */
	struct wrep_entry e;
};

/* ---- transactions ------------------------------------------------------------------------------- */

/* Committed transactions: lock the databases, ask the rules, carry out what they say.
 *
 * In the good case an application's commit arrives here together with the request that submitted it: its
 * pages are already in the backing -wal, all but the write that was held back. That write is let through,
 * the version moves, the application gets its reply. Outside WAL mode the pages are in the overlay, so the applier
 * installs them and replies (apply/install.h). A transaction of another node moves the same version
 * and is then queued for the applier, which brings the files up to date. Where other nodes read the database, the
 * reply waits for them (fresh/gate.h).
 *
 * Whether it takes effect, state/state.c says.
 */

/* ---- what an entry does to its databases --------------------------------------------------------- */

/* The databases that an entry is about, in ascending order of their ids. */
struct members {
	struct wrep *w;
	uint32_t count;
	struct wrep_change *changes;
	struct member {
		struct wrep_db *db;	 /* a reference; NULL: there is none (any more) */
		struct wrep_commit *own; /* of an application here, or NULL */
	} * of;
};

/* (clang does not follow locks through a loop.) */
static void lock_all(const struct members *m) UNCHECKED;
static void unlock_all(const struct members *m) UNCHECKED;

static void lock_all(const struct members *m)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (m->of[i].db)
			pthread_mutex_lock(&m->of[i].db->lock);
}

static void unlock_all(const struct members *m)
{
	for (uint32_t i = m->count; i-- > 0;)
		if (m->of[i].db)
			pthread_mutex_unlock(&m->of[i].db->lock);
}

/* Drops the parts of all members' transactions, which will not be applied. No lock held. */
static void drop_all(const struct members *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		wrep_apply_queue_drop(m->w, wrep_spool_take(m->changes[i].parts));
		m->changes[i].parts = NULL;
	}
}

/* After a checksum mismatch in a committed entry: reports this node's copy as damaged, and requests a repair. No lock held. */
static void tell_damage(const struct members *m, const struct wrep_change *c)
{
	struct wrep_db *db = m->of[c - m->changes].db;

	wrep_damagef(m->w, true,
		     "checksum mismatch: this node's copy differs database=%s version=%llu "
		     "expected=%016llx got=%016llx",
		     db->name, (unsigned long long)c->e.base_version + 1,
		     (unsigned long long)c->e.checksum, (unsigned long long)c->sum);
	wrep_fetch_wanted(m->w, NULL, db);
}

/* What the state needs to know of the databases. All locks held. */
static void prepare(const struct members *m) UNCHECKED
{
	for (uint32_t i = 0; i < m->count; i++) {
		struct wrep_change *c = &m->changes[i];
		const struct wrep_commit *own = m->of[i].own;

		if (!m->of[i].db)
			continue;
		c->v = &m->of[i].db->state;
		c->history = wrep_held_history(m->of[i].db);
		if (own)
			c->pages = (struct wrep_pages){
				.known = true,
				.changes = own->changes,
				.count = own->change_count,
				.sets_wal_mode = own->sets_wal_mode,
				.wal_mode = own->wal_mode,
			};
	}
}

static void log_refused(const struct members *m) UNCHECKED /* only this thread changes a version */
{
	for (uint32_t i = 0; i < m->count; i++)
		if (wrep_change_concerns(&m->changes[i]) && !m->of[i].own)
			wrep_logf(m->w, 'I',
				  "transaction refused database=%s base_version=%llu version=%llu",
				  m->of[i].db->name,
				  (unsigned long long)m->changes[i].e.base_version,
				  (unsigned long long)m->of[i].db->state.version);
}

/* Ends an entry that took no effect. `rc` and `bad` are from change_all(). Returns WREP_REFUSED or WREP_PAST; or -EAGAIN: nothing
 * has happened, and this node's files need a repair. No lock held. */
static int end_without(const struct members *m, uint64_t index, int rc,
		       const struct wrep_change *bad)
{
	if (rc == WREP_PAST)
		return rc;
	if (rc == WREP_REFUSED)
		log_refused(m);
	drop_all(m); /* after a fetch they come again */
	if (rc == -EUCLEAN) {
		tell_damage(m, bad);
		return -EAGAIN;
	}
	if (rc == -ENOMEM)
		wrep_fatalf(m->w, "out of memory for page checksums index=%llu",
			    (unsigned long long)index);
	else if (rc < 0)
		wrep_fatalf(m->w,
			    "an entry of the log cannot be understood index=%llu error=%s; run the "
			    "same dqlitefs version on all nodes",
			    (unsigned long long)index, strerror(-rc));
	return WREP_REFUSED;
}

/* Advances the versions of all members or none. Returns WREP_TAKES_EFFECT, or a code for end_without(). All locks held. */
static int change_all(const struct members *m, struct wrep_log_position at,
		      const struct wrep_change **bad) UNCHECKED
{
	int rc;

	prepare(m);
	*bad = m->changes;
	rc = m->count == 1 ? wrep_state_commit(m->w->state, at, m->changes)
			   : wrep_state_multi_commit(m->w->state, at, m->changes, m->count, bad);
	for (uint32_t i = 0; i < m->count; i++) {
		wrep_change_clear(&m->changes[i]);
		if (rc != WREP_TAKES_EFFECT || !wrep_change_concerns(&m->changes[i]))
			continue;
		wrep_db_written(m->of[i].db);
		if (!m->of[i].own)
			wrep_copiers_outdate(m->of[i].db);
		wrep_reader_review(m->of[i].db);
	}
	return rc;
}

/* Takes away the stored parts of an earlier transaction that this COMMIT shows to be given up, for wrep_apply_queue_drop();
 * or NULL. */
static struct wrep_spool *take_given_up(struct wrep_change *c)
{
	struct wrep_parts *parts = c->e.part ? NULL : c->parts;

	if (parts)
		c->parts = NULL;
	return wrep_spool_take(parts);
}

/* Is a rename about to revoke the files that an application here has open? See names/rename.c. */
static bool is_moving(struct wrep_db *db)
{
	bool moving;

	pthread_mutex_lock(&db->lock);
	moving = db->names.renames_pending > 0 && !wrep_db_keeps_users(db) &&
		 !wrep_db_is_uploaded(db);
	pthread_mutex_unlock(&db->lock);
	return moving;
}

/* Does a snapshot transfer keep the database's files? A commit that an application had on its way is then applied like another
 * node's, and the application gets the error of an unknown outcome, on which it rolls back. */
static bool is_kept(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_is_kept(db);
}

/* ---- one database -------------------------------------------------------------------------------- */

/* Applies the commit of an application of this node. `c` holds what was computed at its capture, and its pages are in the -wal or
 * in the overlay. So `spool` is not needed; but until the overlay is in the file, a restart must find the parts in the log. 0:
 * the files show it; 1: that is for the applier; -errno: this copy lacks it. */
static int let_through(struct wrep_db *db, struct wrep_commit *c, struct wrep_spool *spool)
	REQUIRES(db->lock) REQUIRES(db->lock);

static int let_through(struct wrep_db *db, struct wrep_commit *c, struct wrep_spool *spool)
	REQUIRES(db->lock)
{
	int rc = 0;

	assert(db->state.version == c->base_version + 1);
	assert(db->pending == c);
	c->index = db->state.index;
	wrep_txn_was_in_time(db);
	if (c->mode == WREP_COMMIT_WAL)
		rc = wrep_capture_committed(db->capture);
	/* The overlay may be large, and a full disk is waited for. */
	if (c->mode != WREP_COMMIT_WAL || rc == -ENOSPC) {
		if (spool)
			atomic_store(&spool->dead, true);
		wrep_spool_queued(db, spool);
		return 1;
	}
	wrep_commit_detach(db);
	if (!rc) { /* else a snapshot would count on what is not there */
		assert(db->local.version == c->base_version);
		wrep_commit_reached_wal(c);
		wrep_db_shows(db, db->state.version, db->state.index, db->state.wal_mode);
	}
	return rc;
}

/* Answers the application, or queues the commit for the applier, according to the result `rc` of let_through(). Takes `c`
 * and `spool`. No lock held. */
static void end_let_through(struct wrep *w, struct wrep_commit *c, int rc, struct wrep_spool *spool)
{
	if (rc == 1) {
		wrep_install_queue(c, spool);
		return;
	}
	if (rc < 0)
		wrep_fatalf(w,
			    "cannot write a committed transaction into the -wal database=%s "
			    "error=%s; free some disk space and mount again",
			    c->db->name, strerror(-rc));
	/* The transaction is committed. But after a success SQLite would publish a frame that the -wal lacks. */
	c->op->done(c->op, rc < 0 ? -EIO : 0);
	wrep_commit_free(c);
	wrep_apply_queue_drop(w, spool);
}

/* Ends an application's commit without a change to the files that it has open. `result` is -EIO if it takes no effect, or 0 if
 * the database was retired meanwhile, and the commit is applied to its successor like another node's. */
static void deliver_end_own(struct wrep_commit *c, int result)
{
	struct wrep_db *db = c->db;

	pthread_mutex_lock(&db->lock);
	assert(db->pending == c);
	wrep_retry_after_failure(c, result);
	wrep_commit_detach(db);
	if (c->mode == WREP_COMMIT_WAL)
		wrep_capture_refused(db->capture);
	if (c->mode == WREP_COMMIT_WAL && !result) {
		wrep_missed_forget(db);
		/* SQLite will publish frames that the -wal lacks, and may read them before the revocation. */
		if (db->files[WREP_WAL])
			db->files[WREP_WAL]->lost = true;
	}
	/* The -journal stays hot, and a rollback before the revocation would show the previous version. */
	if (c->mode == WREP_COMMIT_ROLLBACK && !result && db->files[WREP_JOURNAL] &&
	    db->files[WREP_DB])
		db->files[WREP_DB]->lost = true;
	wrep_db_settled(db);
	pthread_mutex_unlock(&db->lock);
	wrep_commit_end(c, result);
}

static void run_expiry(struct wrep *w, struct wrep_work *work)
{
	wrep_announce_name(w, work->db->name);
}

/* Makes the kernel forget a former database's name. Any other file must be looked up at each use, so that it catches up. */
static void expire_name(struct wrep_db *db)
{
	static const struct wrep_work_ops ops = {.name = "expire name",
						 .run = run_expiry,
						 .is_no_progress = true};

	wrep_queue_push(db->w->queue, wrep_db_work_make(sizeof(struct wrep_work), &ops, db));
}

/* Delivers a COMMIT. 0; -EAGAIN: nothing has happened, and it is delivered again after a repair of this node's files. */
static int deliver_commit(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_commit *asked = (struct wrep_commit *)d->req;
	/* One that was written to files which are gone is applied to what has taken their place. */
	const bool kept = asked && is_kept(db);
	bool retired = asked && (asked->db != db || is_moving(db) || kept);
	struct wrep_commit *own = retired ? NULL : asked;
	struct wrep_change c;
	struct member of = {.db = db, .own = own};
	const struct members m = {.w = d->w, .count = 1, .changes = &c, .of = &of};
	struct wrep_spool *dead = NULL, *spool = NULL;
	const struct wrep_change *bad;
	bool ends_database;
	int rc, let = 0;

	assert(!asked ||
	       (d->e.origin == d->w->origin && d->e.sequence == asked->sending.out->sequence));
	wrep_change_init(&c, &d->e);
	pthread_mutex_lock(&db->lock);
	ends_database = wrep_db_holds_database(db);
	rc = change_all(&m, d->at, &bad);
	ends_database = ends_database && !wrep_db_holds_database(db);
	db->names.was_database |= ends_database;
	if (rc == WREP_TAKES_EFFECT) {
		dead = take_given_up(&c);
		spool = wrep_spool_take(c.parts);
		if (asked && ends_database && db->state.plain)
			asked->op = wrep_gate_regular(db, asked->op);
		else if (asked)
			asked->op = wrep_gate_commit(db, asked->op);
		if (own)
			let = let_through(db, own, spool);
		else
			wrep_spool_queued(db, spool);
	}
	pthread_mutex_unlock(&db->lock);
	if (rc != WREP_TAKES_EFFECT) {
		rc = end_without(&m, d->at.index, rc, bad);
		if (rc < 0)
			return rc;
		if (rc == WREP_REFUSED && own && wrep_unqueried_bars_commit(&c)) {
			deliver_end_own(own, wrep_joined_refuse_unqueried(db));
			return 0;
		}
		if (rc == WREP_REFUSED && own && c.holds &&
		    wrep_side_names_bar_commit(d->w->state, &c) && wrep_recast_refused_copy(own))
			return 0;
		if (rc == WREP_REFUSED && own && wrep_commit_send_again(own))
			return 0;
		if (rc == WREP_REFUSED && own)
			wrep_commit_report_refused(db, WREP_REFUSED_TOO_LATE);
		if (asked)
			deliver_end_own(asked, -EIO);
		return 0;
	}
	if (ends_database)
		expire_name(db);
	if (own)
		end_let_through(d->w, own, let, spool);
	wrep_apply_queue_drop(d->w, dead);
	if (!own)
		wrep_apply_queue(db, d->at.index, d->buf, spool, c.nothing);
	if (retired) /* the kernel has not learnt of played pages */
		deliver_end_own(asked, kept || asked->copy.is_played ? -EIO : 0);
	return 0;
}

/* ---- several databases --------------------------------------------------------------------------- */

/* Makes the applier's work for a GROUP entry that took effect. `dead`: for wrep_apply_queue_drop(). All locks held. */
static struct wrep_multi *new_work(struct wrep_delivery *d, const struct members *m,
				   struct wrep_multi_commit *own,
				   struct wrep_spool **dead) UNCHECKED
{
	struct wrep_multi *multi =
		wrep_multi_new(own ? &wrep_install_multi_ops : &wrep_apply_multi_ops, m->count);
	struct wrep_multi_commit *asked = (struct wrep_multi_commit *)d->req;

	for (uint32_t i = 0; i < m->count; i++) {
		struct wrep_change *c = &m->changes[i];
		struct wrep_part *part = &multi->members[multi->count];

		if (!wrep_change_concerns(c))
			continue;
		dead[i] = take_given_up(c);
		part->db = wrep_db_ref(m->of[i].db);
		part->spool = wrep_spool_take(c->parts);
		part->commit = m->of[i].own;
		part->entry = c->e;
		part->changes_nothing = c->nothing;
		if (asked)
			asked->op = wrep_gate_commit(part->db, asked->op);
		if (part->commit)
			part->commit->index = d->at.index;
		if (part->commit && part->spool)
			atomic_store(&part->spool->dead, true); /* its pages are in the overlay */
		wrep_spool_queued(part->db, part->spool);
		multi->count++;
	}
	multi->group = own;
	multi->work.index = d->at.index;
	if (!own)
		multi->work.buf = rlog_buf_ref(d->buf);
	return multi;
}

/* Advances the versions of all members or none, and queues the work for the applier. `own`: the commit of an application here
 * that has these files open, or NULL. Returns WREP_TAKES_EFFECT, or as end_without(). */
static int change_and_queue(struct wrep_delivery *d, const struct members *m,
			    struct wrep_multi_commit *own)
{
	struct wrep_spool **dead = calloc(m->count, sizeof(*dead));
	struct wrep_multi *multi = NULL;
	const struct wrep_change *bad;
	int rc;

	if (!dead)
		abort(); /* as wrep_work_make() */
	lock_all(m);
	rc = change_all(m, d->at, &bad);
	if (rc == WREP_TAKES_EFFECT)
		multi = new_work(d, m, own, dead);
	unlock_all(m);
	for (uint32_t i = 0; i < m->count; i++)
		wrep_apply_queue_drop(d->w, dead[i]);
	free(dead);
	if (!multi)
		return end_without(m, d->at.index, rc, bad);
	wrep_multi_push(d->w, multi);
	return rc;
}

/* Finds the databases of a GROUP entry. True: the application's `own` commit must be applied like another node's, because its
 * files were replaced, or (`*kept`) a snapshot transfer keeps them. */
static bool find_members(struct wrep_delivery *d, struct members *m,
			 const struct wrep_multi_commit *own, bool *kept)
{
	bool retired = false;
	size_t at = 0;

	while (wrep_entry_member(d->buf, &at, &m->changes[m->count].e)) {
		struct member *of = &m->of[m->count];

		of->db = wrep_db_by_id(d->w, m->changes[m->count].e.db_id);
		if (own && of->db) {
			*kept |= is_kept(of->db);
			retired |=
				*kept || own->members[m->count]->db != of->db || is_moving(of->db);
		} else if (own) {
			retired = true;
		}
		if (++m->count == d->e.member_count)
			break;
	}
	for (uint32_t i = 0; i < m->count && own && !retired; i++)
		m->of[i].own = own->members[i];
	return retired;
}

static int deliver_multi_commit(struct wrep_delivery *d, struct wrep_db *none)
{
	struct wrep_multi_commit *own = (struct wrep_multi_commit *)d->req;
	struct members m = {.w = d->w,
			    .changes = calloc(d->e.member_count, sizeof *m.changes),
			    .of = calloc(d->e.member_count, sizeof *m.of)};
	bool retired, kept = false;
	int rc;

	if (!m.changes || !m.of) {
		wrep_fatalf(d->w, "out of memory index=%llu", (unsigned long long)d->at.index);
		free(m.changes);
		free(m.of);
		return 0;
	}
	assert(!own || own->count == d->e.member_count);
	retired = find_members(d, &m, own, &kept);
	rc = change_and_queue(d, &m, retired ? NULL : own);
	if (rc == WREP_TAKES_EFFECT && retired)
		wrep_multi_commit_end(own, kept ? -EIO : 0);
	else if (rc >= 0 && rc != WREP_TAKES_EFFECT && own &&
		 (rc != WREP_REFUSED || retired || !wrep_multi_commit_send_again(own)))
		wrep_multi_commit_end(own, -EIO);
	for (uint32_t i = 0; i < m.count; i++)
		wrep_db_unref(m.of[i].db);
	free(m.changes);
	free(m.of);
	return rc < 0 ? rc : 0;
}

/* ---- transactions that will not be committed ----------------------------------------------------- */

void wrep_parts_drop_dead(struct wrep *w, uint64_t term)
{
	struct wrep_db *db;

	WREP_EACH_USED_DB(db, w) {
		struct wrep_parts *dead;

		pthread_mutex_lock(&db->lock);
		dead = wrep_version_give_up_older(&db->state, term);
		pthread_mutex_unlock(&db->lock);
		wrep_apply_queue_drop(w, wrep_spool_take(dead));
	}
}

void wrep_deliver_discard_dead(struct wrep *w)
{
	struct wrep_db *db;
	uint64_t term;
	bool may;

	pthread_mutex_lock(&w->lock);
	may = w->leadership.view.role == RLOG_LEADER && w->leadership.view.ready;
	term = w->leadership.view.term;
	pthread_mutex_unlock(&w->lock);
	if (!may)
		return;
	WREP_EACH_USED_DB(db, w) {
		uint64_t origin = 0, sequence = 0;
		bool dead;

		pthread_mutex_lock(&db->lock);
		dead = db->state.parts &&
		       (db->state.parts->term < term || wrep_delegation_is_vacant(w, db->id));
		if (dead) {
			origin = db->state.parts->origin;
			sequence = db->state.parts->sequence;
		}
		pthread_mutex_unlock(&db->lock);
		if (dead)
			wrep_submit_discard(w, db->id, origin, sequence);
	}
}

/* ---- each type ----------------------------------------------------------------------------------- */

/* Opens the file, or fails, for a CREATE whose file exists: another was first, or this one comes again after a restart. */
static void open_existing(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_proposal *m = (struct wrep_proposal *)d->req;
	const int flags = m ? m->open_flags : 0;
	const bool opens = !(flags & O_EXCL) && (!db->link || (flags & O_PATH));

	if (d->e.link_to) {
		wrep_proposal_finish(d->req, db->id == d->at.index ? 0 : -EEXIST);
	} else if (d->e.content.commit) {
		wrep_proposal_finish(d->req, db->id == d->at.index ? -EIO : -EEXIST);
	} else if (m && (db->id == d->at.index || opens)) {
		if (db->id != d->at.index && m->op->handle && !(flags & O_PATH))
			wrep_op_meets_file(m->op, d->e.uid);
		wrep_open_push(wrep_open_new(db, NULL, m->open_flags, m->op));
		free(m);
	} else if (m) { /* on ESTALE the kernel looks again, and follows the link */
		wrep_proposal_finish(d->req, flags & O_EXCL ? -EEXIST : -ESTALE);
	}
}

static bool is_exclusive(const struct wrep_delivery *d)
{
	return d->req && (((struct wrep_proposal *)d->req)->open_flags & O_EXCL);
}

static bool opens_like_sqlite(const struct wrep_delivery *d)
{
	const int flags = d->req ? ((struct wrep_proposal *)d->req)->open_flags : 0;

	return wrep_opens_as(flags, WREP_ANY_UPDATER | WREP_APPENDER);
}

/* Delivers the first commit that a CREATE entry carries. The new file begins at version 1, and the job that makes it also
 * writes the content. Returns as deliver_commit(). */
static int create_with_content(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_change c = {0};
	struct member of = {.db = db};
	const struct members m = {.w = d->w, .count = 1, .changes = &c, .of = &of};
	const struct wrep_change *bad;
	int rc;

	wrep_entry_first_commit(&d->e, db->id, &c.e);
	pthread_mutex_lock(&db->lock);
	rc = change_all(&m, d->at, &bad);
	pthread_mutex_unlock(&db->lock);
	if (rc == WREP_TAKES_EFFECT)
		wrep_create_queue(db, d->buf, d->req);
	else if (end_without(&m, d->at.index, rc, bad) == -EAGAIN)
		return -EAGAIN;
	else
		wrep_proposal_finish(d->req, -EIO);
	return 0;
}

/* Delivers again, after a restart, the CREATE of a file that the manifest names. Its content is an ordinary commit then,
 * which the file may have already. Returns as deliver_commit(). */
static int redo_create(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_delivery first = {.w = d->w, .at = d->at};
	int rc;

	wrep_create_redo(db, d->buf);
	if (!d->e.content.commit)
		return 0;
	first.buf = rlog_buf_new(d->e.content.bytes);
	if (!first.buf)
		abort(); /* as wrep_work_make() */
	memcpy(first.buf->data, d->e.content.commit, d->e.content.bytes);
	wrep_entry_first_commit(&d->e, db->id, &first.e);
	rc = deliver_commit(&first, db);
	rlog_buf_unref(first.buf);
	return rc;
}

static int deliver_create(struct wrep_delivery *d, struct wrep_db *none)
{
	struct wrep_name_effect effect;
	struct wrep_db *db = NULL;
	int rc = wrep_state_change_names(d->w->state, d->at.index, &d->e, &effect);

	(void)none;
	if (!d->w->config.replicates_files) /* a new database may have been an empty local file */
		wrep_flocks_expect_adoption(d->w, d->at.index);
	if (!rc && effect.verdict == WREP_TAKES_EFFECT) {
		db = wrep_db_new(d->w, d->e.name, d->at.index);
		if (db && (!d->e.link.target ||
			   !wrep_db_make_link(db, d->e.link.target, d->e.link.bytes))) {
			wrep_state_attach(d->w->state, d->at.index, &db->state);
			wrep_copiers_inherit(db);
			if (d->e.content.commit)
				return create_with_content(d, db);
			if (d->e.link_to)
				wrep_links_make(db, wrep_db_by_id(d->w, d->e.link_to));
			else
				wrep_delegation_created(d->w, db->id, d->req, opens_like_sqlite(d));
			wrep_create_queue(db, d->buf, d->req);
			return 0;
		}
		rc = -ENOMEM;
	}
	if (rc) {
		wrep_fatalf(d->w, "out of memory while creating a database name=%s", d->e.name);
		return 0;
	}
	if (effect.id && !effect.is_dir)
		db = wrep_db_by_id(d->w, effect.id);
	if (db && db->id == d->at.index)
		rc = redo_create(d, db);
	if (db && !rc)
		open_existing(d, db);
	else if (!db)
		wrep_proposal_finish(d->req, effect.error == -EISDIR && is_exclusive(d)
						     ? -EEXIST
						     : effect.error);
	wrep_db_unref(db);
	return rc;
}

/* If the entry removes a side file whose content was merged into its database, fails the programs that still write either
 * file (txn/joined.h). That holds even if the removal is refused. */
static void note_played(const struct wrep_delivery *d, struct wrep_db *side)
{
	const struct wrep_tree_node *n;

	if (!side || !d->e.precondition.is_played)
		return;
	n = wrep_tree_find(d->w->state->names, d->e.db_id);
	n = n ? wrep_side_names_base(d->w->state, n->path) : NULL;
	wrep_joined_delivered(side, n ? n->id : 0);
}

static int deliver_unlink(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_name_effect effect;

	note_played(d, db);
	if (wrep_state_change_names(d->w->state, d->at.index, &d->e, &effect)) {
		wrep_fatalf(d->w, "out of memory while removing a file");
		wrep_proposal_finish(d->req, -ENOMEM);
	} else if (effect.verdict == WREP_TAKES_EFFECT) {
		wrep_db_unlinked(db, d->req);
		wrep_unlink_queue(db, d->at.index, d->buf, d->req);
	} else {
		wrep_proposal_finish(d->req, effect.error);
	}
	return 0;
}

static int deliver_rename(struct wrep_delivery *d, struct wrep_db *db)
{
	note_played(d, db);
	if (d->e.precondition.is_set && wrep_path_is_staging(d->e.precondition.source_name))
		wrep_flocks_expect_adoption(d->w, d->e.db_id);
	if (db && !d->e.exchanges)
		wrep_rename_delivered(db, d->at.index, &d->e, d->buf, d->req);
	else
		wrep_dir_rename_delivered(d->w, d->at.index, &d->e, d->buf, d->req);
	return 0;
}

static int deliver_mkdir(struct wrep_delivery *d, struct wrep_db *none)
{
	(void)none;
	wrep_mkdir_delivered(d->w, d->at.index, &d->e, d->buf, d->req);
	return 0;
}

static int deliver_rmdir(struct wrep_delivery *d, struct wrep_db *none)
{
	(void)none;
	wrep_dir_delivered(d->w, d->at.index, &d->e, d->buf, d->req);
	return 0;
}

/* Delivers a SETATTR. For a database it applies again after a restart, because a local transaction may have overtaken it. */
static int deliver_setattr(struct wrep_delivery *d, struct wrep_db *db)
{
	if (!db) {
		wrep_dir_delivered(d->w, d->at.index, &d->e, d->buf, d->req);
		return 0;
	}
	pthread_mutex_lock(&db->lock);
	wrep_version_setattr(&db->state, &d->e, d->at.index);
	pthread_mutex_unlock(&db->lock);
	wrep_setattr_queue(db, d->at.index, d->buf, d->req);
	return 0;
}

/* Applies an extended attribute or a setting at once, and again after a restart, because they are only in memory. */
static int deliver_xattr(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_name_effect effect;
	struct wrep_dir *dir;
	int rc;

	if (wrep_entry_is_setting(&d->e)) {
		rc = wrep_xattr_apply(d->w, &d->w->settings, &d->e, d->at.index);
		wrep_settings_announce(d->w);
	} else {
		wrep_state_change_names(d->w->state, d->at.index, &d->e, &effect);
		dir = effect.is_dir ? effect.data : NULL;
		rc = db || dir ? wrep_xattr_apply(d->w, db ? wrep_db_xattrs(db) : &dir->xattrs,
						  &d->e, d->at.index)
			       : effect.error;
	}
	wrep_proposal_finish(d->req, rc);
	if (rc == -ENOMEM)
		wrep_fatalf(d->w, "out of memory while setting an extended attribute");
	return 0;
}

static int deliver_pages(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_parts *given_up;
	struct wrep_spool *added = NULL;
	int rc;

	assert(!d->req || d->e.sequence == ((struct wrep_part_request *)d->req)->out->sequence);
	pthread_mutex_lock(&db->lock);
	rc = wrep_version_pages(&db->state, &d->e, d->at.index, d->at.term, &given_up);
	if (rc == WREP_TAKES_EFFECT) {
		added = wrep_spool_of(db->state.parts);
		if (!added && (added = wrep_spool_new(db->state.parts)))
			wrep_plain_lend_pages(db, added);
		if (added)
			wrep_spool_ref(added);
		if (!added || wrep_db_note_use(db))
			rc = -ENOMEM;
	}
	pthread_mutex_unlock(&db->lock);
	wrep_apply_queue_drop(d->w, wrep_spool_take(given_up));
	if (added)
		wrep_apply_queue_part(db, added, d->at.index, d->buf, &d->e);
	wrep_spool_unref(added);
	if (rc < 0)
		wrep_fatalf(d->w, "out of memory while collecting a large transaction database=%s",
			    db->name);
	if (d->req)
		wrep_part_delivered(d->req, d->at.term, rc != WREP_PAST);
	return 0;
}

static int deliver_discard(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_parts *given_up;

	pthread_mutex_lock(&db->lock);
	wrep_version_discard(&db->state, &d->e, d->at.index, &given_up);
	if (d->e.is_query)
		wrep_db_touch(db);
	pthread_mutex_unlock(&db->lock);
	wrep_apply_queue_drop(d->w, wrep_spool_take(given_up));
	wrep_discard_delivered(d->req);
	return 0;
}

/* ---- any ----------------------------------------------------------------------------------------- */

/* Skips an entry whose database is gone. A local transaction gets -EIO, which leaves open whether it was committed. */
static void pass_over(struct wrep_delivery *d)
{
	if (!d->req)
		return;
	if (d->e.type == WREP_ENTRY_COMMIT)
		deliver_end_own((struct wrep_commit *)d->req, -EIO);
	else if (d->e.type == WREP_ENTRY_PAGES)
		wrep_part_delivered(d->req, d->at.term, false);
	else
		wrep_discard_delivered(d->req);
}

struct handler {
	int (*deliver)(struct wrep_delivery *d, struct wrep_db *db); /* 0 or -EAGAIN */
	bool names_database; /* by its id: without one the entry is passed over */
};

static const struct handler handlers[] = {
	[WREP_ENTRY_CREATE] = {deliver_create, false},
	[WREP_ENTRY_UNLINK] = {deliver_unlink, false},
	[WREP_ENTRY_SETATTR] = {deliver_setattr, false},
	[WREP_ENTRY_XATTR] = {deliver_xattr, false},
	[WREP_ENTRY_PAGES] = {deliver_pages, true},
	[WREP_ENTRY_COMMIT] = {deliver_commit, true},
	[WREP_ENTRY_DISCARD] = {deliver_discard, true},
	[WREP_ENTRY_GROUP] = {deliver_multi_commit, false},
	[WREP_ENTRY_MKDIR] = {deliver_mkdir, false},
	[WREP_ENTRY_RMDIR] = {deliver_rmdir, false},
	[WREP_ENTRY_RENAME] = {deliver_rename, false},
};

/* Notes this node's commit for each of its databases. A holder keeps a recalled delegation a while if its writers do not pause. */
static void note_own_commit(struct wrep_delivery *d)
{
	struct wrep_entry member;
	size_t at = 0;

	if (d->e.type == WREP_ENTRY_COMMIT)
		wrep_handover_committed(d->w, d->e.db_id);
	while (d->e.type == WREP_ENTRY_GROUP && wrep_entry_member(d->buf, &at, &member))
		wrep_handover_committed(d->w, member.db_id);
}

/* Is the entry about a name or an attribute? Then the request of an application here is a struct wrep_proposal. */
static bool is_proposal(enum wrep_entry_type type)
{
	return type != WREP_ENTRY_PAGES && type != WREP_ENTRY_COMMIT &&
	       type != WREP_ENTRY_DISCARD && type != WREP_ENTRY_GROUP;
}

/* Does the entry count for wrep_last_change_of_files()? */
static bool changes_data(const struct wrep_entry *e)
{
	if (e->type == WREP_ENTRY_CREATE)
		return e->content.commit || e->link_to || e->plain;
	if (e->type == WREP_ENTRY_SETATTR)
		return e->setattr.valid != WREP_ATTR_TIMES;
	return e->type != WREP_ENTRY_MKDIR && e->type != WREP_ENTRY_DISCARD &&
	       !wrep_entry_is_setting(e);
}

static int deliver_entry(struct wrep_delivery *d) REQUIRES(d->w->delivery.lock)
{
	struct wrep *w = d->w;
	const struct handler *h;
	struct wrep_db *db;
	int rc = 0;

	/* A failure passed an entry over: what comes behind it must not be judged, or a transaction
	 * counts as committed here that all others refuse. */
	if (wrep_queue_is_full(w->queue) || !wrep_delivers(w))
		return -EAGAIN;
	if (d->at.term > w->delivery.term) {
		w->delivery.term = d->at.term;
		wrep_parts_drop_dead(w, d->at.term);
	}
	atomic_store(&w->delivery.current, d->at.index);
	if (wrep_entry_decode(d->buf, &d->e) < 0) {
		wrep_fatalf(w,
			    "an entry of the log cannot be understood index=%llu; run the same "
			    "dqlitefs version on all nodes",
			    (unsigned long long)d->at.index);
		return 0;
	}
	if (changes_data(&d->e))
		atomic_store_explicit(&w->delivery.last_of_files, d->at.index,
				      memory_order_relaxed);
	if (wrep_in_doubt_delivered(w, d->req))
		return 0;
	wrep_watcher_delivering(w, d->buf, &d->e, d->req);
	h = &handlers[d->e.type];
	db = d->e.db_id ? wrep_db_by_id(w, d->e.db_id) : NULL;
	if (is_proposal(d->e.type) && !wrep_entry_is_setting(&d->e))
		wrep_gate_names(w, &d->e, d->at.index, db,
				d->req ? &((struct wrep_proposal *)d->req)->op : NULL);
	if (h->names_database && !db)
		pass_over(d);
	else
		rc = h->deliver(d, db);
	if (!rc && d->req)
		note_own_commit(d);
	wrep_db_unref(db);
	return rc;
}

int wrep_deliver(void *ctx, uint64_t index, uint64_t term, struct rlog_buf *buf,
		 struct rlog_request *req)
{
	struct wrep *w = ctx;
	struct wrep_delivery d; /* an initializer would clear all of the entry's name */
	int rc;

	d.w = w;
	d.at = (struct wrep_log_position){index, term};
	d.buf = buf;
	d.req = req;
	if (req)
		rlog_delays_add(&w->delivery.commit_delays, rlog_clock_ns() - req->submitted_ns);
	pthread_mutex_lock(&w->delivery.lock);
	rc = deliver_entry(&d);
	if (rc == 0) {
		atomic_store(&w->delivery.last, index);
		wrep_snapshotter_delivered(w, buf->len);
	}
	pthread_mutex_unlock(&w->delivery.lock);
	if (rc == 0) {
		wrep_caught_up_delivered(w, index);
		wrep_delegations_delivered(w, index);
	}
	return rc;
}
