/* Containers of Podman or Docker, through the engine's client: what a single container and a Compose project have in common.
 *
 * `containers` is an array as `inspect` prints it. The functions return 0, or -errno with a line in the workload's `error`.
 */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_ENGINE_H
#define COMMANDS_SUPERVISE_CONTAINERS_ENGINE_H

#include "base/json.h"
#include "supervise/base/kind.h"
#include "supervise/containers/name.h"

#define FSD_COMPOSE_LABEL "com.docker.compose."
#define FSD_ENGINE_START_MS 600000 /* for a pull, or for a start that keeps making progress */

/* Sets `*containers`, which is empty if the workload has none at the moment. */
typedef int fsd_engine_lister(struct fsd_workload *w, json_t **containers);

/* Lists the containers of these names or IDs that exist. */
int fsd_engine_inspect(struct fsd_workload *w, const char *const *names, json_t **containers);

/* The value of a container's Compose label, such as "service"; "" if it is missing. */
const char *fsd_engine_label(const json_t *container, const char *name);

/* Is no process of it running, or about to? */
bool fsd_engine_is_down(const json_t *container);

/* The container's main process; 0 if that has ended, or if the engine is in another PID namespace. */
pid_t fsd_engine_pid(const json_t *container);

/* Sets the engine to the one that has containers of the workload, and also `user`. Returns their number or -errno.
 * If no engine has any, the engine is one that answers. */
int fsd_engine_find(struct fsd_workload *w, fsd_engine_lister *list);

/* Lists the containers, and judges them in `out`. Also remembers them: see fsd_engine_containers(). */
int fsd_engine_look(struct fsd_workload *w, fsd_engine_lister *list,
		    struct fsd_instance_state *out);

/* The containers of the last look, borrowed. */
json_t *fsd_engine_containers(const struct fsd_workload *w);

/* Call it before a start. Later looks then ignore how the previous run of each container ended. */
void fsd_engine_begin(struct fsd_workload *w);

/* Has the container stayed down since fsd_engine_begin()? */
bool fsd_engine_is_unstarted(const struct fsd_workload *w, const json_t *container);

/* After a start that has failed: could the engine not start this container? Later looks then count it as failed. */
bool fsd_engine_note_refusal(struct fsd_workload *w, const json_t *container);

/* Has this container ended, of a service that our start has not run? True only once for each end. Looks ignore that end, unless
 * the caller adopts the service as a part of the application. */
bool fsd_engine_ask_once(struct fsd_workload *w, const json_t *container);
void fsd_engine_adopt(struct fsd_workload *w, const char *service);

/* Starts the container `name` alone. */
int fsd_engine_start_part(struct fsd_workload *w, const char *name);

/* How long a client's stop may take. */
uint64_t fsd_engine_stop_ms(const struct fsd_workload *w);

/* These stop the containers of the last look: the first with the grace period, and the second at once. */
int fsd_engine_stop(struct fsd_workload *w);
int fsd_engine_kill(struct fsd_workload *w);

#endif
