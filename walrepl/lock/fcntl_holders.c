/* See fcntl_holders.h and include/lock_holders.h. */
#include "lock/fcntl_holders.h"

#include <sys/param.h>
#include "base/io.h"
#include "db/files.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "lock_holders.h"
#include "scope.h"
#include "sqlite/wal_index.h"

#define RETRY_MS 500	/* SQLite's busy handler sleeps for at most 100 ms */
#define BLOCKS_MS 30000 /* after a refusal; a connection may keep its lock for months */

/* ---- holders ------------------------------------------------------------------------------------- */

static void mark(const struct wrep_locked_file *file, const struct wrep_lock_holder *own, int type,
		 struct wrep_bytes bytes)
{
	WREP_EACH_HOLDER(h, file) {
		const struct wrep_range *met = wrep_lock_table_meets(h, type, bytes);

		if (!met || h == own)
			continue;
		/* Write locks count as one: EXCLUSIVE without RESERVED is two ranges. */
		for (struct wrep_range *x = h->ranges; x < h->ranges + h->count; x++)
			if (x == met || (x->type == F_WRLCK && met->type == F_WRLCK))
				x->blocked_ms = wrep_now_ms();
	}
}

void wrep_holders_block(struct wrep *w, uint64_t number, int type, struct wrep_bytes bytes)
{
	mark(wrep_lock_table_file(&w->locks->table, number), NULL, type, bytes);
}

void wrep_holders_block_call(struct wrep *w, const struct wrep_lock_request *r)
{
	const struct wrep_locked_file *file = wrep_lock_table_file(&w->locks->table, r->number);
	const struct wrep_lock_holder *own = wrep_lock_table_holder(file, &r->owner);
	/* SQLite does without the other locks of a -shm, except in a checkpoint that keeps the writers out. */
	const bool is_needed =
		r->file->kind != WREP_SHM || wrep_lock_covers(&r->lock, WREP_SHM_WRITE) ||
		(wrep_lock_table_meets(own, F_RDLCK, WREP_BYTE(WREP_SHM_WRITE)) &&
		 wrep_lock_table_meets(own, F_RDLCK, WREP_BYTE(WREP_WAL_CHECKPOINT_BYTE)));

	if (is_needed && !r->owner.is_daemon && r->command != WREP_LOCK_TEST)
		mark(file, own, r->lock.type, r->lock.bytes);
}

/* Replaces `*best` by an application whose lock on `bytes` of the file goes before it. `held_ms` 0: there is none yet. */
static void choose(struct wrep *w, uint64_t number, struct wrep_bytes bytes,
		   struct wrep_holder_status *best)
{
	LOCK_SCOPE(w->locks->lock);
	const uint64_t now_ms = wrep_now_ms();

	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, number)) {
		const struct wrep_range *range =
			wrep_lock_table_meets(h, best->writes ? F_RDLCK : F_WRLCK, bytes);

		if (!range || h->owner.is_daemon ||
		    (!best->writes &&
		     wrep_lock_table_meets(h, F_RDLCK, (struct wrep_bytes){0, INT64_MAX})))
			continue;
		/* The last read mark merges with the next byte, which is locked for as long as the connection is open. */
		const uint64_t since_ms =
			range->bytes.last == WREP_SHM_DEAD_MAN ? h->changed_ms : range->since_ms;
		const uint64_t held_ms = now_ms - since_ms + 1;
		const bool blocks =
			range->blocked_ms >= since_ms && now_ms < range->blocked_ms + BLOCKS_MS;

		if (blocks != best->blocks ? blocks : held_ms > best->held_ms)
			*best = (struct wrep_holder_status){best->database, h->process, held_ms,
							    best->writes, blocks};
	}
}

void wrep_holders_each(struct wrep *w, uint64_t least_ms,
		       void (*each)(void *arg, const struct wrep_holder_status *holder), void *arg)
{
	const struct wrep_bytes of_writers = {WREP_RESERVED_BYTE, WREP_SHARED_FIRST};
	const struct wrep_bytes marks = {WREP_SHM_READERS, WREP_SHM_DEAD_MAN - 1};
	struct wrep_db *db;

	if (!w->config.cluster_locks)
		return;
	WREP_EACH_USED_DB(db, w) {
		struct wrep_delegation_status delegation;

		pthread_mutex_lock(&db->lock);
		const uint64_t main = wrep_db_is_plain(db) ? 0 : wrep_locks_number_of(db, WREP_DB);
		const uint64_t shm = wrep_locks_number_of(db, WREP_SHM);
		const bool is_wal = db->local.wal_mode;
		struct wrep_holder_status reader = {.database = db->name},
					  writer = {.database = db->name, .writes = true};

		pthread_mutex_unlock(&db->lock);
		choose(w, main, of_writers, &writer);
		choose(w, shm, WREP_BYTE(WREP_SHM_WRITE), &writer);
		choose(w, is_wal ? shm : main, is_wal ? marks : WREP_SHARED_RANGE, &reader);
		if (writer.held_ms > least_ms) {
			/* A call with F_SETLKW asks no other node, but it causes a recall. */
			wrep_delegation_describe(w, db->id, &delegation);
			writer.blocks |= delegation.is_recalled;
			each(arg, &writer);
		}
		if (reader.held_ms > least_ms)
			each(arg, &reader);
	}
}

/* ---- waits --------------------------------------------------------------------------------------- */

/* Does a transaction need that lock? In WAL mode, every close tries EXCLUSIVE, and does without it. */
static bool delays_transaction(const struct wrep_lock_request *r)
{
	const struct wrep_file *f = wrep_file_now(r->file);

	if (f->kind == WREP_SHM)
		return r->lock.bytes.first == WREP_SHM_WRITE;
	if (f->kind != WREP_DB || !f->db || r->lease || r->lock.bytes.first < WREP_PENDING_BYTE)
		return false;
	LOCK_SCOPE(f->db->lock);
	return r->lock.type == F_RDLCK || !f->db->local.wal_mode;
}

void wrep_lock_waits_note(struct wrep *w, const struct wrep_lock_request *r, int result)
{
	struct wrep_lock_waits *all = &w->locks->waits;
	const bool waits = result == WREP_AGAIN || result == -EAGAIN;
	const uint64_t now_ms = wrep_now_ms();

	if (r->owner.is_daemon || r->command == WREP_LOCK_TEST || r->lock.type == F_UNLCK ||
	    (waits ? !delays_transaction(r) : now_ms >= all->until_ms))
		return;
	LOCK_SCOPE(w->locks->lock);
	struct wrep_lock_waiter *end = all->waiters + WREP_LOCK_WAITERS, *oldest = all->waiters, *x;

	for (x = all->waiters; x < end; x++) {
		if (x->owner == r->owner.id && x->number == r->number &&
		    x->byte == r->lock.bytes.first && now_ms < x->tried_ms + RETRY_MS)
			break;
		oldest = x->tried_ms < oldest->tried_ms ? x : oldest;
	}
	if (x == end && !waits)
		return;
	if (x == end) {
		x = oldest;
		*x = (struct wrep_lock_waiter){r->owner.id, r->number, r->lock.bytes.first, now_ms,
					       now_ms};
		all->count++;
	}
	all->sum_ms += now_ms - MIN(now_ms, x->tried_ms);
	all->peak_ms = MAX(all->peak_ms, now_ms - MIN(now_ms, x->since_ms));
	x->tried_ms = now_ms;
	if (waits)
		all->until_ms = now_ms + RETRY_MS;
	else
		*x = (struct wrep_lock_waiter){0};
}

struct wrep_lock_wait_counts wrep_lock_waits_count(struct wrep *w)
{
	LOCK_SCOPE(w->locks->lock);
	return (struct wrep_lock_wait_counts){w->locks->waits.count, w->locks->waits.sum_ms};
}

uint64_t wrep_lock_waits_take_peak_ms(struct wrep *w)
{
	LOCK_SCOPE(w->locks->lock);
	const uint64_t peak_ms = w->locks->waits.peak_ms;

	w->locks->waits.peak_ms = 0;
	return peak_ms;
}
