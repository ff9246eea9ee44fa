/* Finds a writer that meets the write fence and does not retry, for a hint (core/hints.h). It samples, and ends with the hint. */
#ifndef FUSEFS_DAEMON_REFUSED_WRITERS_H
#define FUSEFS_DAEMON_REFUSED_WRITERS_H

#include "mount/mount.h"

/* Before the first call of the next function, and after the last. [main thread] */
void fsd_refused_writers_start(struct fsd *fs);
void fsd_refused_writers_stop(void);

/* The thread was refused the writers' lock of the file with that number. Call it before asking for the delegation, so that no
 * retry can succeed unseen. [wish.c's task] */
void fsd_refused_writer(pid_t tid, uint64_t number);

#endif
