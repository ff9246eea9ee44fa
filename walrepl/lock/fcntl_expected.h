/* Expected writers: processes whose recent transactions on a WAL database have written.
 *
 * SQLite takes its snapshot before the write lock, so a commit during the wait for that lock fails a plain BEGIN, and makes
 * BEGIN IMMEDIATE sleep. An expected writer therefore waits for the delegation at its read mark, where SQLite repeats its
 * snapshot by itself. It then has the turn: the node keeps the delegation, and the others that have waited go on waiting.
 *
 * The wait and the turn each last at most WREP_SHORT_MS. Neither grants or refuses a lock, so a wrong guess only costs time.
 * These functions take an application's F_SETLK on the -shm of `db`, with no lock held.
 */
#ifndef WALREPL_LOCK_FCNTL_EXPECTED_H
#define WALREPL_LOCK_FCNTL_EXPECTED_H

#include "lock/fcntl_state.h"

/* Learns from the call which connections usually write, before the table changes. True: it begins a transaction of such a
 * one. */
bool wrep_expected_observe(struct wrep_db *db, const struct wrep_lock_request *r);
/* Takes the turn for an expected writer's call, if it is free. True: the call has to wait, which needs `may_wait`. */
bool wrep_expected_awaits_turn(struct wrep_db *db, const struct wrep_lock_request *r,
			       bool may_wait);

#endif
