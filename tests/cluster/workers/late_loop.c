/* A preloaded library that pauses the Raft loop whenever it has woken other threads, so that those get ahead. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#define PAUSE_US 20000

int pthread_cond_broadcast(pthread_cond_t *cond)
{
	const int rc =
		((typeof(&pthread_cond_broadcast))dlsym(RTLD_NEXT, "pthread_cond_broadcast"))(cond);
	char name[16] = "";

	prctl(PR_GET_NAME, name);
	if (!strcmp(name, "rlog-loop"))
		usleep(PAUSE_US);
	return rc;
}
