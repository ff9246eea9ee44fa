/* The topic "address" of this node's facts (facts.h). It is absent if no holder runs here, and none is configured.
 *
 *   "addresses"  the floating addresses of all holders on this machine, as texts
 *   "held"       the machine has them all; null: no holder has looked yet
 *   "unusable"   those of them that the machine cannot hold at this moment; it holds the others all the same
 *   "held_any"   the machine has at least one of them
 *   "problem"    why the machine cannot hold them all, as a clause; or null
 *   "stopped"    the problem is that dqlitefs-address@.service does not run
 *
 * A leader with a problem hands over to a node without one. So a leader reports a problem only once it has lasted a few seconds.
 * Any other node reports it at once, and for a few seconds longer. A switch that restarts then moves nothing. [any thread]
 */
#ifndef FUSEFS_DAEMON_APP_ADDRESS_H
#define FUSEFS_DAEMON_APP_ADDRESS_H

#include <jansson.h>
#include "mount/mount.h"

void fsd_address_facts_start(struct fsd *fs);
void fsd_address_facts_stop(void);

/* Takes the request "role" (runs.h) of a holder's `run`. Its "address" is an object with the keys above, except "stopped". */
void fsd_address_facts_told(const json_t *request);

/* Should this node's holder run during maintenance? `is_active`: it runs now.
 *
 * The addresses stay where they are, whichever node leads, because an operator may be logged in at one. The leader takes them only
 * if no other member has any. A follower lets them go when another member has them too, or when it has had no leader for some
 * seconds: it would miss the end of the maintenance. */
bool fsd_address_stays(const struct fsd *fs, const struct rlog_status *status, bool leads,
		       bool is_active);

#endif
