/* See systemd.h. */
#include "node/systemd.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include "raftlog.h"

#define RESETS_PER_PERIOD 8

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
