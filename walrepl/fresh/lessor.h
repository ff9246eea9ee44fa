/* The leader's side of read leases (stale.h).
 *
 * A node is fresh only while it has a lease. A writer that wants to stop waiting for a node has the leader *suspend* it:
 * the leader renews that node's lease no more, and tells the writer once the last one has ended.
 *
 * A node numbers its leases with a *serial*, which changes whenever it has lost or given up one. A request with a new serial
 * therefore ends the previous lease early.
 *
 * Pure: no thread, no lock and no clock. Times are in milliseconds of the leader's clock. One caller at a time.
 */
#ifndef WALREPL_FRESH_LESSOR_H
#define WALREPL_FRESH_LESSOR_H

#include <stdbool.h>
#include <stdint.h>
#include "raftlog.h"

/* A suspension lasts so long after the writer's last request. Writer and leader must agree on it. */
#define WREP_SUSPENSION_MS 500U

struct wrep_lessee {
	uint64_t node; /* 0: the slot is free */
	uint64_t serial, leased_until_ms, suspended_until_ms;
	uint64_t wants_until_ms; /* it counts as asking for a lease until then */
};

/* Zero it. */
struct wrep_lessor {
	uint64_t inherited_until_ms; /* a lease of an earlier leader may last until then */
	struct wrep_lessee lessees[RLOG_MEMBERS_MAX];
};

/* This node has become the leader. A lease of an earlier leader may last `lease_ms` more. */
void wrep_lessor_begin(struct wrep_lessor *l, unsigned lease_ms, uint64_t now_ms);

struct wrep_lease_request {
	uint64_t node, serial;
	bool is_new;	   /* the node has no lease */
	bool wants_none;   /* ... and only says so */
	unsigned lease_ms; /* the most that it may get; may be 0 */
};

/* True: the node has a lease for `lease_ms` from now. False: it is suspended, or wants none. */
bool wrep_lessor_renew(struct wrep_lessor *l, const struct wrep_lease_request *request,
		       uint64_t now_ms);

/* Does `node` neither have a lease nor ask for one? Then a suspension takes nothing from it. */
bool wrep_lessor_is_out(struct wrep_lessor *l, uint64_t node, uint64_t now_ms);
/* Suspends `node` for WREP_SUSPENSION_MS. `is_gone`: its process has ended. True: it has no lease any more. */
bool wrep_lessor_suspend(struct wrep_lessor *l, uint64_t node, bool is_gone, uint64_t now_ms);

#endif
