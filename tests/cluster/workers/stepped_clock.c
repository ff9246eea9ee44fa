/* A preloaded library: the wall clock is set back by an hour, always just after it was looked at.
 *
 * Whoever computes the end of a wait from it waits for an hour longer. Other clocks are left alone.
 */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define STEP_S 3600

int clock_gettime(clockid_t clock, struct timespec *now)
{
	const int rv = (int)syscall(SYS_clock_gettime, clock, now);

	if (!rv && clock == CLOCK_REALTIME)
		now->tv_sec += STEP_S;
	return rv;
}
