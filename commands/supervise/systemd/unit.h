/* What the kind of a unit offers beyond its table. An int is 0, or -errno with a line in the workload's `error`. [main thread] */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_UNIT_H
#define COMMANDS_SUPERVISE_SYSTEMD_UNIT_H

#include "supervise/systemd/unit_state.h"

/* `*out` gets a new array with an object of `properties` for each of the `names`, which may be empty. */
int fsd_unit_show(struct fsd_workload *w, const char *properties, const char *const *names,
		  json_t **out);

/* Appends to `pids`, in decimal, the processes in the control group of a `unit` with the property ControlGroup. */
void fsd_unit_add_pids(const json_t *unit, const char ***pids);

/* Is systemd executing an order to stop, and not to restart, a service of the workload? False if it does not answer. */
bool fsd_unit_has_stop_job(struct fsd_workload *w);

/* Is the workload a service of Type=oneshot? False for a container. */
bool fsd_unit_is_oneshot(const struct fsd_workload *w);

/* Sets the workload's `wanted`, after its `units`. Such a unit is one that the service starts, and that either stops with it, or
 * has its ordinary user and is started by nothing else. */
int fsd_unit_find_wanted(struct fsd_workload *w);

/* If both have the same service, adds the triggers of `other` to `w`, and returns true. */
bool fsd_unit_absorb(struct fsd_workload *w, const struct fsd_workload *other);

/* Adds the parts of a target to the sorted list `parts`. A part is a unit that the target starts, and that either stops with it
 * or is started by nothing else. -EINVAL: it has none, or is a target of the system. */
int fsd_unit_parts(struct fsd_workload *w, const char *target, const char ***parts);

/* For units: the shell command that releases them on a machine without dqlitefs. Returns `out`. */
#define FSD_RELEASE_COMMAND_SIZE 4096
const char *fsd_unit_release_command(const struct fsd_workload *w,
				     char out[FSD_RELEASE_COMMAND_SIZE]);

#endif
