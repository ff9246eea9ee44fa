/* See waiters.h. */
#include "core/waiters.h"

#include <errno.h>
#include <stdlib.h>

_Atomic unsigned fsd_waiters;
_Atomic bool fsd_waiters_are_barred;

struct waiter {
	void *(*run)(void *arg);
	void *arg;
};

static void *waiter_main(void *arg)
{
	struct waiter *waiter = arg;

	waiter->run(waiter->arg);
	free(waiter);
	fsd_waiters--;
	return NULL;
}

int fsd_waiter_create(pthread_t *thread, void *(*run)(void *arg), void *arg)
{
	struct waiter *waiter = malloc(sizeof(*waiter));
	int error;

	if (!waiter)
		return ENOMEM;
	*waiter = (struct waiter){run, arg};
	fsd_waiters++;
	error = pthread_create(thread, NULL, waiter_main, waiter);
	if (error) {
		fsd_waiters--;
		free(waiter);
	}
	return error;
}
