/* A preloaded library: the wall clock is ahead by the seconds that the symbolic link $CLOCK_OFFSET has as its target.
 *
 * A test steps the clock by replacing the link. Other clocks are left alone.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
	static int (*real)(clockid_t clock, struct timespec * now);
	char seconds[32] = "";
	const char *link;
	int rv;

	if (!real)
		*(void **)&real = dlsym(RTLD_NEXT, "clock_gettime");
	rv = real(clock, now);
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
