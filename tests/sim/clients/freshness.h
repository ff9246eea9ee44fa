/* Where a read on one node must show what another node has acknowledged.
 *
 * The promise holds at the format level of delegations, for a node without --reads=eventual. A node is excused while it is out
 * of touch, and while a writer has given up waiting for it. freshness.c watches the product for both.
 *
 * Moments are those of history_now(). All functions are for a thread of a process, and use its node. None switches fibers.
 */
#ifndef TESTS_SIM_CLIENTS_FRESHNESS_H
#define TESTS_SIM_CLIENTS_FRESHNESS_H

#include "clients/sys.h"

/* A commit, or a change of a name. */
struct change {
	uint64_t began_at;
	uint64_t acknowledged_at; /* 0: it was not */
	unsigned node;
	unsigned readers; /* a bit for each node that promised fresh reads at that moment */
};

void change_acknowledge(struct change *c);
/* Must a read that began at `read_at`, and ends now, show the change? */
bool change_is_due(const struct change *c, uint64_t read_at);

#endif
