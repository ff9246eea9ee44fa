/* See names.h. */
#include "fresh/names.h"

#include <stddef.h>
#include <stdlib.h>
#include "base/io.h"
#include "base/work.h"
#include "delegation/delegation.h"
#include "fresh/arrival.h"
#include "fresh/inside.h"
#include "fresh/stale.h"

#define EXPIRY_LIMIT_MS 50U
#define QUESTIONS_MAX 1024U /* a further one is dropped, and repeated by its sender */

struct question {
	struct wrep_work work; /* first; waits for the expiry */
	struct wrep_op op;     /* waits for the applier */
	struct wrep *w;
	uint64_t from, until_ms;
	struct wrep_fresh_note answer;
};

static void release(struct wrep_work *work)
{
	struct question *q = (struct question *)work;

	atomic_fetch_sub(&q->w->fresh->name_questions, 1);
	free(q);
}

static bool needs_expiry(const struct question *q)
{
	return atomic_load(&q->w->fresh->open_removed) >= q->answer.version;
}

/* False: the kernel may still have an old name, or the writer may not know yet that this node reads its database. */
static bool try_answer(struct question *q)
{
	const uint64_t subject = q->answer.subject;

	if (wrep_subject_is_first(subject) &&
	    wrep_delegation_open_waits(q->w, wrep_subject_id(subject)))
		return false;
	if (wrep_fresh_expires_names(q->w)) {
		if (wrep_now_ms() < q->until_ms)
			return false;
		if (needs_expiry(q))
			wrep_stale_declare(q->w, WREP_STALE_LOCKED);
	}
	wrep_fresh_post(q->w, q->from, &q->answer);
	return true;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	(void)w;
	if (!try_answer((struct question *)work))
		wrep_work_put_off(work, 1);
}

static const struct wrep_work_ops question_ops = {
	.name = "expiry",
	.run = run,
	.release = release,
	.is_no_progress = true,
};

static void caught_up(struct wrep_op *op, int result)
{
	struct question *q = (struct question *)((char *)op - offsetof(struct question, op));

	q->until_ms =
		wrep_now_ms() + (needs_expiry(q) ? q->w->fresh->election_ms / 2 : EXPIRY_LIMIT_MS);
	if (result || try_answer(q))
		wrep_work_drop(&q->work);
	else
		wrep_queue_push(q->w->queue, &q->work);
}

void wrep_fresh_names_asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	struct question *q;
	int rc;

	if (atomic_load(&w->fresh->name_questions) >= QUESTIONS_MAX)
		return;
	atomic_fetch_add(&w->fresh->name_questions, 1);
	q = wrep_work_make(sizeof *q, &question_ops);
	q->op.done = caught_up;
	q->w = w;
	q->from = from;
	q->answer.subject = note->subject;
	q->answer.version = note->version;
	q->answer.kind = WREP_FRESH_SHOWN;
	rc = wrep_arrival_at_index(w, note->version, note->subject, &q->op);
	if (rc != WREP_PENDING)
		caught_up(&q->op, rc);
}
