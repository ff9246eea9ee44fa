/* See in_use.h. */
#include "fresh/in_use.h"

#include <errno.h>
#include <stdlib.h>
#include "base/io.h"
#include "base/report.h"
#include "db/table.h"
#include "db/users.h"
#include "fresh/inside.h"
#include "scope.h"

#define PATIENCE_ELECTIONS 5U

struct wrep_use_query {
	LIST_ENTRY(wrep_use_query) link;
	struct wrep_db *db; /* a reference */
	struct wrep_op *op;
	enum wrep_use_question question;
	uint64_t began_ns, late_ms, until_ms;
	uint64_t user;	    /* a node that had it open after `late_ms`, or 0 */
	uint64_t last_user; /* a node whose last answer was yes, or 0 */
	/* The nodes that do not use it. This one is the first. */
	struct wrep_use_answer {
		uint64_t node;
		unsigned connected;
	} answers[RLOG_MEMBERS_MAX];
	unsigned count;
};

static unsigned count_connected(struct wrep *w)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned connected = 1;

	for (unsigned i = rlog_contacts(w->log, members); i--;)
		connected += members[i].connected && members[i].id != w->node_id;
	return connected;
}

static void note_answer(struct wrep_use_query *q, uint64_t node, unsigned connected)
{
	unsigned i = 0;

	while (i < q->count && q->answers[i].node != node)
		i++;
	if (i == RLOG_MEMBERS_MAX)
		return;
	q->answers[i] = (struct wrep_use_answer){node, connected};
	q->count += i == q->count;
}

static void ask_all(struct wrep *w, struct wrep_use_query *q)
{
	const struct wrep_fresh_note note = {.kind = WREP_FRESH_ASK_USE,
					     .flags = (uint8_t)q->question,
					     .subject = q->db->id,
					     .version = q->began_ns};
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	note_answer(q, w->node_id, count_connected(w));
	for (unsigned i = rlog_contacts(w->log, members); i--;)
		if (members[i].id != w->node_id)
			wrep_fresh_post(w, members[i].id, &note);
}

/* The result of the question whether another node uses the file, by the answers so far: as in wrep_in_use_ask(), or
 * WREP_PENDING. */
static int outcome(struct wrep_fresh *f, const struct wrep_use_query *q) REQUIRES(f->lock)
{
	bool has_leader = false, has_all = true;

	if (!f->confirmations)
		return -ENOTCONN;
	if (q->user)
		return q->question == WREP_QUESTION_OPEN ? -EPERM : -EBUSY;
	for (unsigned i = 0; i < q->count; i++) {
		has_leader |= q->answers[i].node == f->leader;
		has_all &= q->answers[i].connected <= q->count;
	}
	if (has_leader && has_all)
		return 0;
	if (wrep_now_ms() < q->until_ms)
		return WREP_PENDING;
	return q->question == WREP_QUESTION_OPEN ? -ETIMEDOUT : q->last_user ? -EBUSY : 0;
}

static struct wrep_use_query *take_decided(struct wrep_fresh *f, int *result)
{
	struct wrep_use_query *q;
	LOCK_SCOPE(f->lock);

	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a query leaves the list before it is freed
	LIST_FOREACH(q, &f->use_queries, link)
		if ((*result = outcome(f, q)) != WREP_PENDING) {
			LIST_REMOVE(q, link);
			break;
		}
	return q;
}

static void finish_decided(struct wrep *w)
{
	struct wrep_use_query *q;
	int result;

	while ((q = take_decided(w->fresh, &result))) {
		if (result == -EPERM)
			wrep_logf(w, 'W',
				  "refused link: an application on another node has the database "
				  "open; close it first database=%s node=%08llx",
				  q->db->name, (unsigned long long)q->user);
		if (result == -EBUSY)
			wrep_logf(w, 'W',
				  "refused to open a database: another node is copying its side "
				  "file; wait until that has ended name=%s node=%08llx",
				  q->db->name, (unsigned long long)q->last_user);
		if (result == -ETIMEDOUT)
			wrep_logf(w, 'W',
				  "refused link: a node that may have the database open does not "
				  "answer; see 'dqlitefs status', or copy it database=%s",
				  q->db->name);
		q->op->done(q->op, result);
		wrep_db_unref(q->db);
		free(q);
	}
}

static int begin(struct wrep_fresh *f, struct wrep_db *db, enum wrep_use_question question,
		 uint64_t late_ms, struct wrep_op *op)
{
	LOCK_SCOPE(f->lock);
	struct wrep_use_query *q = f->confirmations ? calloc(1, sizeof *q) : NULL;

	if (!q)
		return f->confirmations ? -ENOMEM : -ENOTCONN;
	q->db = wrep_db_ref(db);
	q->began_ns = rlog_clock_ns();
	q->late_ms = late_ms;
	q->until_ms =
		late_ms + (uint64_t)(question == WREP_QUESTION_OPEN ? PATIENCE_ELECTIONS : 1) *
				  f->election_ms;
	q->op = op;
	q->question = question;
	LIST_INSERT_HEAD(&f->use_queries, q, link);
	ask_all(f->w, q);
	return WREP_PENDING;
}

int wrep_in_use_ask(struct wrep_db *db, enum wrep_use_question question, uint64_t late_ms,
		    struct wrep_op *op)
{
	const int rc = begin(db->w->fresh, db, question, late_ms, op);

	finish_decided(db->w);
	return rc;
}

static bool is_used(struct wrep_db *db, uint8_t question)
{
	if (question != WREP_QUESTION_COPYING)
		return wrep_users_keep(db);
	LOCK_SCOPE(db->lock);
	return wrep_users_are_copying(db);
}

static void answer(struct wrep *w, uint64_t asker, struct wrep_fresh_note note)
{
	struct wrep_db *db = wrep_db_by_id(w, note.subject);

	note.kind = db && is_used(db, note.flags) ? WREP_FRESH_IN_USE : WREP_FRESH_UNUSED;
	note.flags = (uint8_t)count_connected(w);
	wrep_fresh_post(w, asker, &note);
	wrep_db_unref(db);
}

static void heard(struct wrep_fresh *f, uint64_t from, const struct wrep_fresh_note *note)
{
	struct wrep_use_query *q;
	LOCK_SCOPE(f->lock);

	LIST_FOREACH(q, &f->use_queries, link) {
		if (q->db->id != note->subject || q->began_ns != note->version)
			continue;
		if (note->kind == WREP_FRESH_IN_USE)
			q->last_user = from;
		else if (q->last_user == from)
			q->last_user = 0;
		if (note->kind == WREP_FRESH_UNUSED)
			note_answer(q, from, note->flags);
		else if (wrep_now_ms() >= q->late_ms)
			q->user = from;
	}
}

void wrep_in_use_told(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	if (note->kind != WREP_FRESH_ASK_USE) {
		heard(w->fresh, from, note);
		finish_decided(w);
	} else if (wrep_opened(w)) {
		answer(w, from, *note);
	}
}

void wrep_in_use_tick(struct wrep *w)
{
	struct wrep_use_query *q;

	finish_decided(w);
	LOCK_SCOPE(w->fresh->lock);
	LIST_FOREACH(q, &w->fresh->use_queries, link)
		ask_all(w, q);
}
