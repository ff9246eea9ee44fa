/* A preloaded library under which no directory has room for another link. */
#define _GNU_SOURCE
#include <errno.h>
#include <unistd.h>

int linkat(int from_fd, const char *from, int to_fd, const char *to, int flags)
{
	(void)from_fd;
	(void)from;
	(void)to_fd;
	(void)to;
	(void)flags;
	errno = ENOSPC;
	return -1;
}
