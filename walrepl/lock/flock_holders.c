/* Questions about the holders of flocks and range leases: who they are, and whether they may still read and write. */
#include <sys/param.h>
#include "array.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/naming.h"
#include "db/table.h"
#include "lock/flock.h"
#include "txn/sender.h"
#include "txn/waits.h"

#define AWAIT_MS 10 /* between two looks at a suspended lock */
#define GRANT_MS \
	2000 /* for a new leader's grant and the audit, after the lease for which it grants nothing */

static bool is_lost(const struct wrep_flocks *all, const struct wrep_flock *l) REQUIRES(*all->lock)
{
	return l && l->is_reported &&
	       (l->loss || wrep_flock_claim_is_lost(&all->claims, &l->claim, rlog_clock_ms()));
}

static bool is_through(const struct wrep_flock *l, const struct wrep_handle *handle)
{
	return handle && (l->handle == handle || l->via == handle);
}

bool wrep_flock_is_lost(struct wrep *w, const struct wrep_handle *handle)
{
	bool lost;

	if (!w->flocks->count)
		return false;
	LOCK_SCOPE(*w->flocks->lock);
	lost = is_lost(w->flocks, wrep_flock_find(w, handle));
	if (w->flocks->lease_count && handle)
		WREP_EACH_FLOCK(l, w->flocks)
			lost |= l->via == handle && is_lost(w->flocks, l);
	return lost;
}

bool wrep_flock_forfeit_if_lost(struct wrep *w, const struct wrep_handle *handle)
{
	bool lost = false;

	if (!wrep_flock_is_lost(w, handle))
		return false;
	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks)
		if (is_through(l, handle) && is_lost(w->flocks, l))
			lost = l->has_lost_writes = true;
	return lost;
}

/* Is it a lost exclusive lock that forbids all writes of its process? A program that never writes the locked file would not
 * notice. */
static bool bars_process(const struct wrep_flocks *all, const struct wrep_flock *l)
	REQUIRES(*all->lock)
{
	return l->w->config.cluster_locks && l->claim.is_exclusive && TAILQ_EMPTY(&l->calls) &&
	       is_lost(all, l);
}

/* Must the writes of `process`, or with 0 of any process, fail because it has lost an exclusive lock? */
static bool is_barred(struct wrep *w, pid_t process)
{
	bool is = false;

	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks)
		is |= (!process || l->claim.process == (uint32_t)process) &&
		      bars_process(w->flocks, l);
	return is;
}

bool wrep_flock_bars_name(struct wrep *w, pid_t tid, const char *path)
{
	if (!w->config.cluster_locks || !tid || !w->flocks->count || !is_barred(w, 0))
		return false;
	return !wrep_kind_is_side_file(wrep_name_resolve(w, path, NULL)) &&
	       is_barred(w, wrep_flock_process_of(w, tid));
}

/* Until when a lock that was lost at `lost_ms` is expected back. A leader that comes later gives it a new chance. */
static uint64_t expected_until_ms(const struct wrep_flocks *all, uint64_t lost_ms)
	REQUIRES(*all->lock)
{
	return MAX(lost_ms, all->claims.reported_ms + GRANT_MS) + all->claims.lease_ms;
}

bool wrep_flock_is_awaited(const struct wrep_flocks *all, const struct wrep_flock *l)
{
	return is_lost(all, l) && l->loss != WREP_LOSS_FINAL &&
	       (!l->loss || rlog_clock_ms() < expected_until_ms(all, l->suspended_ms));
}

int wrep_flock_look_again(struct wrep *w, struct wrep_op *op)
{
	/* The second limit holds even if the Raft loop hangs, and never suspends the lock. */
	if (wrep_closing(w) ||
	    rlog_clock_ms() >= op->request->arrived_ms + w->flocks->lease_ms + GRANT_MS)
		return 0;
	return wrep_wait_change(op, NULL, 0, AWAIT_MS);
}

/* Is it an exclusive flock that its program still has? Its file may be written through any descriptor: flock(1) only passes its
 * own on, and a command opens the file again. */
static bool covers_file(const struct wrep_flock *l)
{
	return !l->is_lease && l->is_reported && l->claim.is_exclusive && l->handle &&
	       TAILQ_EMPTY(&l->calls);
}

/* Is a lost lock of `handle` or `file` about to be regained, or, with `cluster_locks`, one of `process` (0: any)? */
static bool awaits(struct wrep *w, const struct wrep_file *file, const struct wrep_handle *handle,
		   pid_t process)
{
	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		if (!wrep_flock_is_awaited(w->flocks, l))
			continue;
		if (is_through(l, handle) || (l->file == file && covers_file(l)) ||
		    (w->config.cluster_locks &&
		     (!process || l->claim.process == (uint32_t)process)))
			return true;
	}
	return false;
}

/* May any lost lock be about to be regained? A quick test, which spares each request a walk over all locks. */
static bool may_have_awaited(struct wrep_flocks *all)
{
	const uint64_t now_ms = rlog_clock_ms();

	LOCK_SCOPE(*all->lock);
	return now_ms >= all->claims.until_ms
		       ? all->claims.until_ms > 0
		       : all->claims.lost_ms &&
				 now_ms < expected_until_ms(all, all->claims.lost_ms);
}

int wrep_flock_await(struct wrep *w, const struct wrep_file *file, struct wrep_op *op)
{
	pid_t process;

	if (!w->flocks->count || !may_have_awaited(w->flocks) || !awaits(w, file, op->handle, 0))
		return 0;
	process = wrep_flock_process_of(w, op->tid);
	return awaits(w, file, op->handle, process ? process : -1) ? wrep_flock_look_again(w, op)
								   : 0;
}

static bool has_written(struct wrep_file *file, const struct wrep_handle *handle)
{
	LOCK_SCOPE(wrep_file_now(file)->db->lock);
	return handle->written_ns > 0;
}

int wrep_flock_confirm(struct wrep *w, struct wrep_file *file, struct wrep_op *op, bool may_wait)
{
	if (!w->config.cluster_locks || !op->tid || !w->flocks->count || !is_barred(w, 0))
		return 0;
	const pid_t process = wrep_flock_process_of(w, op->tid);

	if (!process || !is_barred(w, process))
		return 0;
	/* The next holder fences the locked file itself. */
	if (file && (wrep_flock_is_lost(w, op->handle) || !wrep_file_is_regular(file) ||
		     !has_written(file, op->handle)))
		return 0;
	/* This limit holds even if the Raft loop hangs, and never suspends the lock. */
	const uint64_t limit_ms = (uint64_t)wrep_commit_timeout_ms(w) + w->flocks->lease_ms;

	if (may_wait && !wrep_closing(w) && rlog_clock_ms() < op->request->arrived_ms + limit_ms &&
	    awaits(w, NULL, NULL, process))
		return wrep_wait_change(op, NULL, 0, AWAIT_MS);
	return is_barred(w, process) ? -EIO : 0;
}

void wrep_flocks_each_dead(struct wrep *w, wrep_dead_lock_fn *each, void *arg)
{
	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		const struct wrep_handle *handle = l->is_lease ? l->via : l->handle;

		if (handle && l->is_reported && (l->loss == WREP_LOSS_FINAL || l->is_overtaken))
			each(arg, handle, (pid_t)l->claim.process);
	}
}

/* ---- writes -------------------------------------------------------------------------------------- */

static bool is_unfenced(const struct wrep_flock *l, const struct wrep_db *db)
{
	return l->late_version && l->is_reported && l->claim.is_exclusive &&
	       WREP_FLOCK_ID(l->claim.file) == db->id;
}

/* Has a program of this node lost its flock on the regular file, and no other taken the lock since? */
static bool has_lost_holder(const struct wrep_flocks *all, const struct wrep_db *db)
	REQUIRES(*all->lock) REQUIRES(db->lock)
{
	bool has = false;

	WREP_EACH_FLOCK(l, all) {
		if (l->id != db->id || !covers_file(l))
			continue;
		if (!is_lost(all, l))
			return false;
		has = true;
	}
	return has && db->state.plain;
}

bool wrep_flocks_admit_write(struct wrep_db *db, const struct wrep_op *op)
{
	struct wrep *w = db->w;
	struct wrep_handle *handle = op->handle;
	bool admits = true, is_overtaken = false;
	pid_t process;

	if (handle && (!handle->written_ns || !(handle->writes || handle->lost)))
		handle->written_ns = rlog_clock_ns();
	if (!w->flocks->count)
		return true;
	/* A write without a thread may come from a mapping. Its program gets no error, so a refusal discards it. */
	if (op->tid ? wrep_flock_is_lost(w, op->handle) : wrep_flock_forfeit_if_lost(w, op->handle))
		return false;
	process = db->txn.tid == op->tid ? db->txn.process : wrep_flock_process_of(w, op->tid);
	pthread_mutex_lock(w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		if (is_unfenced(l, db) && db->state.version >= l->late_version)
			is_overtaken = l->is_overtaken = true;
		if (!l->is_reported || l->claim.is_local || l->claim.process != (uint32_t)process)
			continue;
		if (!l->written_ns)
			l->written_ns = rlog_clock_ns();
		if (WREP_FLOCK_ID(l->claim.file) != db->id)
			wrep_flock_note_written(l, db->id, rlog_clock_ns());
		admits &= !process || !bars_process(w->flocks, l);
	}
	admits &= !op->tid || !has_lost_holder(w->flocks, db);
	pthread_mutex_unlock(w->flocks->lock);
	if (is_overtaken)
		wrep_logf(w, 'W',
			  "write refused: the file has changed under an exclusive lock, perhaps by "
			  "its previous holder; unlock it, and lock it again name=%s",
			  db->name);
	return admits && !is_overtaken;
}

bool wrep_flocks_admit_commit(struct wrep_db *db)
{
	struct wrep *w = db->w;
	bool admits = true;

	if (!w->flocks->count)
		return true;
	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		if (is_unfenced(l, db) && db->state.version < l->late_version)
			l->late_version = 0; /* the log takes this commit or the late one */
		if (!l->claim.is_local && WREP_FLOCK_ID(l->claim.file) == db->id &&
		    l->claim.is_exclusive && (l->loss ? l->is_tainted : is_lost(w->flocks, l)))
			admits = false;
	}
	return admits;
}

bool wrep_flock_is_exclusive(struct wrep *w, uint64_t number, pid_t tid)
{
	bool is_exclusive = false;
	pid_t process;

	if (!w->flocks->count)
		return false;
	process = wrep_flock_process_of(w, tid);
	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks)
		is_exclusive |= l->number == number && l->is_reported && l->claim.is_exclusive &&
				l->claim.process == (uint32_t)process;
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
		list->error = rlog_array_reserve(&list->items, &list->room, list->count + 1,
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
				       .is_exclusive = row->is_exclusive,
				       .is_lease = row->key.file & WREP_FLOCK_RANGES},
				      .id = WREP_FLOCK_ID(row->key.file)};
}

static void list_own(struct listing *list, const struct wrep_flock *l, bool lost)
{
	const bool catches_up = l->is_behind && !TAILQ_EMPTY(&l->calls);
	struct item *item = l->claim.state != WREP_FLOCK_NONE || catches_up ? add_item(list) : NULL;
	const char *state = l->is_reported ? "held" : "waiting";

	if (item)
		*item = (struct item){{.node = list->own_node,
				       .process = (pid_t)l->claim.process,
				       .state = lost ? "lost" : state,
				       .is_exclusive = l->claim.is_exclusive,
				       .is_lease = l->is_lease,
				       .is_local = l->claim.is_local},
				      .file = wrep_file_ref(l->file)};
}

int wrep_flocks_list(struct wrep *w, void (*each)(void *arg, const struct wrep_flock_status *lock),
		     void *arg)
{
	struct listing list = {.own_node = w->node_id};

	pthread_mutex_lock(w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks)
		list_own(&list, l, is_lost(w->flocks, l));
	wrep_flock_table_each(&w->flocks->leader.table, list_row, &list);
	pthread_mutex_unlock(w->flocks->lock);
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
