/* Commits a transaction over several databases as one *group*, of which each database is a *member*.
 *
 * In the good case its super-journal is being removed (txn/super_journal.c). Each database that has something to commit
 * gets a struct wrep_commit, which makes its transaction the undecided one there, as for one database. What
 * does not fit one entry together goes ahead in PAGES, one database after the other; when all are delivered
 * a GROUP entry follows, with the COMMIT of each. It takes effect if each of these COMMITs would: decided in
 * one go under the locks of all (deliver.c), from nothing but the log, so alike on every node. Where it
 * does, the overlays go into the files in one job of the applier; where it does not, all is as before.
 * A transaction that turns out to be one over a single database commits by a COMMIT alone.
 */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "fresh/watcher.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "state/multi_list.h"
#include "state/state.h"
#include "txn/commit.h"
#include "txn/encode.h"
#include "txn/sender.h"

static void tell_group(struct wrep_multi_commit *g, int result)
{
	g->op->done(g->op, result);
	free(g);
}

static void dismiss(struct wrep_multi_commit *g, bool refused, int result)
{
	for (uint32_t i = 0; i < g->count; i++)
		wrep_commit_dismiss(g->members[i], refused);
	tell_group(g, result);
}

void wrep_multi_commit_end(struct wrep_multi_commit *g, int result)
{
	dismiss(g, false, result); /* the entry has consumed any parts */
}

void wrep_multi_commit_done(struct wrep_multi_commit *g)
{
	tell_group(g, 0);
}

/* Answers and frees a group of one member, when that member's commit is decided. */
static void alone_done(struct wrep_op *op, int result)
{
	tell_group((struct wrep_multi_commit *)((char *)op -
						offsetof(struct wrep_multi_commit, alone)),
		   result);
}

/* Called by raftlog if the GROUP entry is refused, or its outcome is unknown: fails all members. */
static void group_refused(struct rlog_request *req, enum rlog_outcome outcome)
{
	struct wrep_multi_commit *g = (struct wrep_multi_commit *)req;

	wrep_watcher_failed(g->w, req, outcome);
	if (outcome == RLOG_UNKNOWN)
		wrep_logf(g->w, 'W',
			  "commit outcome unknown: no majority answered in time, or this node is "
			  "catching up; the application got EIO databases=%u first=%s",
			  g->count, g->members[0]->db->name);
	else if (wrep_commit_error(req, outcome) == -EIO)
		wrep_commit_report_refused(g->members[0]->db, WREP_REFUSED_NO_LEADER);
	for (uint32_t i = 0; i < g->count && outcome == RLOG_UNKNOWN; i++)
		wrep_commit_doubt(g->members[i]->db);
	dismiss(g, outcome == RLOG_REFUSED, wrep_commit_error(req, outcome));
}

/* Encodes the GROUP entry into `g->request`, once all parts are delivered. 0 or -errno. */
static int encode(struct wrep_multi_commit *g)
{
	struct wrep_entry *members = calloc(g->count, sizeof *members);
	uint64_t overwritten_bytes = 0;
	int rc = members ? 0 : -ENOMEM;

	for (uint32_t i = 0; i < g->count && !rc; i++) {
		struct wrep_commit *c = g->members[i];

		pthread_mutex_lock(&c->db->lock);
		wrep_commit_describe(c, &members[i]);
		rc = wrep_commit_admit_overwrite(c, &overwritten_bytes);
		pthread_mutex_unlock(&c->db->lock);
	}
	if (!rc) {
		g->request.buf = wrep_entry_alloc_group(members, g->count);
		rc = g->request.buf ? 0 : -ENOMEM;
	}
	for (uint32_t i = 0; i < g->count && !rc; i++) {
		struct wrep_db *db = g->members[i]->db;

		pthread_mutex_lock(&db->lock);
		rc = wrep_commit_fill(g->members[i], &members[i]);
		pthread_mutex_unlock(&db->lock);
	}
	free(members);
	if (rc) {
		rlog_buf_unref(g->request.buf);
		g->request.buf = NULL;
	}
	return rc;
}

static int failure(struct wrep_commit *c)
{
	int rc;

	pthread_mutex_lock(&c->db->lock);
	rc = c->sending.out->failed;
	pthread_mutex_unlock(&c->db->lock);
	return rc;
}

static bool has_lost_parts(const struct wrep_multi_commit *g)
{
	bool lost = false;

	for (uint32_t i = 0; i < g->count && !lost; i++) {
		pthread_mutex_lock(&g->members[i]->db->lock);
		lost = g->members[i]->sending.out->is_lost;
		pthread_mutex_unlock(&g->members[i]->db->lock);
	}
	return lost;
}

/* Prepares to resend every member, because all parts must be of one term. False: one cannot, so the group has to end. */
static bool rewind_all(struct wrep_multi_commit *g)
{
	bool again = true;

	for (uint32_t i = 0; i < g->count && again; i++) {
		struct wrep_db *db = g->members[i]->db;

		pthread_mutex_lock(&db->lock);
		again = wrep_commit_rewind(db, g->members[i]);
		wrep_txn_unlock(db);
	}
	g->current = 0;
	return again;
}

static void parts_done(struct wrep_commit *c);

/* Submits the next member's parts, or the GROUP entry after the last. A failure ends the group. */
static void go_on(struct wrep_multi_commit *g)
{
	int rc = g->current ? failure(g->members[g->current - 1]) : 0;

	assert(g->count > 1);
	if (has_lost_parts(g))
		rc = rewind_all(g) ? 0 : -EIO;
	while (!rc && g->current < g->count) {
		struct wrep_commit *c = g->members[g->current++];

		if (c->sending.parts) {
			pthread_mutex_lock(&c->db->lock);
			c->member.started = true;
			wrep_txn_unlock(c->db); /* parts_done() follows */
			return;
		}
	}
	if (!rc)
		rc = encode(g);
	if (rc == -EIO)
		wrep_commit_report_refused(g->members[0]->db, WREP_REFUSED_NO_LEADER);
	if (rc) {
		dismiss(g, true, rc);
		return;
	}
	g->request.done = group_refused;
	wrep_watcher_submit(g->w, &g->request);
}

static void parts_done(struct wrep_commit *c)
{
	assert(c->member.group->members[c->member.group->current - 1] == c);
	go_on(c->member.group);
}

bool wrep_multi_commit_send_again(struct wrep_multi_commit *g)
{
	bool has_parts = false;

	for (uint32_t i = 0; i < g->count; i++)
		has_parts = has_parts || g->members[i]->sending.parts;
	if (!has_parts || !rewind_all(g))
		return false;
	go_on(g);
	return true;
}

/* Starts the commit of `db` as member `at`. WREP_PENDING, 0 (nothing to commit) or -errno. */
static int add_member(struct wrep_multi_commit *g, struct wrep_db *db, uint32_t at)
{
	struct wrep_commit *c = calloc(1, sizeof *c);
	int rc;

	if (!c)
		return -ENOMEM;
	c->member.group = g;
	c->member.count = g->count;
	c->member.parts_done = parts_done;
	c->trigger = WREP_TRIGGER_TRUNCATE; /* to nothing: super_journal.c says why */
	pthread_mutex_lock(&db->lock);
	if (db->overlay) {
		rc = wrep_commit_overlay(db, c);
	} else {
		free(c);
		rc = -EIO; /* it has been lost since it was found */
	}
	if (rc == WREP_PENDING) {
		g->members[at] = c;
		g->request.urgent |= c->request.urgent;
	}
	wrep_txn_unlock(db); /* of the member nothing is submitted yet */
	return rc;
}

int wrep_multi_commit_start(struct wrep *w, struct wrep_db **dbs, size_t count, struct wrep_op *op)
{
	struct wrep_multi_commit *g = calloc(1, sizeof *g + count * sizeof g->members[0]);
	uint32_t members = 0;
	int rc = g ? 0 : -ENOMEM;

	if (g) {
		g->w = w;
		g->op = op;
		g->count = (uint32_t)count; /* an upper bound, which sizes each member's share */
	}
	for (size_t i = 0; i < count && rc >= 0; i++) {
		assert(!i || dbs[i - 1]->id <= dbs[i]->id);
		rc = add_member(g, dbs[i], members);
		members += rc == WREP_PENDING;
	}
	if (rc < 0 || !members) {
		for (uint32_t i = 0; i < members; i++)
			wrep_commit_dismiss(g->members[i], true);
		free(g);
		return rc < 0 ? rc : 0;
	}
	g->count = members;
	if (members == 1) {
		struct wrep_commit *c = g->members[0];

		g->alone.done = alone_done;
		pthread_mutex_lock(&c->db->lock);
		c->member.group = NULL;
		c->member.count = 0;
		c->op = &g->alone;
		wrep_txn_unlock(c->db);
	} else {
		go_on(g);
	}
	return WREP_PENDING;
}

/* ---- what took effect ---------------------------------------------------------------------------- */

int wrep_multi_commits_note(struct wrep *w, struct wrep_manifest *m)
{
	int rc;

	pthread_mutex_lock(&w->delivery.lock);
	/* The entry at which a node has failed counts as delivered, but its verdict may be missing. */
	if (wrep_stopping(w) && !wrep_delivers(w))
		rc = -EBUSY;
	else
		rc = wrep_multi_list_note(&w->state->multi, atomic_load(&w->delivery.last), m);
	pthread_mutex_unlock(&w->delivery.lock);
	return rc;
}

void wrep_multi_commits_forget(struct wrep *w, uint64_t index)
{
	pthread_mutex_lock(&w->delivery.lock);
	wrep_multi_list_forget(&w->state->multi, index);
	pthread_mutex_unlock(&w->delivery.lock);
}
