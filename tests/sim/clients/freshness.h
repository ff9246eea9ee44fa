/* Where a read on one node must show what another node has acknowledged.
 *
 * The promise holds at the format level of delegations, for a node without --reads=eventual. It has these exceptions, for
 * which freshness.c watches the product:
 *
 *  - A lookup or listing has given up catching up, or the kernel has ignored a file's new size.
 *  - With a rollback journal, the reader's process has several connections.
 *  - For the content of a database: the leader has lost the reader or the writer, the reader's open has given up waiting for
 *    the leader, the writer has given up waiting for the reader, or the reader's disk is too full to apply a commit.
 *
 * Moments are those of history_now(). The functions use the node of the calling fiber. None switches fibers.
 */
#ifndef TESTS_SIM_CLIENTS_FRESHNESS_H
#define TESTS_SIM_CLIENTS_FRESHNESS_H

#include "clients/sys.h"

/* A commit, or a change of a name. */
struct change {
	uint64_t began_ns;
	uint64_t acknowledged_at; /* 0: it was not */
	unsigned node;
	unsigned readers; /* a bit for each node that promised fresh reads when it began */
	bool is_pushed;	  /* a commit to a database, which open connections must see too */
};

void change_begin(struct change *c, bool is_pushed);
void change_acknowledge(struct change *c);
/* Must a read that began at `read_at`, and ends now, show the change? */
bool change_is_due(const struct change *c, uint64_t read_at);

/* A request is served without having caught up. */
void freshness_gave_up(void);
/* An open has ended after this time. */
void freshness_opened(uint64_t waited_ns);

#endif
