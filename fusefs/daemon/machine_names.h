/* The names of the members' machines.
 *
 * Each node reports its host name as the facts' topic "machine": {"host": TEXT}. The names that `setup` was given come from this
 * machine's record of setup, so the node also knows them for a member that has been down since the node started.
 *
 * A member's name is the one from the record, or else its host name. A host name does not count if another member has it too, as
 * on cloned machines, or if the member has a loopback address. A name is a user's or a peer's text. [any thread]
 */
#ifndef FUSEFS_DAEMON_MACHINE_NAMES_H
#define FUSEFS_DAEMON_MACHINE_NAMES_H

#include <jansson.h>

struct rlog_status;

void fsd_machine_names_start(void);
void fsd_machine_names_stop(void);

/* Takes the value of "machines" in the record (setup/remote_machines.h), which may be NULL. */
void fsd_machine_names_take(const char *machines);

/* A new array with {"machine": TEXT or null, "host": TEXT or null} for each member of `status`, in the same order. `facts` is the
 * result of fsd_facts_json(). */
json_t *fsd_machine_names_json(const struct rlog_status *status, const json_t *facts);

#endif
