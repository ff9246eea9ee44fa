/* A preloaded library: CLOCK_BOOTTIME stops at the nanoseconds that the symbolic link $CLOCK_STOP has as its target.
 *
 * No timer of a daemon is due until the test removes the link. Other clocks are left alone.
 */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000LL

int clock_gettime(clockid_t clock, struct timespec *now)
{
	const int rv = (int)syscall(SYS_clock_gettime, clock, now);
	const char *link = !rv && clock == CLOCK_BOOTTIME ? getenv("CLOCK_STOP") : NULL;
	char text[32] = "";

	if (link && readlink(link, text, sizeof(text) - 1) > 0) {
		const long long stop_ns = strtoll(text, NULL, 10);

		if (now->tv_sec * NS_PER_S + now->tv_nsec > stop_ns)
			*now = (struct timespec){stop_ns / NS_PER_S, stop_ns % NS_PER_S};
	}
	return rv;
}
