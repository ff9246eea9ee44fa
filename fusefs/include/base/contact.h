/* What the connections to the other members reveal: a closed port, and why this node has no leader.
 *
 * Every command, the daemon log and the page take their advice from here. All functions only read `status`. [any thread]
 */
#ifndef FUSEFS_BASE_CONTACT_H
#define FUSEFS_BASE_CONTACT_H

#include "raftlog.h"

#define FSD_ADVICE_SIZE 512

/* The remedy for a port that cannot be reached. */
#define FSD_PORT_ADVICE "open that port in the firewalls, or publish it from the container"
/* The remedy for a refused handshake between nodes with certificates. */
#define FSD_CERTIFICATE_ADVICE \
	"compare the nodes' clocks, and the dates and authorities of their certificates"

/* Does the node know a leader, and have a connection to it? A node still names a leader for an election timeout after that
 * leader has died. */
bool fsd_contact_has_leader(const struct rlog_status *status);

/* Does the member `m` run, while connections to its port fail? `m` may be this node. */
bool fsd_contact_is_closed(const struct rlog_status *status, const struct rlog_member *m);

/* Writes the likely cause of a missing leader and its remedy to `out`, as a clause, and returns `out`. It mentions `recover`
 * only if the node is in contact with no majority of the voters, because a recovery would split a cluster that works. */
const char *fsd_contact_advice(const struct rlog_status *status, char out[FSD_ADVICE_SIZE]);

#endif
