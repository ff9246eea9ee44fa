/* Committed transactions: lock the databases, ask the rules, carry out what they say.
 *
 * In the good case an application's commit arrives here together with the request that submitted it: its
 * pages are already in the backing -wal, all but the write that was held back. That write is let through,
 * the version moves, the application gets its reply. A transaction of another node moves the same version
 * and is then queued for the applier, which brings the files up to date. Where other nodes read the database, the
 * reply waits for them (fresh/gate.h).
 *
 * Whether it takes effect, state/state.c says.
 */
#include "deliver_commit.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "apply/apply.h"
#include "apply/apply_multi.h"
#include "apply/apply_transaction.h"
#include "apply/install.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/copiers.h"
#include "db/db.h"
#include "db/pin.h"
#include "db/spool.h"
#include "db/table.h"
#include "fresh/gate.h"
#include "fresh/reader.h"
#include "guarded.h"
#include "pages/capture.h"
#include "record/entry.h"
#include "repair/fetch.h"
#include "state/parts.h"
#include "state/state.h"
#include "state/version.h"
#include "txn/commit.h"
#include "txn/multi_commit.h"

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

/* Nothing comes of the parts (any more). No lock held. */
static void drop_all(const struct members *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		wrep_apply_queue_drop(m->w, wrep_spool_take(m->changes[i].parts));
		m->changes[i].parts = NULL;
	}
}

/* It did not lead to its checksum, though it has to: this node's copy differs. No lock held. */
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
		c->lost = m->of[i].db->local.lost;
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

/* It took no effect: `rc`, and `bad`, as change_all() says. WREP_REFUSED; WREP_PAST; -EAGAIN: nothing has happened,
 * and this node's files are unfit. No lock held. */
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

/* Move the versions, of all of them or none. WREP_TAKES_EFFECT, else for end_without(). All locks held. */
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

/* The parts of a transaction that the COMMIT shows to be given up, for wrep_apply_queue_drop(). */
static struct wrep_spool *take_given_up(struct wrep_change *c)
{
	struct wrep_parts *parts = c->e.part ? NULL : c->parts;

	if (parts)
		c->parts = NULL;
	return wrep_spool_take(parts);
}

/* The files that an application here has open are about to be given up (names/rename.c). */
static bool is_moving(struct wrep_db *db)
{
	bool moving;

	pthread_mutex_lock(&db->lock);
	moving = db->names.renames_pending > 0 && !wrep_db_keeps_users(db);
	pthread_mutex_unlock(&db->lock);
	return moving;
}

/* ---- one database -------------------------------------------------------------------------------- */

/* The commit of an application of this node: `c` holds what was computed when it was captured, and its pages are in
 * the -wal or in the overlay. So `spool` is not needed; but until the overlay is in the file, a restart must find the
 * parts in the log. 0: the files show it; 1: that is for the applier; -errno: this copy lacks it. */
static int let_through(struct wrep_db *db, struct wrep_commit *c, struct wrep_spool *spool)
	REQUIRES(db->lock) REQUIRES(db->lock);

static int let_through(struct wrep_db *db, struct wrep_commit *c, struct wrep_spool *spool)
	REQUIRES(db->lock)
{
	int rc = 0;

	assert(db->state.version == c->base_version + 1);
	assert(db->pending == c);
	c->index = db->state.index;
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
	if (!rc) { /* else a durable point would count on what is not there */
		assert(db->local.version == c->base_version);
		wrep_db_shows(db, db->state.version, db->state.index, db->state.wal_mode);
	}
	return rc;
}

/* `rc`: as let_through() said; takes both. No lock held. */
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
	/* The transaction is committed, whatever became of this copy of it. */
	c->op->done(c->op, 0);
	wrep_commit_free(c);
	wrep_apply_queue_drop(w, spool);
}

void wrep_deliver_end_own(struct wrep_commit *c, int result)
{
	struct wrep_db *db = c->db;

	pthread_mutex_lock(&db->lock);
	assert(db->pending == c);
	wrep_commit_detach(db);
	if (c->mode == WREP_COMMIT_WAL)
		wrep_capture_refused(db->capture);
	wrep_db_settled(db);
	pthread_mutex_unlock(&db->lock);
	wrep_commit_end(c, result);
}

int wrep_deliver_commit(struct wrep_delivery *d, struct wrep_db *db)
{
	struct wrep_commit *asked = (struct wrep_commit *)d->req;
	/* One that was written to files which are gone is applied to what has taken their place. */
	bool retired = asked && (asked->db != db || is_moving(db));
	struct wrep_commit *own = retired ? NULL : asked;
	struct wrep_change c = {.e = d->e};
	struct member of = {.db = db, .own = own};
	const struct members m = {.w = d->w, .count = 1, .changes = &c, .of = &of};
	struct wrep_spool *dead = NULL, *spool = NULL;
	const struct wrep_change *bad;
	int rc, let = 0;

	assert(!asked || (d->e.origin == d->w->origin && d->e.sequence == asked->out->sequence));
	pthread_mutex_lock(&db->lock);
	rc = change_all(&m, d->at, &bad);
	if (rc == WREP_TAKES_EFFECT) {
		dead = take_given_up(&c);
		spool = wrep_spool_take(c.parts);
		if (asked)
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
		if (rc == WREP_REFUSED && own && wrep_commit_send_again(own))
			return 0;
		if (rc == WREP_REFUSED && own)
			wrep_commit_report_refused(db, WREP_REFUSED_TOO_LATE);
		if (asked)
			wrep_deliver_end_own(asked, -EIO);
		return 0;
	}
	if (own)
		end_let_through(d->w, own, let, spool);
	wrep_apply_queue_drop(d->w, dead);
	if (!own)
		wrep_apply_queue(db, d->at.index, d->buf, spool, c.nothing);
	if (retired) /* the side files of a copy stay orphaned */
		wrep_deliver_end_own(asked, asked->strays ? -EIO : 0);
	return 0;
}

/* ---- several databases --------------------------------------------------------------------------- */

/* It took effect: what the applier has to do for it. `dead`: for wrep_apply_queue_drop(). All locks held. */
static struct wrep_multi *new_work(struct wrep_delivery *d, const struct members *m,
				   struct wrep_multi_commit *own, struct wrep_spool **dead) UNCHECKED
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

/* `own`: of an application here whose files these are, or NULL. As wrep_deliver_multi_commit(), or a verdict. */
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

/* Find the databases. True: an application's own is to be applied to what has taken the place of its files. */
static bool find_members(struct wrep_delivery *d, struct members *m,
			 const struct wrep_multi_commit *own)
{
	bool retired = false;
	size_t at = 0;

	while (wrep_entry_member(d->buf, &at, &m->changes[m->count].e)) {
		struct member *of = &m->of[m->count];

		of->db = wrep_db_by_id(d->w, m->changes[m->count].e.db_id);
		if (own && (own->members[m->count]->db != of->db || is_moving(of->db)))
			retired = true;
		if (++m->count == d->e.member_count)
			break;
	}
	for (uint32_t i = 0; i < m->count && own && !retired; i++)
		m->of[i].own = own->members[i];
	return retired;
}

int wrep_deliver_multi_commit(struct wrep_delivery *d)
{
	struct wrep_multi_commit *own = (struct wrep_multi_commit *)d->req;
	struct members m = {.w = d->w,
			    .changes = calloc(d->e.member_count, sizeof *m.changes),
			    .of = calloc(d->e.member_count, sizeof *m.of)};
	bool retired;
	int rc;

	if (!m.changes || !m.of) {
		wrep_fatalf(d->w, "out of memory index=%llu", (unsigned long long)d->at.index);
		free(m.changes);
		free(m.of);
		return 0;
	}
	assert(!own || own->count == d->e.member_count);
	retired = find_members(d, &m, own);
	rc = change_and_queue(d, &m, retired ? NULL : own);
	if (rc == WREP_TAKES_EFFECT && retired)
		wrep_multi_commit_end(own, 0);
	else if (rc >= 0 && rc != WREP_TAKES_EFFECT && own &&
		 (rc != WREP_REFUSED || retired || !wrep_multi_commit_send_again(own)))
		wrep_multi_commit_end(own, -EIO);
	for (uint32_t i = 0; i < m.count; i++)
		wrep_db_unref(m.of[i].db);
	free(m.changes);
	free(m.of);
	return rc < 0 ? rc : 0;
}
