/* The range of file times. The Raft log stores them as nanoseconds since 1970 in 64 bits with a sign, which reach from the
 * year 1677 to 2262. */
#ifndef FUSEFS_BASE_FILE_TIME_H
#define FUSEFS_BASE_FILE_TIME_H

#include <stdint.h>
#include <time.h>

/* The nearest time in that range. As on Linux's local file systems, a time at a limit has no fraction. */
static inline struct timespec fsd_file_time_clamp(struct timespec time)
{
	const int64_t limit_s = INT64_MAX / 1000000000;

	if (time.tv_sec >= limit_s)
		return (struct timespec){.tv_sec = (time_t)limit_s};
	if (time.tv_sec <= -limit_s)
		return (struct timespec){.tv_sec = (time_t)-limit_s};
	return time;
}

#endif
