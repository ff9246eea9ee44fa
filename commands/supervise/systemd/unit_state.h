/* What the properties of `systemctl show` mean for a service and the sockets, timers and paths that trigger it: pure rules. */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_UNIT_STATE_H
#define COMMANDS_SUPERVISE_SYSTEMD_UNIT_STATE_H

#include "supervise/base/kind.h"

#define FSD_UNIT_DROP_IN "zz-dqlitefs.conf" /* the last, so that no other resets its condition */
/* The format of the path of a Quadlet's own drop-in, for the name of its .container file. */
#define FSD_QUADLET_DROP_IN "/etc/containers/systemd/%s.d/" FSD_UNIT_DROP_IN

/* The properties that fsd_unit_judge() reads. */
#define FSD_UNIT_STATE_PROPERTIES                                                                  \
	"ActiveState,SubState,Result,Job,Type,MainPID,ControlGroup,NRestarts,InvocationID,"        \
	"ExecMainCode,ExecMainStatus,ActiveExitTimestampMonotonic,ExecMainExitTimestampMonotonic," \
	"RemainAfterExit,ConditionResult,DropInPaths,StateChangeTimestampMonotonic,"               \
	"ConditionTimestampMonotonic,Restart,RestartPreventExitStatus,"                            \
	"BindsTo,Requires,Requisite,PartOf,TimeoutStartUSec,TimeoutStopUSec"

/* Does `name` end with a `suffix` such as ".target"? */
bool fsd_unit_is(const char *name, const char *suffix);

/* Parses the output of `systemctl show`, which it destroys, into a new array with an object of strings for each unit. A property
 * that repeats, such as ExecStartPre, has a line for each value. */
json_t *fsd_unit_parse(char *text);

/* Returns the names that a property lists, as a new list. */
const char **fsd_unit_names(const json_t *unit, const char *property);

/* As fsd_unit_names(), but sorted, and for several properties with blanks or commas between. */
const char **fsd_unit_related(const json_t *unit, const char *properties);

/* Is systemd about to restart the service, by its Restart=? */
bool fsd_unit_awaits_restart(const json_t *service);

/* The state of a workload by its units' properties. `units` has the service first, and then its triggers. Its "NRestarts"
 * should count only the restarts that followed an unreported failure. */
struct fsd_instance_state fsd_unit_judge(const json_t *units);

/* systemd stops a service with a unit that it depends on, and that looks like an operator's stop. Ask right after such a stop.
 * `is_bound`: by BindsTo=. Returns what `dependency` has to do with it:
 *
 *   FSD_PHASE_ENDED      its failure has stopped `service`
 *   FSD_PHASE_STOPPING   that is not known yet
 *   FSD_PHASE_STOPPED    it was stopped too, perhaps with a dependency of its own
 *   any other            nothing
 */
enum fsd_phase fsd_unit_blame(const json_t *service, const json_t *dependency, bool is_bound);

#endif
