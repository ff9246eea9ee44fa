#include "clock_rig.h"

#include <errno.h>
#include <stdbool.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>
#include "clock.h"

#define STEP_MAX_NS (20 * RLOG_NS_PER_MS) /* what a wait takes beyond that is the machine's fault */

__typeof__(usleep) __real_usleep, __wrap_usleep;

static _Atomic uint64_t now_ns = 3600 * RLOG_NS_PER_S;

static bool is_test_thread(void)
{
	return gettid() == getpid();
}

static uint64_t real_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * RLOG_NS_PER_S + (uint64_t)now.tv_nsec;
}

static void count_wait(uint64_t began_ns)
{
	const uint64_t took_ns = real_ns() - began_ns;

	if (is_test_thread())
		now_ns += MIN(took_ns, STEP_MAX_NS);
}

void pass_time(unsigned ms)
{
	now_ns += ms * RLOG_NS_PER_MS;
}

uint64_t rlog_clock_ns(void)
{
	return now_ns;
}

uint64_t rlog_clock_ms(void)
{
	return now_ns / RLOG_NS_PER_MS;
}

/* It wakes after each step, because the clock may have leapt, or has to run for the other threads. */
int rlog_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex, uint64_t until_ns)
{
	const uint64_t since_ns = now_ns, began_ns = real_ns();
	const uint64_t left_ns = until_ns > since_ns ? until_ns - since_ns : 0;
	const uint64_t wake_ns = began_ns + MIN(left_ns, STEP_MAX_NS);
	const struct timespec wake = {.tv_sec = (time_t)(wake_ns / RLOG_NS_PER_S),
				      .tv_nsec = (long)(wake_ns % RLOG_NS_PER_S)};
	const int rc = pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, &wake);

	count_wait(began_ns);
	return rc && now_ns >= until_ns ? -ETIMEDOUT : 0;
}

int __wrap_usleep(useconds_t us)
{
	const uint64_t began_ns = real_ns();
	const int rc = __real_usleep(us);

	count_wait(began_ns);
	return rc;
}
