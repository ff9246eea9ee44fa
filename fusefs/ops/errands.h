/* Requests that need a blocking call into the kernel before their answer. No thread that serves or ends requests may make
 * such a call, so a task makes them, one request after the other.
 */
#ifndef FUSEFS_ERRANDS_H
#define FUSEFS_ERRANDS_H

#include <stdbool.h>

struct fsd_errands;
struct fsd_pend;

/* A queue whose requests go through `serve`, which answers them. NULL: out of memory. It is never freed. */
struct fsd_errands *fsd_errands_new(void (*serve)(struct fsd_pend *pend));

/* Queue the request, with a reference of its own. False: the queue has stopped. [any thread; waits for nothing] */
bool fsd_errands_push(struct fsd_errands *e, struct fsd_pend *pend);

/* Serve what is queued, and accept no more. The session must still answer requests. [main thread] */
void fsd_errands_stop(struct fsd_errands *e);

#endif
