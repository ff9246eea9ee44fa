/* Queues the calls for an flock or a range lease, and withdraws them after a signal or in a deadlock. */
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "lock/flock.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"
#include "txn/waits.h"

/* For so long after a close, the kernel's RELEASE may be about to follow. The close may include a commit. */
#define CLOSING_MS 10000

struct wrep_flock *wrep_flock_find(const struct wrep *w, const struct wrep_handle *handle)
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
	const struct wrep_handle *lease; /* its name; NULL: this is an flock */
};

static const struct wrep_handle *name_of(const struct request *r)
{
	return r->lease ? r->lease : r->asked->handle;
}

static struct wrep_flock *add_lock(const struct request *r) REQUIRES(*r->w->flocks->lock)
{
	struct wrep_flocks *all = r->w->flocks;
	struct wrep_flock *l = calloc(1, sizeof *l);

	if (!l)
		return NULL;
	l->handle = name_of(r);
	HASH_ADD_PTR(all->by_handle, handle, l);
	if (!l->hh.tbl) {
		free(l);
		return NULL;
	}
	l->w = r->w;
	if (r->asked->handle && r->asked->handle->closes_unseen)
		l->claim.leaving_until_ms = UINT64_MAX;
	l->is_lease = r->lease;
	l->via = r->lease ? r->asked->handle : NULL;
	l->number = r->number;
	l->file = wrep_file_ref(r->file);
	TAILQ_INIT(&l->calls);
	TAILQ_INSERT_TAIL(&all->all, l, link);
	all->count++;
	all->lease_count += l->is_lease;
	return l;
}

/* Queues `call`, and owns it if the result is WREP_PENDING. Else the call has ended, with 0 or -errno. */
static int enqueue(const struct request *r, struct wrep_flock_call *call, uint64_t id)
{
	LOCK_SCOPE(*r->w->flocks->lock);
	struct wrep_flock *l = wrep_flock_find(r->w, name_of(r));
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
	if (call->operation == LOCK_UN && l->is_lease) {
		l->via = NULL;
		l->claim.leaving_until_ms = UINT64_MAX; /* a close does not wait for this */
	}
	TAILQ_INSERT_TAIL(&l->calls, call, link);
	wrep_flock_mark_due(r->w->flocks, l);
	return WREP_PENDING;
}

pid_t wrep_flock_process_of(struct wrep *w, pid_t tid)
{
	return tid ? w->config.host.process_of(w->config.host_ctx, tid) : 0;
}

/* Withdraws the call of `l` that has `op`, without ending `op`. False: there is none, or it is an unlock. */
static bool withdraw(struct wrep_flocks *all, struct wrep_flock *l, const struct wrep_op *op)
	REQUIRES(*all->lock)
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
	wrep_flock_mark_due(all, l);
	return true;
}

void wrep_flock_withdraw(struct wrep *w, struct wrep_op *op)
{
	bool was_waiting = false;

	pthread_mutex_lock(w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks)
		was_waiting = was_waiting || withdraw(w->flocks, l, op);
	pthread_mutex_unlock(w->flocks->lock);
	wrep_locks_advance(w);
	if (was_waiting)
		op->done(op, -EINTR);
}

/* Withdraws one call of `process` that waits for the applier to write file `id` (0: all files). Returns its op, or NULL. */
static struct wrep_op *take_deadlocked(struct wrep *w, uint64_t id, pid_t process)
{
	const struct wrep_flock_call *call;

	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		if (l->claim.is_local || l->is_reported || (id && l->id != id))
			continue;
		TAILQ_FOREACH(call, &l->calls, link) {
			struct wrep_op *op = call->op;

			if (op && !call->is_try && call->process == process &&
			    withdraw(w->flocks, l, op))
				return op;
		}
	}
	return NULL;
}

/* The lowest process above `after` that has a call under way, or -1. */
static pid_t next_caller(struct wrep *w, pid_t after)
{
	const struct wrep_flock_call *call;
	pid_t next = -1;

	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks)
		TAILQ_FOREACH(call, &l->calls, link)
			if (call->process > after && (next < 0 || call->process < next) &&
			    !l->claim.is_local && !l->is_reported)
				next = call->process;
	return next;
}

/* Does `process` keep the applier out of `db`, or an ancestor, which may be waiting for it? `holder` is only one of those
 * that do, and an OFD lock names none. */
static bool holds_up(struct wrep_db *db, pid_t process, pid_t holder)
{
	static const struct wrep_bytes shared = {WREP_SHARED_FIRST, WREP_SHARED_FIRST},
				       writer = {WREP_SHM_WRITE, WREP_SHM_WRITE};
	const struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	struct wrep_file *f;
	uint64_t number;
	bool is_wal;

	if (!process)
		return !holder;
	pthread_mutex_lock(&db->lock);
	is_wal = db->local.wal_mode;
	f = db->files[is_wal ? WREP_SHM : WREP_DB];
	number = f ? host->number_of(ctx, f) : 0;
	pthread_mutex_unlock(&db->lock);
	for (pid_t p = process; p; p = host->parent_of ? host->parent_of(ctx, p) : 0)
		if (p == holder ||
		    (number && host->has_lock(ctx, p, number, is_wal ? &writer : &shared, !is_wal)))
			return true;
	return false;
}

void wrep_flocks_break_deadlock(struct wrep_db *db, pid_t holder)
{
	struct wrep *w = db->w;
	const bool stops_all = atomic_load(&w->transfer.keeping) == WREP_KEEPING_APPLYING ||
			       wrep_queue_holds_up_names(w->queue, db->id);
	struct wrep_op *op = NULL;
	pid_t caller = -1;

	while (!op && (caller = next_caller(w, caller)) >= 0)
		if (holds_up(db, caller, holder))
			op = take_deadlocked(w, stops_all ? 0 : db->id, caller);
	if (!op)
		return;
	wrep_logf(w, 'W',
		  "refused a lock: it waits for replication, which waits for a transaction of the "
		  "same process or an ancestor; end the transaction, and lock again "
		  "database=%s process=%d",
		  db->name, (int)caller);
	wrep_locks_advance(w);
	op->done(op, -EDEADLK);
}

static int submit(const struct request *r)
{
	const bool unlocks = r->operation & LOCK_UN;
	const uint64_t id = unlocks ? 0 : wrep_flock_shared_id(r->file);
	struct wrep_flock_call *call;
	struct wrep *w = r->w;
	int rc;

	if (!unlocks && wrep_file_validity(r->file) == WREP_HANDLES_REVOKED)
		return -ESTALE;
	if (r->lease && !unlocks && !id) /* the new file has lost its name: no other node has it */
		return 0;
	call = malloc(sizeof *call);
	if (!call && r->lease)
		abort(); /* as wrep_work_make(): nobody would end the lease */
	if (!call)
		return -ENOMEM;
	*call = (struct wrep_flock_call){.op = r->asked,
					 .operation = r->operation & (LOCK_SH | LOCK_EX | LOCK_UN),
					 .is_try = r->operation & LOCK_NB,
					 .raises = r->operation & WREP_LEASE_RAISES,
					 .tests = r->operation & WREP_LEASE_TESTS,
					 .process =
						 unlocks ? 0
							 : wrep_flock_process_of(w, r->asked->tid)};
	if (!unlocks)
		wrep_wait_watch(w, r->asked, wrep_flock_withdraw);
	rc = enqueue(r, call, id);
	if (rc != WREP_PENDING)
		free(call);
	wrep_locks_advance(w);
	return rc;
}

void wrep_flock_cover_writes(const struct wrep_handle *name, struct wrep_file *file,
			     struct wrep_handle *handle)
{
	struct wrep_db *db = wrep_file_now(file)->db;
	struct wrep_flock *l;
	uint64_t since_ns;

	if (!db || !handle)
		return;
	pthread_mutex_lock(&db->lock);
	since_ns = handle->writes || handle->lost ? handle->written_ns : 0;
	handle->written_ns = 0;
	pthread_mutex_unlock(&db->lock);
	if (!since_ns)
		return;
	LOCK_SCOPE(*db->w->flocks->lock);
	l = wrep_flock_find(db->w, name);
	if (l && (!l->written_ns || since_ns < l->written_ns))
		l->written_ns = since_ns;
}

int wrep_flock(struct wrep *w, uint64_t number, struct wrep_file *file, int operation,
	       struct wrep_op *op)
{
	const int rc = operation & LOCK_UN ? 0 : wrep_flock_share_file(file, op);

	if (operation & LOCK_UN)
		wrep_flock_cover_writes(op->handle, file, op->handle);
	return rc ? rc : submit(&(struct request){w, number, file, operation, op, NULL});
}

int wrep_range_lease(struct wrep *w, const struct wrep_handle *name, struct wrep_file *file,
		     int operation, struct wrep_op *op)
{
	return submit(&(struct request){w, 0, file, operation, op, name});
}

/* ---- the end of a handle -------------------------------------------------------------------------- */

void wrep_flock_closing(struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	LOCK_SCOPE(*w->flocks->lock);
	l = wrep_flock_find(w, handle);
	if (l)
		l->claim.leaving_until_ms = rlog_clock_ms() + CLOSING_MS;
	if (w->flocks->lease_count)
		TAILQ_FOREACH(l, &w->flocks->all, link)
			if (l->via == handle)
				l->claim.leaving_until_ms = rlog_clock_ms() + CLOSING_MS;
}

void wrep_flock_release(struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock_call *call;
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	pthread_mutex_lock(w->flocks->lock);
	if (w->flocks->lease_count) /* the memory may serve another handle */
		TAILQ_FOREACH(l, &w->flocks->all, link)
			if (l->via == handle)
				l->via = NULL;
	l = wrep_flock_find(w, handle);
	if (l) {
		call = calloc(1, sizeof *call);
		if (!call)
			abort(); /* as wrep_work_make() */
		call->operation = LOCK_UN;
		TAILQ_INSERT_TAIL(&l->calls, call, link);
		HASH_DELETE(hh, w->flocks->by_handle, l);
		l->handle = NULL;
		l->claim.leaving_until_ms = UINT64_MAX;
		wrep_flock_mark_due(w->flocks, l);
	}
	pthread_mutex_unlock(w->flocks->lock);
	wrep_locks_advance(w);
}
