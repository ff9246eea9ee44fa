/* Connects to the application on another machine, as a client would, and hangs up. It sends nothing. */
#ifndef FUSEFS_DAEMON_APP_REACH_H
#define FUSEFS_DAEMON_APP_REACH_H

#include <jansson.h>
#include "mount/mount.h"

/* Performs the call {"name": "reach", "host": TEXT, "ports": [N, ...]} (peer_calls.h), with at most FSD_REACH_PORTS ports. The host
 * must be that of a member, or a floating address. Returns {"outcomes": [N, ...]} with an enum fsd_reach (base/reach.h) for each
 * port. The list is empty if this machine cannot judge, as while it has that floating address itself.
 * [any thread that may wait: for a name server, and FSD_REACH_MS] */
json_t *fsd_reach_perform(struct fsd *fs, const json_t *call);

#endif
