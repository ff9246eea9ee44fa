/* Which applications hold SQLite's locks on this node, and how long others wait for a lock.
 *
 * Without `cluster_locks` only the kernel knows that, and these functions report nothing. [any thread, with no lock held]
 */
#ifndef WALREPL_LOCK_HOLDERS_H
#define WALREPL_LOCK_HOLDERS_H

#include <stdint.h>
#include <sys/types.h>

struct wrep;

/* An application in a transaction. With locking_mode=EXCLUSIVE, that lasts until the connection closes. */
struct wrep_holder_status {
	const char *database; /* lasts during the callback */
	pid_t process;	      /* 0: of another PID namespace */
	uint64_t held_ms;
	bool writes;
	bool blocks; /* another process, on any node, waits for this lock, or was refused it lately */
};

/* Calls `each` for at most one writer and one reader per database that have held their locks for `least_ms`. It prefers a holder
 * that blocks others, and then the oldest. No lock is held during the call. */
void wrep_holders_each(struct wrep *w, uint64_t least_ms,
		       void (*each)(void *arg, const struct wrep_holder_status *holder), void *arg);

/* A wait begins when a call for one of SQLite's locks is parked or refused, and includes the retries of the busy handler. */
struct wrep_lock_wait_counts {
	uint64_t count, sum_ms; /* since the start, including the waits that go on */
};
struct wrep_lock_wait_counts wrep_lock_waits_count(struct wrep *w);
/* The greatest length that a wait has reached since the previous call. */
uint64_t wrep_lock_waits_take_peak_ms(struct wrep *w);

#endif
