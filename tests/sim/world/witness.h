/* Watches what raftlog tells walrepl on every node, and holds it against what it told the others. */
#ifndef TESTS_SIM_WITNESS_H
#define TESTS_SIM_WITNESS_H

#include "world/world.h"

void sim_witness_view(const struct sim_node *node, const struct rlog_view *view);

/* An entry that was read from a log must be the one that was delivered at its index. */
void sim_witness_read(const struct rlog_kept *entry);

/* The highest index that any node has delivered. */
uint64_t sim_witness_last(void);
/* When the node last delivered an entry more than an election timeout after another node. 0: never, or that lag began at
 * `lag_before` or later. Times are those of sim_now(). */
uint64_t sim_witness_late_at(const struct sim_node *node, uint64_t lag_before);

/* The run goes on with logs that are no longer the cluster's. Nothing is checked from here on, but damage. */
void sim_witness_leave(void);

#endif
