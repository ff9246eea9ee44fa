/* Counts the daemon's threads and errands that may wait for a lock of the kernel's, which a request keeps until its answer. Such a
 * wait cannot be interrupted, so execve(2) would not return while that request is held. [any thread] */
#ifndef FUSEFS_CORE_WAITERS_H
#define FUSEFS_CORE_WAITERS_H

#include <pthread.h>

extern _Atomic unsigned fsd_waiters;
/* Set while a reload waits for them. Work that no request has caused counts itself first, and then does not begin if this is set. */
extern _Atomic bool fsd_waiters_are_barred;

/* As pthread_create(), and counts the thread until `run` returns. */
int fsd_waiter_create(pthread_t *thread, void *(*run)(void *arg), void *arg);

#endif
