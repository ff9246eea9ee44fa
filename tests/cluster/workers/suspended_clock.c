/* A preloaded library: the machine seems to have been suspended for a minute for each byte of the file $SUSPENDS.
 *
 * As after a real suspend, CLOCK_BOOTTIME has advanced by that time, and CLOCK_MONOTONIC has not.
 */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
	const int rv = (int)syscall(SYS_clock_gettime, clock, now);
	const char *path = getenv("SUSPENDS");
	struct stat st;

	if (!rv && clock == CLOCK_BOOTTIME && path && !stat(path, &st))
		now->tv_sec += 60 * st.st_size;
	return rv;
}
