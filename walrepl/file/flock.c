/* flock(2): the calls of the host and of the replica. flock_steps.c carries them out, by the rules of
 * delegation/flock.h. A handle has a `struct wrep_flock` while it holds, requests or has lost a lock. */
#include "file/flock.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/file.h>
#include "base/array.h"
#include "db/local.h"
#include "db/table.h"
#include "db/undecided.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "file/becoming.h"
#include "file/flock_steps.h"
#include "file/undecided.h"
#include "flocks.h"
#include "txn/waits.h"

/* For so long after a close, the kernel's RELEASE may be about to follow. The close may include a commit. */
#define CLOSING_MS 10000

int wrep_flocks_new(struct wrep *w)
{
	struct wrep_flocks *all = calloc(1, sizeof *all);

	if (!all)
		return -ENOMEM;
	TAILQ_INIT(&all->all);
	TAILQ_INIT(&all->due);
	w->flocks = all;
	wrep_delegations_enter_flock(w)->changed = wrep_flock_changed;
	wrep_delegations_leave_flock(w);
	return 0;
}

/* Takes the op of some call that has one. */
static struct wrep_op *take_any_op(struct wrep *w)
{
	struct wrep_flock_call *call;
	struct wrep_op *op = NULL;
	struct wrep_flock *l;

	wrep_delegations_enter_flock(w);
	w->flocks->is_stopped = true;
	TAILQ_FOREACH(l, &w->flocks->all, link) {
		TAILQ_FOREACH(call, &l->calls, link) {
			if (!op) {
				op = call->op;
				call->op = NULL;
			}
		}
	}
	wrep_delegations_leave_flock(w);
	return op;
}

void wrep_flocks_stop(struct wrep *w)
{
	struct wrep_op *op;

	while (w->flocks && (op = take_any_op(w)))
		op->done(op, -EIO);
}

void wrep_flocks_clear(struct wrep *w)
{
	struct wrep_flocks *all = w->flocks;
	struct wrep_flock_claims *claims;
	struct wrep_flock_call *call;
	struct wrep_flock *l;

	if (!all)
		return;
	claims = wrep_delegations_enter_flock(w);
	HASH_CLEAR(hh, claims->by_ticket);
	wrep_flock_table_clear(&claims->local);
	wrep_delegations_leave_flock(w);
	HASH_CLEAR(hh, all->by_handle);
	while ((l = TAILQ_FIRST(&all->all))) {
		TAILQ_REMOVE(&all->all, l, link);
		while ((call = TAILQ_FIRST(&l->calls))) {
			TAILQ_REMOVE(&l->calls, call, link);
			free(call);
		}
		wrep_flock_free(l);
	}
	all->count = 0;
}

void wrep_flocks_free(struct wrep *w)
{
	free(w->flocks);
	w->flocks = NULL;
}

static struct wrep_flock *find(const struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock *l;

	HASH_FIND_PTR(w->flocks->by_handle, &handle, l);
	return l;
}

/* ---- a call -------------------------------------------------------------------------------------- */

struct request {
	struct wrep *w;
	uint64_t number;
	struct wrep_file *file;
	int operation;
	struct wrep_op *asked;
};

/* The id of a replicated regular file, or of an empty one that may become one under any name; else 0. */
static uint64_t shared_id(struct wrep_file *file)
{
	struct wrep_file *f = wrep_file_now(file);
	bool is_shared;

	if (!f || f->kind != WREP_DB)
		return 0;
	pthread_mutex_lock(&f->db->lock);
	is_shared = wrep_db_keeps_users(f->db);
	pthread_mutex_unlock(&f->db->lock);
	return is_shared ? f->db->id : 0;
}

static struct wrep_flock *add_lock(const struct request *r)
{
	struct wrep_flocks *all = r->w->flocks;
	struct wrep_flock *l = calloc(1, sizeof *l);

	if (!l)
		return NULL;
	l->handle = r->asked->handle;
	HASH_ADD_PTR(all->by_handle, handle, l);
	if (!l->hh.tbl) {
		free(l);
		return NULL;
	}
	l->w = r->w;
	l->number = r->number;
	l->file = wrep_file_ref(r->file);
	TAILQ_INIT(&l->calls);
	TAILQ_INSERT_TAIL(&all->all, l, link);
	all->count++;
	return l;
}

/* Takes `call` if it returns WREP_PENDING. */
static int enqueue(const struct request *r, struct wrep_flock_call *call, uint64_t id)
{
	struct wrep_flock *l = find(r->w, r->asked->handle);
	const struct wrep_flock_call *first = l ? TAILQ_FIRST(&l->calls) : NULL;
	/* Another thread waits through the same handle, which therefore holds nothing. */
	const bool is_blocked = first && first->op && !first->is_try && l->step == WREP_STEP_ASKING;

	if (r->w->flocks->is_stopped)
		return -EIO;
	if (call->operation == LOCK_UN && (!l || is_blocked))
		return 0;
	if (call->is_try && is_blocked)
		return -EAGAIN;
	if (!l)
		l = add_lock(r);
	if (!l)
		return -ENOMEM;
	if (call->operation != LOCK_UN)
		l->id = id;
	TAILQ_INSERT_TAIL(&l->calls, call, link);
	wrep_flock_mark_due(l);
	return WREP_PENDING;
}

static pid_t process_of(struct wrep *w, pid_t tid)
{
	return tid ? w->config.host.process_of(w->config.host_ctx, tid) : 0;
}

/* True: `op` was that of a call of `l`, and is no longer. */
static bool withdraw(struct wrep_flock *l, const struct wrep_op *op)
{
	struct wrep_flock_call *call;

	TAILQ_FOREACH(call, &l->calls, link)
		if (call->op == op)
			break;
	if (!call || call->operation == LOCK_UN)
		return false;
	if (call == TAILQ_FIRST(&l->calls) && l->step != WREP_STEP_IDLE) {
		call->op = NULL;
		call->operation = LOCK_UN;
	} else {
		TAILQ_REMOVE(&l->calls, call, link);
		free(call);
	}
	wrep_flock_mark_due(l);
	return true;
}

static void interrupt(struct wrep *w, struct wrep_op *op)
{
	bool was_waiting = false;
	struct wrep_flock *l;

	wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		was_waiting = was_waiting || withdraw(l, op);
	wrep_delegations_leave_flock(w);
	wrep_flock_advance(w);
	if (was_waiting)
		op->done(op, -EINTR);
}

static int submit(const struct request *r)
{
	const bool unlocks = r->operation & LOCK_UN;
	const uint64_t id = unlocks ? 0 : shared_id(r->file);
	struct wrep_flock_call *call = malloc(sizeof *call);
	struct wrep *w = r->w;
	int rc;

	if (!call)
		return -ENOMEM;
	*call = (struct wrep_flock_call){.op = r->asked,
					 .operation = r->operation & ~LOCK_NB,
					 .is_try = r->operation & LOCK_NB,
					 .process = unlocks ? 0 : process_of(w, r->asked->tid)};
	if (!unlocks)
		wrep_wait_watch(w, r->asked, interrupt);
	wrep_delegations_enter_flock(w);
	rc = enqueue(r, call, id);
	wrep_delegations_leave_flock(w);
	if (rc != WREP_PENDING)
		free(call);
	wrep_flock_advance(w);
	return rc;
}

bool wrep_flocks_span_nodes(struct wrep *w)
{
	return rlog_format_needed(w->log) >= RLOG_FORMAT_DELEGATIONS;
}

int wrep_flock(struct wrep *w, uint64_t number, struct wrep_file *file, int operation,
	       struct wrep_op *op)
{
	const struct request r = {w, number, file, operation, op};
	int rc;

	if ((operation & LOCK_UN) || !wrep_flocks_span_nodes(w))
		return submit(&r);
	if (wrep_file_now(file)->kind != WREP_LOCAL || !wrep_undecided_is_replicated(file))
		return submit(&r);
	/* The file is new, and only this node knows it. It is created on all nodes first. */
	rc = wrep_become(file, O_RDWR, op);
	if (rc != WREP_AGAIN)
		wrep_local_refused(file);
	return rc;
}

/* ---- the end of a handle -------------------------------------------------------------------------- */

void wrep_flock_closing(struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	wrep_delegations_enter_flock(w);
	l = find(w, handle);
	if (l)
		l->claim.leaving_until_ms = rlog_clock_ms() + CLOSING_MS;
	wrep_delegations_leave_flock(w);
}

void wrep_flock_release(struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock_call *call;
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	wrep_delegations_enter_flock(w);
	l = find(w, handle);
	if (l) {
		call = calloc(1, sizeof *call);
		if (!call)
			abort(); /* as wrep_work_make() */
		call->operation = LOCK_UN;
		TAILQ_INSERT_TAIL(&l->calls, call, link);
		HASH_DELETE(hh, w->flocks->by_handle, l);
		l->handle = NULL;
		l->claim.leaving_until_ms = UINT64_MAX;
		wrep_flock_mark_due(l);
	}
	wrep_delegations_leave_flock(w);
	wrep_flock_advance(w);
}

/* ---- time ---------------------------------------------------------------------------------------- */

void wrep_flocks_settle(struct wrep *w)
{
	wrep_flock_advance(w);
}

/* A lock that holds within this node may have to hold across the cluster by now. */
static void review(struct wrep_flock_claims *claims, struct wrep_flock *l)
{
	if (l->step == WREP_STEP_RESTING) {
		l->step = WREP_STEP_ASKING;
		wrep_flock_mark_due(l);
	}
	if (!l->claim.is_local || l->claim.state == WREP_FLOCK_NONE)
		return;
	if (!l->id && l->file && l->file->kind == WREP_LOCAL && wrep_file_now(l->file)->db)
		l->id = wrep_file_now(l->file)->db->id;
	wrep_flock_widen(claims, l);
}

void wrep_flocks_tick(struct wrep *w)
{
	struct wrep_flock_claims *claims;
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	claims = wrep_delegations_enter_flock(w);
	wrep_flock_claims_tick(claims, rlog_clock_ms());
	TAILQ_FOREACH(l, &w->flocks->all, link)
		review(claims, l);
	wrep_delegations_leave_flock(w);
	wrep_flock_advance(w);
}

/* ---- I/O under a lock ----------------------------------------------------------------------------- */

static bool is_lost(const struct wrep_flock_claims *claims, const struct wrep_flock *l)
{
	return l && l->is_reported && wrep_flock_claim_is_lost(claims, &l->claim, rlog_clock_ms());
}

bool wrep_flock_is_lost(struct wrep *w, const struct wrep_handle *handle)
{
	const struct wrep_flock_claims *claims;
	bool lost;

	if (!w->flocks->count)
		return false;
	claims = wrep_delegations_enter_flock(w);
	lost = is_lost(claims, find(w, handle));
	wrep_delegations_leave_flock(w);
	return lost;
}

static void note_written(struct wrep_flock *l, uint64_t id)
{
	for (unsigned i = 0; i < WREP_FLOCK_WRITTEN_MAX; i++)
		if (l->written[i] == id)
			return;
	l->written[l->written_count++ % WREP_FLOCK_WRITTEN_MAX] = id;
}

bool wrep_flocks_admit_write(struct wrep_db *db, const struct wrep_op *op)
{
	struct wrep *w = db->w;
	struct wrep_flock *l;
	pid_t process;

	if (!w->flocks->count)
		return true;
	if (wrep_flock_is_lost(w, op->handle))
		return false;
	process = db->txn.tid == op->tid ? db->txn.process : process_of(w, op->tid);
	wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		if (process && l->is_reported && !l->claim.is_local && l->claim.file != db->id &&
		    l->claim.process == (uint32_t)process)
			note_written(l, db->id);
	wrep_delegations_leave_flock(w);
	return true;
}

bool wrep_flocks_admit_commit(struct wrep_db *db)
{
	const struct wrep_flock_claims *claims;
	const struct wrep_flock *l;
	struct wrep *w = db->w;
	bool admits = true;

	if (!w->flocks->count)
		return true;
	claims = wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		if (!l->claim.is_local && l->claim.file == db->id && l->claim.is_exclusive &&
		    (l->claim.state == WREP_FLOCK_LOST ? l->is_tainted : is_lost(claims, l)))
			admits = false;
	wrep_delegations_leave_flock(w);
	return admits;
}

bool wrep_flock_is_exclusive(struct wrep *w, uint64_t number, pid_t tid)
{
	const struct wrep_flock *l;
	bool is_exclusive = false;
	pid_t process;

	if (!w->flocks->count)
		return false;
	process = process_of(w, tid);
	wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		is_exclusive |= l->number == number && l->is_reported && l->claim.is_exclusive &&
				l->claim.process == (uint32_t)process;
	wrep_delegations_leave_flock(w);
	return is_exclusive;
}

/* ---- status -------------------------------------------------------------------------------------- */

struct listing {
	struct item {
		struct wrep_flock_status status;
		struct wrep_file *file; /* a reference; NULL: `id` names it */
		uint64_t id;
	} * items;
	size_t count, room;
	uint64_t own_node;
	int error;
};

static struct item *add_item(struct listing *list)
{
	if (!list->error)
		list->error = wrep_array_reserve(&list->items, &list->room, list->count + 1,
						 sizeof *list->items);
	return list->error ? NULL : &list->items[list->count++];
}

static void list_row(void *arg, const struct wrep_flock_row *row)
{
	struct listing *list = arg;
	struct item *item = row->key.node == list->own_node ? NULL : add_item(list);

	if (item)
		*item = (struct item){{.node = row->key.node,
				       .process = (pid_t)row->process,
				       .state = row->standing == WREP_FLOCK_HOLDS ? "held"
										  : "waiting",
				       .is_exclusive = row->is_exclusive},
				      .id = row->key.file};
}

static void list_own(struct listing *list, const struct wrep_flock *l, bool lost)
{
	struct item *item = l->claim.state == WREP_FLOCK_NONE ? NULL : add_item(list);
	const char *state = l->is_reported ? "held" : "waiting";

	if (item)
		*item = (struct item){{.node = list->own_node,
				       .process = (pid_t)l->claim.process,
				       .state = lost ? "lost" : state,
				       .is_exclusive = l->claim.is_exclusive,
				       .is_local = l->claim.is_local},
				      .file = l->file ? wrep_file_ref(l->file) : NULL};
}

int wrep_flocks_list(struct wrep *w, void (*each)(void *arg, const struct wrep_flock_status *lock),
		     void *arg)
{
	const struct wrep_flock_claims *claims = wrep_delegations_enter_flock(w);
	struct listing list = {.own_node = w->node_id};
	const struct wrep_flock *l;

	TAILQ_FOREACH(l, &w->flocks->all, link)
		list_own(&list, l, is_lost(claims, l));
	wrep_flock_table_each(wrep_delegations_flock_table(w), list_row, &list);
	wrep_delegations_leave_flock(w);
	for (struct item *item = list.items; item < list.items + list.count; item++) {
		struct wrep_db *db = item->id ? wrep_db_by_id(w, item->id) : NULL;

		if (db || item->file)
			item->status.name = db ? db->name : wrep_file_name(item->file);
		each(arg, &item->status);
		wrep_db_unref(db);
		wrep_file_unref(item->file);
	}
	free(list.items);
	return list.error;
}
