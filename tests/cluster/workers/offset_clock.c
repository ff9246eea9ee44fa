/* A preloaded library: the wall clock is ahead by the seconds that the symbolic link $CLOCK_OFFSET has as its target.
 *
 * A test steps the clock by replacing the link. Other clocks are left alone.
 */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
	const int rv = (int)syscall(SYS_clock_gettime, clock, now);
	char seconds[32] = "";
	const char *link;

	link = !rv && clock == CLOCK_REALTIME ? getenv("CLOCK_OFFSET") : NULL;
	if (link && readlink(link, seconds, sizeof(seconds) - 1) > 0)
		now->tv_sec += strtol(seconds, NULL, 10);
	return rv;
}

time_t time(time_t *out)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	if (out)
		*out = now.tv_sec;
	return now.tv_sec;
}
