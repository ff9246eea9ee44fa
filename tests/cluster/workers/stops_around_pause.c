/* For LD_PRELOAD: `dqlitefs backup` stops itself before it asks the daemon to pause the writers, and after it has asked to resume them. */
#define _GNU_SOURCE
#include <signal.h>
#include <string.h>
#include <sys/socket.h>

ssize_t send(int fd, const void *buf, size_t n, int flags)
{
	static const char pauses[] = "\"quiesce\"", resumes[] = "\"resume\"";
	ssize_t sent;

	if (memmem(buf, n, pauses, strlen(pauses)))
		raise(SIGSTOP);
	sent = sendto(fd, buf, n, flags, NULL, 0);
	if (memmem(buf, n, resumes, strlen(resumes)))
		raise(SIGSTOP);
	return sent;
}
