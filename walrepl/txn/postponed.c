/* See postponed.h. */
#include "txn/postponed.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "db/table.h"
#include "txn/commit.h"

#define CLOSE_MS 1000 /* how long a request waits for others to close the database */

struct wrep_postponed *wrep_postponed_copy(const struct wrep_postponed *like)
{
	struct wrep_postponed *r = malloc(sizeof *r + like->len);

	if (!r)
		return NULL;
	*r = *like;
	r->db = r->db ? wrep_db_ref(r->db) : NULL;
	r->file = r->file ? wrep_file_ref(r->file) : NULL;
	r->dir = r->dir ? wrep_dir_ref(r->dir) : NULL;
	if (like->len)
		r->bytes = memcpy(r + 1, like->bytes, like->len);
	return r;
}

void wrep_postponed_free(struct wrep_postponed *r)
{
	wrep_dir_unref(r->dir);
	wrep_file_unref(r->file);
	wrep_db_unref(r->db);
	free(r);
}

void wrep_postponed_resume(struct wrep_postponed *r, int result)
{
	const int rc = result ? result : r->again(r);

	if (rc != WREP_PENDING)
		(r->end ? r->end : r->op->done)(r->op, rc);
	wrep_postponed_free(r);
}

bool wrep_postponed_is_late(struct wrep_op *op)
{
	if (!op->until_ms)
		op->until_ms = wrep_now_ms() + CLOSE_MS;
	return op->hasty || wrep_now_ms() >= op->until_ms;
}

/* The outcome of the commit does not concern this request. */
static void decided(struct wrep_op *wake, int result)
{
	wrep_postponed_resume((struct wrep_postponed *)wake, 0);
}

static void wait_for_commit(struct wrep_db *db, struct wrep_postponed *r)
{
	bool waits;

	r->wake.done = decided;
	pthread_mutex_lock(&db->lock);
	waits = db->pending;
	if (waits) {
		r->wake.next = db->pending->writers;
		db->pending->writers = &r->wake;
	}
	pthread_mutex_unlock(&db->lock);
	if (!waits) /* it was decided just now */
		wrep_postponed_resume(r, 0);
}

/* False: the daemon stops. */
static bool append(struct wrep *w, struct wrep_postponed *r)
{
	struct wrep_postponed **last = &w->postponed;
	bool is_open;

	pthread_mutex_lock(&w->lock);
	is_open = !wrep_closing(w);
	while (*last)
		last = &(*last)->next;
	r->next = NULL;
	if (is_open) {
		*last = r;
		w->wal_waiters += r->until == WREP_UNTIL_WAL_FREE;
	}
	pthread_mutex_unlock(&w->lock);
	return is_open;
}

int wrep_postpone(const struct wrep_postponed *like)
{
	struct wrep_postponed *r = wrep_postponed_copy(like);
	struct wrep *w = like->db->w;

	if (!r)
		return -ENOMEM;
	if (like->until == WREP_UNTIL_DECIDED) {
		wait_for_commit(like->db, r);
	} else if (!append(w, r)) {
		wrep_postponed_free(r);
		return -EIO;
	} else if (like->until == WREP_UNTIL_WAL_FREE) {
		w->up->housekeeping_due(w);
	} else {
		wrep_postponed_tick(w); /* the last handle may have been closed just now */
	}
	return WREP_PENDING;
}

/* w->lock held. */
static bool is_due(struct wrep_postponed *r)
{
	bool is_alone;

	if (r->until == WREP_UNTIL_WAL_FREE)
		return true;
	pthread_mutex_lock(&r->db->lock);
	/* A copy may outlast its handle, until the applier has committed or discarded it. */
	is_alone = r->db->opens <= r->own && r->db->txn.kind != WREP_TXN_COPY;
	pthread_mutex_unlock(&r->db->lock);
	return is_alone || wrep_postponed_is_late(r->op);
}

/* The first that waits for `until` and is due; or, with `any`, the first of all. */
static struct wrep_postponed *take(struct wrep *w, enum wrep_until until, bool any)
{
	struct wrep_postponed **at = &w->postponed, *r;

	pthread_mutex_lock(&w->lock);
	while ((r = *at) && !any && !(r->until == until && is_due(r)))
		at = &r->next;
	if (r) {
		*at = r->next;
		w->wal_waiters -= r->until == WREP_UNTIL_WAL_FREE;
	}
	pthread_mutex_unlock(&w->lock);
	return r;
}

void wrep_postponed_tick(struct wrep *w)
{
	const bool closing = wrep_closing(w);
	struct wrep_postponed *r;

	while ((r = take(w, WREP_UNTIL_CLOSED, closing)))
		wrep_postponed_resume(r, closing ? -EIO : 0);
}

struct wrep_postponed *wrep_postponed_take_wal(struct wrep *w)
{
	return w->wal_waiters ? take(w, WREP_UNTIL_WAL_FREE, false) : NULL;
}
