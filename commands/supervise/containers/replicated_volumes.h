/* Keeps an engine from harming a replicated volume, or from failing on it, when it first uses that volume on a machine.
 *
 * Such a volume is a replicated directory of the form ROOT/volumes/NAME/_data. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_REPLICATED_VOLUMES_H
#define COMMANDS_SUPERVISE_CONTAINERS_REPLICATED_VOLUMES_H

#include "supervise/base/workload.h"

/* A unit creates its container at each start. An engine that lacks the volume would then create it too, and give the directory to
 * root. So this creates the missing ones, and keeps their owners and modes. In setup, it skips those that are mounted already.
 * 0, or -errno with a line in the workload's `error`. */
int fsd_replicated_volumes_create(struct fsd_workload *w);

/* Does Podman keep the volume `name` in the replicated directory that has this name, if there is one? Returns as above. */
int fsd_replicated_volumes_prove(struct fsd_workload *w, const char *name);

/* On a follower, puts a socket into each empty replicated volume. Otherwise Docker would copy an image's files into it when
 * it creates a container, which a follower refuses. No other node sees a socket. Best effort. */
void fsd_replicated_volumes_fill(const char *mountpoint);

/* Removes the sockets of fsd_replicated_volumes_fill(), before the application runs here. Best effort. */
void fsd_replicated_volumes_unfill(const char *mountpoint);

#endif
