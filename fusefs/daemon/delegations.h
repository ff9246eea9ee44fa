/* Write delegations in the status, with the keys of docs/reference/formats.md. Each function returns a new reference, or
 * NULL when out of memory. [any thread] */
#ifndef FUSEFS_DELEGATIONS_H
#define FUSEFS_DELEGATIONS_H

#include <jansson.h>
#include "walrepl.h"

/* The value of "delegations". */
json_t *fsd_delegations_json(struct wrep *w);
/* The value of a database's "delegation". */
json_t *fsd_delegation_json(const struct wrep_delegation_status *d);

#endif
