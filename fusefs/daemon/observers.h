/* Observers: the clients of the status socket (mount/status_socket.h).
 *
 * An observer sends a line of JSON and gets a line back, any number of times on one connection. Only the requests of
 * fsd_control_query() are answered, and redact.h removes what the observer may not see.
 *
 * Observers are not trusted, so they share nothing with the control socket and its thread:
 *
 * - Two threads serve them. Each rests so that it uses at most a tenth of a CPU.
 * - Users take turns, however many connections each has.
 * - Connections and unsent answers are limited. The user with the most connections loses one to make room.
 */
#ifndef FUSEFS_OBSERVERS_H
#define FUSEFS_OBSERVERS_H

#include "mount/mount.h"

struct fsd_observers;

/* Serves fs->status_fd. Returns NULL if there is no such socket, or after logging a failure. [main thread] */
struct fsd_observers *fsd_observers_start(struct fsd *fs);

/* Waits for the answer in progress, closes the connections and the socket, and frees `o`, which may be NULL. [main thread] */
void fsd_observers_stop(struct fsd_observers *o);

#endif
