/* What the commands ask of a node's status before they act. */
#ifndef COMMANDS_CLIENT_HEALTH_H
#define COMMANDS_CLIENT_HEALTH_H

#include "base/values.h"
#include "client/conditions.h"

/* The code and the line of the condition that fails `status --check`, except for stale reads. */
enum fsd_health fsd_health_of(json_t *status, char line[FSD_SHOWN_SIZE]);
/* Prints the lines of `status` about two histories, with a command for each choice; usually nothing. */
void fsd_status_print_split(json_t *status);
/* Is the cluster in maintenance? Then `line` gets the reason, and the command that ends it. */
bool fsd_status_is_in_maintenance(json_t *status, const char *mountpoint,
				  char line[FSD_SHOWN_SIZE]);
/* Would a condition block a failover, once the application runs, or is a proof unfinished? Then `why` gets a line, whose
 * remedy may name `mountpoint`. `status` may be NULL. */
bool fsd_failover_is_missing(json_t *status, const char *mountpoint, char why[FSD_SHOWN_SIZE]);
/* The entry of a database, or NULL. `name` may hold any byte. */
json_t *fsd_status_database(json_t *status, const char *name);

#define FSD_HALF_RESTORED \
	"a restore or an import is running or did not finish, so the files may be half old and half new"

/* Does that node serve, and know a leader? False when its daemon does not answer. Costs no look at the databases. */
bool fsd_is_in_touch(const char *data);

/* Would the other voters lose their majority if this node went? `status` is the answer to "status"
 * with "ask". If so, a line on stderr says the numbers, and `remedy`. */
bool fsd_leave_stops_others(json_t *status, const char *remedy);

#endif
