/* See apply_transaction.h. apply.c writes the pages.
 *
 * While no application has the database open, its transactions are in no hurry: a burst of them collects in the queue
 * (base/work.h). The first of them then writes a *batch*: itself and the small transactions right behind it, with each
 * page once. The others find their work done. A crash in between is harmless, because the Raft log has them all.
 */
#include "apply/apply_transaction.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include "apply/apply.h"
#include "apply/apply_merge.h"
#include "apply/room.h"
#include "base/io.h"
#include "base/work.h"
#include "db/table.h"
#include "fresh/reader.h"

#define BATCH_MAX 128U	       /* transactions */
#define BATCH_BYTES (4U << 20) /* of their entries */

struct batch;

/* A transaction of another node. */
struct transaction_work {
	struct wrep_work work;	  /* first; without `buf` once the entry is in the backlog */
	struct wrep_spool *spool; /* or NULL */
	uint64_t base_version;
	bool changes_nothing; /* but the version */
	/* From the first attempt on: */
	bool is_gathered;
	struct wrep_gathered gathered;
	struct wrep_retrying waiting;
	struct batch *batch; /* that it is the first of; owned, or NULL */
	bool is_batched;     /* a batch points into `buf` */
	bool is_applied;     /* by a batch */
};

/* Once a part of it is in the file, it is kept until all is: no single transaction would leave a consistent file. */
struct batch {
	struct wrep_gathered merged;
	unsigned count;
	struct transaction_work *members[BATCH_MAX];
};

/* 0, or as wrep_apply_keep(). */
static int gather_once(struct wrep *w, struct transaction_work *t)
{
	struct wrep_entry e;
	int rc;

	if (t->is_gathered)
		return 0;
	rc = wrep_entry_decode(t->work.buf, &e);
	assert(!rc); /* as when it was delivered */
	rc = wrep_apply_keep(w, t->work.db, t->spool, &e);
	if (!rc)
		rc = wrep_gather(&e, t->spool, &t->gathered);
	t->gathered.changes_nothing = t->changes_nothing;
	t->is_gathered = !rc;
	return rc;
}

/* ---- batches --------------------------------------------------------------------------------------- */

static void batch_free(struct batch *b)
{
	if (b)
		wrep_gathered_free(&b->merged);
	free(b);
}

static bool is_small(const struct transaction_work *t)
{
	return t->work.buf && !t->spool && !t->changes_nothing;
}

/* NULL: nothing can be written together with `first`, or memory is short. */
static struct batch *batch_new(struct wrep *w, struct transaction_work *first)
{
	const struct wrep_gathered *parts[BATCH_MAX] = {&first->gathered};
	struct batch found = {.count = 1, .members = {first}}, *b;
	struct wrep_work *work = &first->work;
	size_t bytes = work->bytes;

	while (is_small(first) && found.count < BATCH_MAX && bytes < BATCH_BYTES &&
	       (work = wrep_queue_successor(w->queue, work))) {
		struct transaction_work *t = (struct transaction_work *)work;

		if (work->ops != first->work.ops || t->work.db != first->work.db || !is_small(t) ||
		    gather_once(w, t) || !wrep_merge_allows(parts[found.count - 1], &t->gathered))
			break;
		assert(t->base_version == first->base_version + found.count);
		bytes += work->bytes;
		parts[found.count] = &t->gathered;
		found.members[found.count++] = t;
	}
	b = found.count > 1 ? malloc(sizeof *b) : NULL;
	if (!b)
		return NULL;
	*b = found;
	if (!wrep_merge(parts, b->count, &b->merged))
		return b;
	free(b);
	return NULL;
}

/* Gives `t` a batch, if there is one and the disk has room for it. */
static void begin_batch(struct wrep *w, struct transaction_work *t)
{
	struct batch *b = batch_new(w, t);

	if (!b || wrep_apply_take_room(t->work.db, &b->merged, WREP_APPLY_TO_FILE)) {
		batch_free(b);
		return;
	}
	t->batch = b;
	for (unsigned i = 0; i < b->count; i++)
		b->members[i]->is_batched = true;
}

/* ---- the work -------------------------------------------------------------------------------------- */

static int apply_once(struct wrep *w, struct transaction_work *t)
{
	const int way = wrep_apply_make_ready(t->work.db, &t->gathered);
	const struct wrep_gathered *g;
	int rc;

	if (way < 0)
		return way;
	if (way == WREP_APPLY_TO_FILE && !t->batch)
		begin_batch(w, t);
	g = t->batch ? &t->batch->merged : &t->gathered;
	rc = t->batch ? 0 : wrep_apply_take_room(t->work.db, g, way);
	if (rc)
		return rc;
	return way == WREP_APPLY_TO_FILE ? wrep_apply_to_file(t->work.db, g)
					 : wrep_apply_through_sqlite(t->work.db, g);
}

static void applied(struct transaction_work *first)
{
	for (unsigned i = 0; i < (first->batch ? first->batch->count : 1); i++) {
		struct transaction_work *t = first->batch ? first->batch->members[i] : first;

		assert(t->is_gathered && !t->is_applied);
		wrep_applied(t->work.db, t->base_version, &t->gathered, t->spool, t->work.index);
		t->is_applied = true;
	}
}

static void run_transaction(struct wrep *w, struct wrep_work *work)
{
	struct transaction_work *t = (struct transaction_work *)work;
	int rc;

	if (t->is_applied || !wrep_apply_takes(t->work.db, t->base_version))
		return;
	rc = gather_once(w, t);
	if (!rc && !t->changes_nothing)
		rc = apply_once(w, t);
	if (rc == -EINPROGRESS) {
		wrep_reader_progress(t->work.db);
		wrep_work_yield(work);
		return;
	}
	if (!rc)
		applied(t);
	else if (wrep_apply_waits(rc))
		wrep_apply_put_off(work, t->work.db, rc, &t->waiting);
	else if (rc != -ECANCELED)
		wrep_cannot_apply(t->work.db, rc);
	if (rc == -EBUSY || wrep_is_shortage(rc))
		wrep_let_readers_in(t->work.db, rc, &t->waiting);
}

static void record_transaction(struct wrep *w, struct wrep_work *work)
{
	struct transaction_work *t = (struct transaction_work *)work;

	if (!t->work.buf || t->is_batched || wrep_db_is_removed(t->work.db) ||
	    (t->spool && !wrep_queue_is_first_in(w->queue, work, t->spool->first_index)))
		return;
	if (gather_once(w, t) ||
	    t->gathered.mode == WREP_COMMIT_PLAIN || /* it never waits for long */
	    wrep_gathered_record(t->work.db, t->base_version, t->work.index, &t->gathered,
				 &t->spool))
		return;
	wrep_queue_lighten(w->queue, work);
}

static void release_transaction(struct wrep_work *work)
{
	struct transaction_work *t = (struct transaction_work *)work;

	batch_free(t->batch);
	wrep_gathered_free(&t->gathered);
	wrep_spool_unref(t->spool);
}

static const struct wrep_work_ops transaction_ops = {
	.name = "transaction",
	.run = run_transaction,
	.record = record_transaction,
	.release = release_transaction,
	.follows_log = true,
};

void wrep_apply_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		      struct wrep_spool *spool, bool changes_nothing)
{
	struct transaction_work *t = wrep_db_work_make(sizeof *t, &transaction_ops, db);
	struct wrep_entry e;
	int rc = wrep_entry_decode(buf, &e);

	assert(!rc); /* as when it was delivered */
	wrep_work_carries_out(&t->work, index, buf);
	t->base_version = e.base_version;
	t->spool = spool;
	t->changes_nothing = changes_nothing;
	pthread_mutex_lock(&db->lock);
	t->work.can_wait = !spool && !e.plain && !db->opens && !db->extra->question.node;
	pthread_mutex_unlock(&db->lock);
	wrep_work_is_about(&t->work, db->id);
	if (spool)
		wrep_work_is_about(&t->work, spool->first_index);
	wrep_queue_push(db->w->queue, &t->work);
}
