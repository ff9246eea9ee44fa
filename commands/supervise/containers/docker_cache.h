/* Keeps Docker's answers from one proof to the next, for as long as Docker reports no event.
 *
 * Each call of its client costs as much as an idle machine needs in several seconds. So a proof asks once for the events since the
 * previous proof, which also shows that the engine answers. Any event, a failure of that call, or a restart of the engine discards
 * the answers. Without the workload's `answers`, or without Docker's pid file, nothing is kept. [the process of one proof]
 */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_DOCKER_CACHE_H
#define COMMANDS_SUPERVISE_CONTAINERS_DOCKER_CACHE_H

#include "supervise/base/workload.h"

/* As fsd_step_ask(), for `info`, or for a listing or inspection of the engine's objects. Failures are not kept. */
int fsd_docker_cache_ask(struct fsd_workload *w, const char *const *words, char **out);

#endif
