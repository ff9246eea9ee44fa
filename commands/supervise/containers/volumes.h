/* The volumes of a workload's engine. An int is 0, or -errno with a line in the workload's `error`. [main thread] */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_VOLUMES_H
#define COMMANDS_SUPERVISE_CONTAINERS_VOLUMES_H

#include "supervise/base/workload.h"

/* Where the engine keeps the files of an ordinary volume, or would keep them. */
int fsd_volume_path(struct fsd_workload *w, const char *name, char out[PATH_MAX]);

/* Sets `*volume` to a new object, as `volume inspect` prints it. -EIO: the engine has no such volume. */
int fsd_volume_inspect(struct fsd_workload *w, const char *name, json_t **volume);

/* The host's directory with the files of such a volume, borrowed. It is "" for a share, a tmpfs, or the volume of a plugin. */
const char *fsd_volume_directory(const json_t *volume);

/* Creates an ordinary volume unless it exists. `labels` has NAME=VALUE, and may be NULL. */
int fsd_volume_create(struct fsd_workload *w, const char *name, const json_t *labels);

#endif
