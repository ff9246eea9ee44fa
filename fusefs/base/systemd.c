/* See systemd.h. */
#include "base/systemd.h"

#include <pthread.h>
#include <semaphore.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include "raftlog.h"

#define RESETS_PER_PERIOD 8
#define EXTENSION "EXTEND_TIMEOUT_USEC=120000000" /* as TimeoutStartSec= of dqlitefs@.service */

void fsd_systemd_notify(const char *state)
{
	const char *path = getenv("NOTIFY_SOCKET");
	struct sockaddr_un to = {.sun_family = AF_UNIX};
	size_t len = path ? strlen(path) : 0;
	int fd;

	if (!len || len >= sizeof(to.sun_path) || (path[0] != '/' && path[0] != '@'))
		return;
	memcpy(to.sun_path, path, len);
	if (path[0] == '@') /* an abstract name */
		to.sun_path[0] = '\0';
	fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return;
	sendto(fd, state, strlen(state), MSG_NOSIGNAL, (struct sockaddr *)&to,
	       (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len));
	close(fd);
}

void fsd_systemd_reset_watchdog(void)
{
	static uint64_t next_ms;
	const char *pid = getenv("WATCHDOG_PID"), *period_us = getenv("WATCHDOG_USEC");

	if (!pid || !period_us || rlog_clock_ms() < next_ms || strtol(pid, NULL, 10) != getpid())
		return;
	next_ms = rlog_clock_ms() + strtoull(period_us, NULL, 10) / 1000 / RESETS_PER_PERIOD;
	fsd_systemd_notify("WATCHDOG=1");
}

struct work {
	clockid_t clock; /* the processor time of the thread that works */
	sem_t is_done;
};

static void *extend_timeout(void *arg)
{
	struct work *work = arg;
	struct timespec until, used, earlier = {0};

	for (;;) {
		clock_gettime(CLOCK_MONOTONIC, &until);
		until.tv_sec++;
		if (!sem_clockwait(&work->is_done, CLOCK_MONOTONIC, &until) ||
		    clock_gettime(work->clock, &used))
			return NULL;
		if (used.tv_sec != earlier.tv_sec || used.tv_nsec != earlier.tv_nsec)
			fsd_systemd_notify(EXTENSION);
		earlier = used;
	}
}

int fsd_systemd_extend_during(int (*step)(void *arg), void *arg)
{
	struct work work;
	pthread_t thread;
	int rv;

	if (!getenv("NOTIFY_SOCKET") || pthread_getcpuclockid(pthread_self(), &work.clock) ||
	    sem_init(&work.is_done, 0, 0) || pthread_create(&thread, NULL, extend_timeout, &work))
		return step(arg);
	rv = step(arg);
	sem_post(&work.is_done);
	pthread_join(thread, NULL);
	sem_destroy(&work.is_done);
	return rv;
}
