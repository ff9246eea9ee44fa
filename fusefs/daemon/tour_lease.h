/* The lease of a tour (`drill --all`), which each node grants to one tour at a time.
 *
 * While it lasts, this node hands no failing application over: the tour returns it to a machine where it has worked, whereas a
 * handover might start another version. Elections are not affected. The lease of a tour that has died lapses. [any thread]
 */
#ifndef FUSEFS_DAEMON_TOUR_LEASE_H
#define FUSEFS_DAEMON_TOUR_LEASE_H

#include <jansson.h>
#include <stdbool.h>

/* Performs the call {"name": "lease", "tour": ID, "ms": N} (peer_calls.h), which takes or renews the lease, or with 0 ms ends it.
 * Returns {"granted": B}. */
json_t *fsd_tour_lease_perform(const json_t *call);

bool fsd_tour_lease_is_held(void);

#endif
