/* The fcntl locks of this node: the table, the calls that wait, and their mutex. include/locks.h has the host's functions. */
#ifndef WALREPL_LOCK_FCNTL_STATE_H
#define WALREPL_LOCK_FCNTL_STATE_H

#include "lock/fcntl_table.h"
#include "lock/lock.h"
#include "sqlite/formats.h"

#define WREP_SHORT_MS 20 /* a transaction up to this age is waited for */
#define WREP_BYTE(byte) ((struct wrep_bytes){byte, byte})
#define WREP_SHARED_RANGE \
	((struct wrep_bytes){WREP_SHARED_FIRST, WREP_SHARED_FIRST + WREP_SHARED_BYTES - 1})

/* The waits that fcntl_holders.c counts. The table's mutex guards them. A further waiter replaces the one that has tried least
 * recently. */
#define WREP_LOCK_WAITERS 64
struct wrep_lock_waits {
	struct wrep_lock_waiter {
		uint64_t owner, number, byte;
		uint64_t since_ms, tried_ms;
	} waiters[WREP_LOCK_WAITERS];
	uint64_t count, sum_ms, peak_ms;
	_Atomic uint64_t until_ms; /* all have ended by then; may be read without the mutex */
};

struct wrep_locks {
	pthread_mutex_t lock; /* a leaf, but for that of the waiting requests */
	struct wrep_lock_table table GUARDED_BY(lock);
	LIST_HEAD(, wrep_lock_request) waiting GUARDED_BY(lock);
	uint32_t last_ticket GUARDED_BY(lock);
	struct wrep_bars *bars; /* owned; bars.h */
	struct wrep_lock_waits waits;
};

#define WREP_LEASE_BUCKETS 256
struct wrep_leases {
	pthread_mutex_t lock; /* before that of the lock table */
	LIST_HEAD(, wrep_lease) buckets[WREP_LEASE_BUCKETS] GUARDED_BY(lock);
	LIST_HEAD(, wrep_lock_request) awaiting_revoked GUARDED_BY(lock);
	_Atomic unsigned count;
};

static inline bool wrep_lock_covers(const struct wrep_lock *lock, uint64_t byte)
{
	return lock->bytes.first <= byte && byte <= lock->bytes.last;
}

/* The number of the database's file of that kind; 0: no application can have locked it. */
uint64_t wrep_locks_number_of(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* Wakes the calls that wait on the file. Call it when an owner's locks have changed, or the daemon has tried a change. */
void wrep_locks_wake(struct wrep *w, uint64_t number, bool by_daemon) REQUIRES(w->locks->lock);
/* Tells the bars of a lock that was set, and txn/exclusive.c, which so sees where a transaction without a journal ends. No
 * lock held. */
void wrep_locks_tell_exclusive(struct wrep *w, uint64_t number, const struct wrep_lock *lock);
/* The strongest type among the owner's locks on the file, or with NULL among all applications'; F_UNLCK: there are none. */
int wrep_locks_strongest(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner);

/* As wrep_lease_lock() and wrep_lease_end(), but within this node: they take no lease. */
int wrep_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op);
void wrep_lock_end(struct wrep *w, struct wrep_lock_request *r);
/* Sets a lock of the daemon's connection on a database or its -shm, without waiting. 0, -EBUSY or -ENOLCK. [no lock held] */
int wrep_lock_own(struct wrep_file *f, int type, struct wrep_bytes bytes);
/* The owner of the range lease that has this name, while no call is under way. */
struct wrep_lock_owner wrep_lease_owner(const struct wrep_handle *name);
/* Adds a range lease that a predecessor has held, and returns its name. NULL: out of memory. */
const struct wrep_handle *wrep_lease_inherit(struct wrep *w, const struct wrep_carried_lock *c,
					     struct wrep_file *file, uint64_t number);
/* Frees all range leases, and their references to files. */
void wrep_leases_clear(struct wrep *w);

enum wrep_lock_question {
	WREP_ASK_WRITES =
		0xa0,  /* has an application been in a write transaction for WREP_SHORT_MS? */
	WREP_ASK_USES, /* has an application SQLite's SHARED lock? */
};

/* Asks `node` whether its applications write or use `db`, for the lock request `r`. While `r` is listed, a "yes" sets
 * `is_refused`, and a "no" to USES counts in `noes`. [any thread] */
void wrep_locks_ask(const struct wrep_db *db, uint64_t node, enum wrep_lock_question kind,
		    const struct wrep_lock_request *r);

#endif
