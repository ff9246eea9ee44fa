/* For LD_PRELOAD: pauses threads where they hand work over, so that a test which counts on being first fails.
 *
 * Either side may lose: the thread that has started, woken or unblocked another, or that other one. A busy machine could
 * cause each of these pauses. DQLITEFS_DELAYS is the seed. It repeats each thread's choices, but not the kernel's.
 */
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* One in so many of these events causes a pause. */
enum odds { AT_START = 3, AT_WAKEUP = 3, AT_UNLOCK = 200 };

/* A pause lasts from 0.1 to 26 ms. All pauses of a process take at most the allowance and a quarter of its age. */
#define SHORTEST_US 100
#define DOUBLINGS 9
#define ALLOWANCE_US 10000000

#define REAL(name)                             \
	static __typeof__(name) *_Atomic real; \
	if (!real)                             \
	real = (__typeof__(name) *)find(#name)

struct start {
	void *(*function)(void *);
	void *arg;
	long seed;
};

static int64_t begun_us;
static _Atomic int64_t paused_us;
static _Thread_local unsigned short choices[3];
static _Thread_local bool has_signalled; /* the woken thread can run after the next unlock */

/* Before glibc 2.36, dlsym() finds the obsolete version of the condition variables. */
static uintptr_t find(const char *name)
{
	void *function = dlvsym(RTLD_NEXT, name, "GLIBC_2.3.2");

	return (uintptr_t)(function ? function : dlsym(RTLD_NEXT, name));
}

/* By a system call, like the pause, because some tests replace the clock. */
static int64_t now_us(void)
{
	struct timespec now = {0};

	syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void seed_thread(long seed)
{
	choices[1] = (unsigned short)seed;
	choices[2] = (unsigned short)(seed >> 16);
}

__attribute__((constructor)) static void begin(void)
{
	const char *seed = getenv("DQLITEFS_DELAYS");

	seed_thread(seed ? strtol(seed, NULL, 10) : 0);
	begun_us = now_us();
}

/* Returns the length of the next pause, or 0 for none. */
static long draw_us(enum odds odds)
{
	const long us = SHORTEST_US << nrand48(choices) % DOUBLINGS;

	if (nrand48(choices) % odds || paused_us > ALLOWANCE_US + (now_us() - begun_us) / 4)
		return 0;
	paused_us += us;
	return us;
}

/* Returns `result`, and keeps errno. */
static int after_pause(long us, int result)
{
	const int error = errno;

	if (us)
		syscall(SYS_nanosleep, &(struct timespec){.tv_nsec = us * 1000}, NULL);
	errno = error;
	return result;
}

/* A thread that wakes late does not hold the mutex meanwhile. Returns `result`. */
static int wake_late(pthread_mutex_t *mutex, int result)
{
	const long us = draw_us(AT_WAKEUP);

	if (us) {
		after_pause(us, pthread_mutex_unlock(mutex));
		pthread_mutex_lock(mutex);
	}
	return result;
}

static void *start_late(void *arg)
{
	const struct start start = *(struct start *)arg;

	free(arg);
	seed_thread(start.seed);
	after_pause(draw_us(AT_START), 0);
	return start.function(start.arg);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*routine)(void *),
		   void *arg)
{
	struct start *start = malloc(sizeof(*start));
	int rv;

	REAL(pthread_create);
	if (!start)
		return EAGAIN;
	*start = (struct start){routine, arg, nrand48(choices)};
	rv = real(thread, attr, start_late, start);
	if (rv)
		free(start);
	return after_pause(draw_us(AT_START), rv);
}

/* This also covers the queues whose reader waits for an eventfd or a pipe. */
int pthread_mutex_unlock(pthread_mutex_t *mutex)
{
	const long us = draw_us(has_signalled ? AT_WAKEUP : AT_UNLOCK);

	REAL(pthread_mutex_unlock);
	has_signalled = false;
	return after_pause(us, real(mutex));
}

int pthread_cond_signal(pthread_cond_t *cond)
{
	REAL(pthread_cond_signal);
	has_signalled = true;
	return real(cond);
}

int pthread_cond_broadcast(pthread_cond_t *cond)
{
	REAL(pthread_cond_broadcast);
	has_signalled = true;
	return real(cond);
}

int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex)
{
	REAL(pthread_cond_wait);
	return wake_late(mutex, real(cond, mutex));
}

int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
			   const struct timespec *abstime)
{
	REAL(pthread_cond_timedwait);
	return wake_late(mutex, real(cond, mutex, abstime));
}

int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock_id,
			   const struct timespec *abstime)
{
	REAL(pthread_cond_clockwait);
	return wake_late(mutex, real(cond, mutex, clock_id, abstime));
}

int sem_post(sem_t *sem)
{
	REAL(sem_post);
	return after_pause(draw_us(AT_WAKEUP), real(sem));
}

int sem_wait(sem_t *sem)
{
	REAL(sem_wait);
	return after_pause(draw_us(AT_WAKEUP), real(sem));
}
