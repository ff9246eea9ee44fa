/* Holds containers by turning their restart policy off. A note in /etc/dqlitefs/held/ENGINE/NAME keeps the policy for the release.
 *
 * Podman before 5.1 cannot change a policy. It has no daemon either: at boot only podman-restart.service starts containers, so a
 * drop-in makes that unit skip those with a note.
 *
 * `container` is an element of what `inspect` prints. Errors are -errno, with a line in the workload's `error`.
 */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_RESTART_POLICY_H
#define COMMANDS_SUPERVISE_CONTAINERS_RESTART_POLICY_H

#include "supervise/base/workload.h"

bool fsd_policy_is_held(const struct fsd_workload *w, const json_t *container);

/* Is the container's restart policy "always" or "unless-stopped", or was it before the hold? */
bool fsd_policy_was_always(const struct fsd_workload *w, const json_t *container);

int fsd_policy_hold(struct fsd_workload *w, const json_t *containers);
int fsd_policy_release(struct fsd_workload *w, const json_t *containers);

#endif
