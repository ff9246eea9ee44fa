/* Write delegations in the text of `status`. A daemon that does not report them prints nothing. */
#ifndef FUSEFS_DELEGATION_REPORT_H
#define FUSEFS_DELEGATION_REPORT_H

#include <jansson.h>
#include <stdbool.h>

/* Does the node whose status this is use delegations? */
bool fsd_delegations_are_on(json_t *status);
/* The lines about the node, and one for each database that a writer waits for. */
void fsd_delegations_print(json_t *status);
/* The end of a database's row. */
void fsd_delegation_print_holder(json_t *db);

#endif
