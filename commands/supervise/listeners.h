/* The listening sockets of this machine: which belong to the application, and which are in its way. It only reads /proc.
 *
 * A port is an object as in fsd_uses_ports(): conditions/uses.h. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_LISTENERS_H
#define COMMANDS_SUPERVISE_LISTENERS_H

#include "supervise/base/workload.h"

/* Adds to `ports` those of a workload that runs, as of its last look. A port that the kernel could have chosen counts only if its
 * number is a key of `numbers`, to which this adds those in the unit's settings. 0, or -errno with a line in the `error`. */
int fsd_listeners_of_workload(struct fsd_workload *w, json_t *numbers, json_t *ports);

/* Adds to `ports` those on which a process and its descendants listen. `numbers` is as in fsd_listeners_of_workload(). */
void fsd_listeners_of_process(pid_t pid, const json_t *numbers, json_t *ports);

/* The listeners at the other members' own addresses to which the instance (family.h) has a TCP connection now, as a new array of
 * at most four "HOST:PORT". It reads all connections, and may wait for a name server. */
json_t *fsd_listeners_used_on_members(struct fsd_workload *w, pid_t command, const json_t *status);

/* Those of `ports` that a socket of this machine occupies, as a new array of at most `max` objects. Each has "protocol", "port",
 * and as "holder" the name of a process, or "". */
json_t *fsd_listeners_taken(const json_t *ports, size_t max);

#endif
