/* Programs that try to write again and again, without a pause, on a node that may not write.
 *
 * SQLite tells them "database is locked", which the kernel's locks decide: no request tells of it. Such a program keeps a
 * CPU busy for nothing, and mostly wants a busy timeout, or to run where the leader is. So now and then, and for a
 * moment only, lock calls are listened to (mount/locktrace.h).
 */
#ifndef FUSEFS_HASTY_H
#define FUSEFS_HASTY_H

#include "monitor/monitor.h"

struct fsd_hasty;

/* NULL: out of memory. */
struct fsd_hasty *fsd_hasty_new(struct fsd *fs);

/* Begin to listen; it ends with fsd_hasty_stop(). [main thread] */
void fsd_hasty_start(struct fsd_hasty *h);
void fsd_hasty_stop(struct fsd_hasty *h);

/* Those heard of a short time ago, into `pids`. Returns how many. [any thread] */
size_t fsd_hasty_writers(struct fsd_hasty *h, pid_t pids[FSD_HASTY_MAX]);

#endif
