/* Where a read on one node must show what another node has acknowledged: docs/guarantees.md, "Read consistency".
 *
 * The checker learns that a node is stale as a user does. It polls each node's status, and holds a read against the node if
 * a status before it and one after it are fresh and count the same stale periods. So a finding comes with the next status.
 * There are two more exceptions, which the manual lists:
 *
 *  - The writer's call took longer than an election timeout, and its own node became stale meanwhile.
 *  - The caller of freshness_excuse() names the case.
 *
 * With --reads=strict, only freshness_is_paused() excuses a read.
 *
 * Moments are those of history_now(). The functions use the node of the calling fiber. None switches fibers.
 */
#ifndef TESTS_SIM_CLIENTS_FRESHNESS_H
#define TESTS_SIM_CLIENTS_FRESHNESS_H

#include "clients/sys.h"

/* A commit, or a change of a name. */
struct change {
	uint64_t began_ns, acknowledged_ns;
	uint64_t acknowledged_at; /* 0: it was not */
	unsigned node;
	bool is_slow; /* its call took longer than an election timeout */
};

void change_begin(struct change *c);
void change_acknowledge(struct change *c);
/* Must a read that began at `read_at`, and ends now, show the change, as far as the statuses so far tell? */
bool change_is_due(const struct change *c, uint64_t read_at);
/* Such a read lacks the change. That is a finding with this text, unless the next status excuses it. */
void change_missed(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Did a read of a database begin after a freeze, and before the daemon could draw its veils, and does the change stem from that
 * pause? With kernel locks, no request stops such a read (docs/reference/consistency.md, "Strict reads"). */
bool freshness_is_paused(const struct change *c, uint64_t read_at);

/* Has a writer stopped waiting for this node, in this life of its daemon? Commits pass the readers of such a node. */
bool freshness_was_suspended(void);

/* The reads that are under way on this node fall under an exception of the manual. */
void freshness_excuse(void);

#endif
