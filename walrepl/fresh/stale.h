/* The declared state: a node is fresh or *stale*, and only a stale node answers with old data.
 *
 * A wait for the cluster that ends without its condition makes the node stale before its request goes on. The node is fresh
 * again when it has caught up with everything that was committed by then:
 *
 *	          has a lease: asks            that is             the files
 *	          for a read index             delivered           show it
 *	BEHIND ─────────────────────→ SYNCING ──────────→ APPLYING ─────────→ CAUGHT_UP
 *	   ↑                             │                    │                   │
 *	   └─────────────────────────────┴────────────────────┴───────────────────┘
 *	                     a wait gives up, or the lease ends
 *
 * A node cannot see that a writer has stopped waiting for it. So it needs a *read lease* from the leader (confirmations.h),
 * which it renews ten times a second, and counts from the moment of its request. There are two ways to be left out, and both
 * end the lease first:
 *
 *  - The leader loses the node's session, and takes it off the lists of readers. No lease outlasts the session, and a new
 *    one begins only when all holders of delegations know the node again.
 *  - A writer has waited in vain. It goes on only when the leader has suspended the node (confirmations.h).
 *
 * A node with a lease can delay each writer by an election timeout. So a suspended node is *on probation*: it asks for no
 * lease until it has gone through the steps above within half an election timeout.
 *
 * The leader grants and suspends leases only while it is sure to have no successor (probes.h). Its own lease ends with that time.
 *
 * The state is worked out from the clock whenever it is read, so it is right even just after a pause of the process or a
 * suspend of the machine.
 */
#ifndef WALREPL_FRESH_STALE_H
#define WALREPL_FRESH_STALE_H

#include "base/wrep.h"
#include "fresh/confirmations.h"
#include "reads.h"

struct wrep_db;
struct wrep_work;

int wrep_stale_new(struct wrep *w); /* 0 or -ENOMEM; the node begins stale */
void wrep_stale_free(struct wrep *w);

/* Declares the node stale: it may answer with old data from now on. [any thread; a database's lock may be held] */
void wrep_stale_declare(struct wrep *w, enum wrep_staleness cause);

/* Does the leader keep this node's lists of readers complete? True without other members. [any thread, any lock] */
bool wrep_stale_has_lease(struct wrep *w);
/* When that lease ends; 0: there is none; UINT64_MAX: none is needed. [any thread, any lock] */
uint64_t wrep_stale_lease_end_ms(struct wrep *w);

/* May a lookup have answered with an outdated name since the node was last fresh? [any thread, no lock but wrep->paths] */
bool wrep_stale_now(struct wrep *w);

/* Returns when a caller first waited for this stale node to become fresh, which is now if none has yet; 0 if it is fresh.
 * [any thread, no lock held] */
uint64_t wrep_stale_awaited_ms(struct wrep *w);

/* May the kernel still have the name of an open database that another node has removed? The node does not become fresh
 * meanwhile. [any thread, no lock held] */
bool wrep_stale_awaits_expiry(struct wrep *w);

/* With strict reads: does this node refuse all reads until `work` is done, which an application's lock on `db` keeps waiting?
 * [the applier, no lock held] */
bool wrep_stale_is_kept_by(const struct wrep_work *work, struct wrep_db *db);

/* Has this node a leader, or may an election bring one soon? Not if the daemons of a majority have ended, nor after three election
 * timeouts. F_SETLK then waits no longer for the cluster: SQLite holds a mutex during that call, which stops the process's other
 * threads. [any thread, no lock held] */
bool wrep_stale_expects_leader(struct wrep *w);

/* Should a transaction on `db`, whose first lock call arrived at `arrived_ms`, wait before it reads? On a stale node it would
 * read an old version, and then fail to write. So it waits until the files show a read index, and a commit that another node has
 * announced. After a wait of two election timeouts, none waits again in this stale period.
 *
 * A fresh node waits too if the writer of an announced commit may be dead: the leader has just changed, or the connection to
 * the writer's node is down. Without such a sign, a dead writer looks like a live one, for which no reader waits.
 *
 * `*version` begins as 0. Repeat the call, with `was_delayed`, while it returns true. [any thread, no lock held] */
bool wrep_stale_delays(struct wrep_db *db, uint64_t arrived_ms, bool was_delayed,
		       uint64_t *version);

/* Fills in the fields about this node's own state. [any thread, no lock held] */
void wrep_stale_describe(struct wrep *w, struct wrep_reads_status *out);

/* Suspends a member that is to be removed, one at a time. Repeat the call while it returns -EAGAIN. 0: the node has no lease;
 * -EALREADY: this node does not lead. `*has_turn` begins as false. If it has become true, the suspension lasts until
 * wrep_stale_end_leaving(). [any thread, no lock held] */
int wrep_stale_let_leave(struct wrep *w, uint64_t node, bool *has_turn);
void wrep_stale_end_leaving(struct wrep *w);

/* ---- raftlog's thread, with no lock held ---- */

void wrep_stale_viewed(struct wrep *w, const struct rlog_view *view);
void wrep_stale_tick(struct wrep *w);
/* Processes a WREP_FRESH_RENEW, WREP_FRESH_LEASE, WREP_FRESH_REVOKE, WREP_FRESH_SUSPEND or WREP_FRESH_EXPIRED. */
void wrep_stale_told(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note);

#endif
