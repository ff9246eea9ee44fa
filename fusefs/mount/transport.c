/* Once INIT has agreed on io_uring, the kernel holds every request back until each queue is registered. Nothing limits that
 * wait, and a security module may refuse the registrations.
 *
 * There is no safe way back to /dev/fuse. A bad registration ends the kernel's wait, but if the queues have become ready
 * meanwhile, Linux 7.3 continues to send requests to them and refuses every reply.
 */
#include "mount/transport.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <time.h>

#define READY_S 23

static _Atomic bool has_request;

/* Any answer will do. Frees `path`. */
static void *ask(void *path)
{
	struct statfs st;

	statfs(path, &st);
	free(path);
	return NULL;
}

/* 0 or -ETIMEDOUT. */
static int join_within(pthread_t thread, time_t seconds)
{
	struct timespec until;

	clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += seconds;
	return -pthread_clockjoin_np(thread, NULL, CLOCK_MONOTONIC, &until);
}

void fsd_transport_note_request(void)
{
	has_request = true;
}

int fsd_transport_await(const char *path)
{
	char *copy = strdup(path); /* the thread may outlive this call */
	pthread_t thread;
	int rv = copy ? -pthread_create(&thread, NULL, ask, copy) : -ENOMEM;

	if (rv) {
		free(copy);
		return rv;
	}
	if (!join_within(thread, READY_S))
		return 0;
	if (has_request) /* only the answer is late, which needs the data disk */
		return -pthread_join(thread, NULL);
	pthread_detach(thread);
	return -ETIMEDOUT;
}
