/* Judges from a node's status whether the application would survive the loss of any one machine. */
#ifndef FUSEFS_CLIENT_FAILOVER_H
#define FUSEFS_CLIENT_FAILOVER_H

#include <jansson.h>
#include <stdbool.h>
#include "client/cli.h"

/* Is something missing for that? Then `why` gets it and the remedy, as a clause. `status` is the daemon's answer to "status",
 * which may be brief, or NULL. */
bool fsd_failover_is_missing(json_t *status, char why[FSD_SHOWN_SIZE]);

#endif
