#include "clock.h"

#include <time.h>

uint64_t rlog_clock_ns(void)
{
	return rlog_clock_read_ns(CLOCK_BOOTTIME);
}

uint64_t rlog_clock_ms(void)
{
	return rlog_clock_ns() / RLOG_NS_PER_MS;
}

/* A condition cannot wait by CLOCK_BOOTTIME. A suspend makes this wait longer, never shorter. */
int rlog_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex, uint64_t until_ns)
{
	const uint64_t now_ns = rlog_clock_ns();
	const uint64_t left_ns = until_ns > now_ns ? until_ns - now_ns : 0;
	struct timespec until;
	uint64_t ns;

	clock_gettime(CLOCK_MONOTONIC, &until);
	ns = (uint64_t)until.tv_nsec + left_ns % RLOG_NS_PER_S;
	until.tv_sec += (time_t)(left_ns / RLOG_NS_PER_S + ns / RLOG_NS_PER_S);
	until.tv_nsec = (long)(ns % RLOG_NS_PER_S);
	return -pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, &until);
}
