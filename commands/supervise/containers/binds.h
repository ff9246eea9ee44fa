/* Do containers get their data from the workload's mount point?
 *
 * Some container must bind the mount point, a path in it, or a parent. The trait FSD_TRAIT_BIND adds which container must see which
 * path where, as [SERVICE:]SOURCE:TARGET. A new image may move its TARGET, so a start also accepts a container that has SOURCE
 * elsewhere and nothing at TARGET. A service without a container is not checked.
 *
 * `containers` is an array as `inspect` prints it. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_BINDS_H
#define COMMANDS_SUPERVISE_CONTAINERS_BINDS_H

#include "supervise/base/workload.h"

/* The remedy on the first machine. */
#define FSD_BINDS_OTHER_DIRECTORY \
	"give setup the host's directory that has its data, which is DIR in -v DIR:/data"

/* The binds that lead to the mount point, as a new array of such values. */
json_t *fsd_binds_of(const struct fsd_workload *w, const json_t *containers);

/* Has the container a bind to the mount point? A path in the mount counts without a look, so that a hung daemon delays no stop. */
bool fsd_binds_mount(const struct fsd_workload *w, const json_t *container);

/* Checks the containers' binds. 0, or -EXDEV with the cause and `remedy` in the `error`. In setup, no TARGET may have moved. */
int fsd_binds_check(struct fsd_workload *w, const json_t *containers, const char *remedy);

#endif
