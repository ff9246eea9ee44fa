/* Locks that are carried over to a successor. See include/carried.h.
 *
 * The leader keeps a node's flocks and range leases for the length of a lease, and then drops those that its next report lacks. So
 * the successor claims them under their previous tickets before its Raft log opens. They get their files once it has caught up. A
 * lease that ends in between is lost, and reclaimed, as at any other time.
 */
#include "carried.h"

#include <string.h>
#include "db/files.h"
#include "db/table.h"
#include "local/undecided.h"
#include "lock/fcntl_state.h"
#include "lock/flock.h"
#include "sqlite/wal_index.h"
#include "txn/plain.h"

/* ---- the predecessor ---------------------------------------------------------------------------- */

bool wrep_lock_is_of_transaction(struct wrep_file *f, const struct wrep_lock *lock)
{
	const struct wrep_bytes bytes = lock->bytes, shared = WREP_SHARED_RANGE;

	if (wrep_file_validity(f) == WREP_HANDLES_REVOKED)
		return false;
	f = wrep_file_now(f);
	if (f->kind == WREP_SHM)
		return bytes.first != WREP_SHM_DEAD_MAN || lock->type != F_RDLCK;
	if (bytes.first < WREP_PENDING_BYTE || bytes.last > shared.last || wrep_file_is_regular(f))
		return false;
	if (bytes.first != shared.first || lock->type != F_RDLCK)
		return true;
	if (f->kind != WREP_DB) /* a reload changes nothing in a local database */
		return wrep_local_is_undecided(f);
	LOCK_SCOPE(f->db->lock);
	return !f->db->local.wal_mode;
}

static bool is_changing(const struct wrep_flock *l)
{
	return !TAILQ_EMPTY(&l->calls) || l->awaited || (l->loss && l->loss != WREP_LOSS_FINAL);
}

bool wrep_carry_settle(struct wrep *w, char name[WREP_PATH_MAX + 1], pid_t *process)
{
	struct wrep_db *db;

	*name = '\0';
	WREP_EACH_USED_DB(db, w) {
		wrep_plain_commit(db);
		LOCK_SCOPE(db->lock);
		if (db->txn.kind || db->pending || db->sender.aborts) {
			strcpy(name, db->name);
			*process = db->txn.process;
		}
	}
	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		if (is_changing(l)) {
			strcpy(name, wrep_file_name(l->file));
			*process = (pid_t)l->claim.process;
		}
	}
	return !*name;
}

void wrep_carry_ranges(struct wrep *w, wrep_carry_lock_fn *each, void *arg)
{
	LOCK_SCOPE(w->locks->lock);

	for (const struct wrep_locked_file *f = w->locks->table.files; f; f = f->hh.next)
		WREP_EACH_HOLDER(h, f)
			for (size_t i = 0; i < h->count && !h->owner.is_daemon; i++)
				each(arg, &(struct wrep_carried_lock){.kind = WREP_CARRIED_RANGE,
								      .is_ofd = h->is_ofd,
								      .lock = {h->ranges[i].type,
									       h->ranges[i].bytes,
									       h->process},
								      .owner = h->owner.id,
								      .handle = h->owner.handle});
}

void wrep_carry_flocks(struct wrep *w, wrep_carry_lock_fn *each, void *arg)
{
	LOCK_SCOPE(*w->flocks->lock);

	WREP_EACH_FLOCK(l, w->flocks) {
		if (!l->is_reported || !l->handle)
			continue;
		const struct wrep_flock_claim *c = &l->claim;
		const struct wrep_lock_owner owner =
			l->is_lease ? wrep_lease_owner(l->handle)
				    : (struct wrep_lock_owner){.handle = l->handle};

		each(arg,
		     &(struct wrep_carried_lock){.kind = l->is_lease ? WREP_CARRIED_LEASE
								     : WREP_CARRIED_FLOCK,
						 .is_local = c->is_local,
						 .is_lost = l->loss == WREP_LOSS_FINAL,
						 .is_overtaken = l->is_overtaken,
						 .has_lost_writes = l->has_lost_writes || l->loss,
						 .lock = {c->is_exclusive ? F_WRLCK : F_RDLCK,
							  .process = (pid_t)c->process},
						 .owner = owner.id,
						 .file = c->file,
						 .ticket = c->ticket,
						 .held_term = c->held.term,
						 .held_serial = c->held.serial,
						 .until_ms = w->flocks->claims.until_ms,
						 .late_version = l->late_version,
						 .handle = owner.handle});
	}
}

/* ---- the successor ------------------------------------------------------------------------------ */

int wrep_locks_claim_carried(struct wrep *w)
{
	LOCK_SCOPE(*w->flocks->lock);

	for (size_t i = 0; i < w->config.carried_lock_count; i++) {
		struct wrep_carried_lock *c = w->config.carried_locks[i];

		if (c->kind == WREP_CARRIED_RANGE)
			continue;
		c->claimed = calloc(1, sizeof *c->claimed);
		if (!c->claimed)
			return -ENOMEM;
		c->claimed->claim =
			(struct wrep_flock_claim){.is_local = c->is_local,
						  .file = c->file,
						  .is_exclusive = c->lock.type == F_WRLCK,
						  .process = (uint32_t)c->lock.process,
						  .state = c->is_lost ? WREP_FLOCK_LOST
								      : WREP_FLOCK_NONE,
						  .held = {c->held_term, c->held_serial},
						  .ticket = c->ticket};
		if (c->is_local)
			wrep_flock_claims_ask(&w->flocks->claims, &c->claimed->claim,
					      rlog_clock_ms());
		else if (!c->is_lost)
			wrep_flock_claims_inherit(&w->flocks->claims, &c->claimed->claim,
						  c->until_ms);
	}
	return 0;
}

static int lock_range(struct wrep *w, const struct wrep_carried_lock *c, uint64_t number)
{
	const struct wrep_lock_owner owner = {.id = c->owner, .handle = c->handle};
	struct wrep_lock_table *table = &w->locks->table;
	LOCK_SCOPE(w->locks->lock);
	const int rc = wrep_lock_table_set(table, number, &owner, &c->lock, rlog_clock_ms());

	if (!rc)
		wrep_lock_table_holder(wrep_lock_table_file(table, number), &owner)->is_ofd =
			c->is_ofd;
	return rc;
}

int wrep_carried_lock(struct wrep *w, struct wrep_carried_lock *c, struct wrep_file *f,
		      uint64_t number)
{
	struct wrep_flocks *all = w->flocks;
	struct wrep_flock *l = c->claimed;

	if (c->kind == WREP_CARRIED_RANGE)
		return lock_range(w, c, number);
	l->w = w;
	l->is_lease = c->kind == WREP_CARRIED_LEASE;
	l->handle = l->is_lease ? wrep_lease_inherit(w, c, f, number) : c->handle;
	l->via = l->is_lease ? c->handle : NULL;
	l->number = l->is_lease ? 0 : number;
	l->id = c->is_local ? 0 : WREP_FLOCK_ID(c->file);
	l->is_reported = true;
	l->reported_ns = rlog_clock_ns();
	l->loss = c->is_lost ? WREP_LOSS_FINAL : WREP_LOSS_NONE;
	l->late_version = c->late_version;
	l->is_overtaken = c->is_overtaken;
	l->has_lost_writes = c->has_lost_writes;
	TAILQ_INIT(&l->calls);
	if (!l->handle)
		return -ENOMEM;
	LOCK_SCOPE(*all->lock);
	HASH_ADD_PTR(all->by_handle, handle, l);
	if (!l->hh.tbl)
		return -ENOMEM;
	l->file = wrep_file_ref(f);
	l->claim.leaving_until_ms = c->handle->closes_unseen ? UINT64_MAX : 0;
	TAILQ_INSERT_TAIL(&all->all, l, link);
	all->count++;
	all->lease_count += l->is_lease;
	if (l->claim.state == WREP_FLOCK_LOST && !c->is_lost)
		all->claims.changed(all, &l->claim, -EIO);
	return 0;
}
