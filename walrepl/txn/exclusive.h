/* When does a writer without a journal let go of its EXCLUSIVE lock? See txn/unjournaled.c for what that is for.
 *
 * A database whose session is not committed is watched. A thread looks after those: when the host tells that
 * the lock was released, and now and then without, it asks whoever started it whether the session has ended.
 */
#ifndef WALREPL_EXCLUSIVE_H
#define WALREPL_EXCLUSIVE_H

#include <stdbool.h>
#include <stdint.h>
#include "db/db.h"
#include "guarded.h"

/* Looks at a session, and commits it if it is time to. True: it is there and goes on. No lock held. */
typedef bool wrep_exclusive_tick(struct wrep_db *db);

int wrep_exclusive_start(struct wrep *w, wrep_exclusive_tick *look); /* 0 or -errno */
void wrep_exclusive_stop(struct wrep *w);
void wrep_exclusive_free(struct wrep *w); /* it has stopped, and no request is left */

/* Does the host not tell of lock calls, though it could? */
bool wrep_exclusive_is_blind(const struct wrep_db *db);
/* Is it to, before that handle begins a session? */
bool wrep_exclusive_must_wait(const struct wrep_db *db, const struct wrep_handle *handle)
	REQUIRES(db->lock);
/* The request waits until the host tells of lock calls, or has failed to. WREP_AGAIN. */
int wrep_exclusive_wait(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

/* A session begins, by a write that has joined the transaction. db->lock held. */
void wrep_exclusive_begin(struct wrep_db *db) REQUIRES(db->lock);
/* Has anybody locked those bytes since the session's last write, as far as the host tells? Then all that was
 * written until now is whole transactions. Asked before each write; says so once. db->lock held. */
bool wrep_exclusive_released(struct wrep_db *db) REQUIRES(db->lock);

enum wrep_unlock {
	WREP_UNLOCK_UNKNOWN, /* the host has not told of all calls */
	WREP_UNLOCK_NONE,
	WREP_UNLOCK_SEEN,
};

/* Has the writer's own process given up that lock by a call, since the session's last write? */
enum wrep_unlock wrep_exclusive_unlock(struct wrep_db *db) REQUIRES(db->lock);
/* The session goes on with another write. */
void wrep_exclusive_continue(struct wrep_db *db) REQUIRES(db->lock);

#endif
