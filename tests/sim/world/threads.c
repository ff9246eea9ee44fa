/* Threads, their locks, clocks and random bytes, on the scheduler.
 *
 * A mutex keeps its state in glibc's own fields, so the real pthread_mutex_init() and the static initializer still work.
 * Misuse that glibc leaves undefined is a finding.
 */
#include <errno.h>
#include <malloc.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
#include "world/machine.h"

#define EPOCH_NS (1800000000 * SIM_S) /* the wall clock at the start of a run */
#define CLOCK_NS 20		      /* so that a loop that reads the clock ends */
#define SPURIOUS_ONE_IN 200

/* ---- threads ---- */

struct thread {
	void *(*run)(void *arg);
	void *arg, *result;
};

static void thread_main(void *arg)
{
	struct thread *t = arg;

	t->result = t->run(t->arg);
}

static struct sim_fiber *fiber_of(pthread_t thread)
{
	return (struct sim_fiber *)
		thread; // NOLINT(performance-no-int-to-ptr): made by pthread_create()
}

SIM_WRAPS(pthread_create);
int __wrap_pthread_create(pthread_t *out, const pthread_attr_t *attr, void *(*run)(void *),
			  void *arg)
{
	struct thread *t = sim_alloc(sizeof *t);
	struct sim_fiber *f = sim_spawn(sim_machine()->node, "thread", thread_main, t);

	*t = (struct thread){.run = run, .arg = arg};
	f->is_daemons = true;
	*out = (pthread_t)f;
	sim_yield();
	return 0;
}

SIM_WRAPS(pthread_join);
int __wrap_pthread_join(pthread_t thread, void **result)
{
	sim_join(fiber_of(thread));
	if (result)
		*result = ((struct thread *)fiber_of(thread)->arg)->result;
	return 0;
}

SIM_WRAPS(pthread_detach);
int __wrap_pthread_detach(pthread_t thread)
{
	return 0;
}

SIM_WRAPS(pthread_self);
pthread_t __wrap_pthread_self(void)
{
	return sim_self() ? (pthread_t)sim_self() : __real_pthread_self();
}

SIM_WRAPS(gettid);
pid_t __wrap_gettid(void)
{
	return sim_self() ? sim_self()->tid : __real_gettid();
}

SIM_WRAPS(pthread_setname_np);
int __wrap_pthread_setname_np(pthread_t thread, const char *name)
{
	snprintf(fiber_of(thread)->name, sizeof fiber_of(thread)->name, "%s", name);
	return 0;
}

SIM_WRAPS(prctl);
int __wrap_prctl(int option, ...)
{
	va_list ap;

	if (option != PR_SET_NAME || !sim_self())
		return (int)sim_result(-EINVAL);
	va_start(ap, option);
	__wrap_pthread_setname_np((pthread_t)sim_self(), va_arg(ap, const char *));
	va_end(ap);
	return 0;
}

/* ---- mutexes ---- */

static void (*before_unlock)(void *mutex);

void sim_before_unlock(void (*hook)(void *mutex))
{
	before_unlock = hook;
}

static bool try_take(pthread_mutex_t *m)
{
	const pid_t tid = sim_self()->tid;

	if (m->__data.__kind < 0)
		sim_finding("a mutex is locked after its destruction");
	if (m->__data.__owner &&
	    (m->__data.__owner != tid || (m->__data.__kind & 3) != PTHREAD_MUTEX_RECURSIVE))
		return false;
	m->__data.__owner = tid;
	m->__data.__count++;
	return true;
}

static void take(pthread_mutex_t *m)
{
	while (!try_take(m)) {
		if (m->__data.__owner == sim_self()->tid)
			sim_finding("a thread locks a mutex that it holds");
		m->__data.__lock = 1; /* somebody waits */
		sim_block(m, SIM_NEVER);
	}
}

static void give(pthread_mutex_t *m)
{
	if (m->__data.__owner != sim_self()->tid)
		sim_finding("a thread unlocks a mutex that it does not hold");
	if (before_unlock && !sim_is_atomic()) {
		sim_atomic_begin();
		before_unlock(m);
		sim_atomic_end();
	}
	if (--m->__data.__count)
		return;
	m->__data.__owner = 0;
	if (m->__data.__lock)
		sim_wake(m);
	m->__data.__lock = 0;
}

SIM_WRAPS(pthread_mutex_lock);
int __wrap_pthread_mutex_lock(pthread_mutex_t *m)
{
	if (!sim_self())
		return __real_pthread_mutex_lock(m);
	sim_yield();
	take(m);
	return 0;
}

SIM_WRAPS(pthread_mutex_trylock);
int __wrap_pthread_mutex_trylock(pthread_mutex_t *m)
{
	if (!sim_self())
		return __real_pthread_mutex_trylock(m);
	sim_yield();
	return try_take(m) ? 0 : EBUSY;
}

SIM_WRAPS(pthread_mutex_unlock);
int __wrap_pthread_mutex_unlock(pthread_mutex_t *m)
{
	if (!sim_self())
		return __real_pthread_mutex_unlock(m);
	give(m);
	sim_yield();
	return 0;
}

SIM_WRAPS(pthread_mutex_destroy);
int __wrap_pthread_mutex_destroy(pthread_mutex_t *m)
{
	if (sim_self() && m->__data.__owner)
		sim_finding("a mutex is destroyed while a thread holds it");
	return __real_pthread_mutex_destroy(m);
}

/* ---- read-write locks: readers go first, as in glibc ---- */

SIM_WRAPS(pthread_rwlock_rdlock);
int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t *l)
{
	sim_yield();
	if (l->__data.__cur_writer == sim_self()->tid)
		return EDEADLK;
	while (l->__data.__cur_writer)
		sim_block(l, SIM_NEVER);
	l->__data.__readers++;
	return 0;
}

SIM_WRAPS(pthread_rwlock_wrlock);
int __wrap_pthread_rwlock_wrlock(pthread_rwlock_t *l)
{
	sim_yield();
	while (l->__data.__cur_writer || l->__data.__readers)
		sim_block(l, SIM_NEVER);
	l->__data.__cur_writer = sim_self()->tid;
	return 0;
}

SIM_WRAPS(pthread_rwlock_unlock);
int __wrap_pthread_rwlock_unlock(pthread_rwlock_t *l)
{
	if (l->__data.__cur_writer == sim_self()->tid)
		l->__data.__cur_writer = 0;
	else if (l->__data.__readers)
		l->__data.__readers--;
	else
		sim_finding("a thread unlocks a read-write lock that it does not hold");
	sim_wake(l);
	sim_yield();
	return 0;
}

/* ---- clocks ---- */

static uint64_t clock_offset(clockid_t clock)
{
	const struct sim_node *node = sim_self()->node;
	const bool is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;

	if (!node)
		return is_wall ? EPOCH_NS : 0;
	return is_wall ? EPOCH_NS + sim_machines[node->index].realtime_offset
		       : sim_machines[node->index].monotonic_offset;
}

static uint64_t nanoseconds(const struct timespec *t)
{
	return (uint64_t)t->tv_sec * SIM_S + (uint64_t)t->tv_nsec;
}

SIM_WRAPS(clock_gettime);
int __wrap_clock_gettime(clockid_t clock, struct timespec *out)
{
	uint64_t ns;

	if (!sim_self())
		return __real_clock_gettime(clock, out);
	sim_spend(CLOCK_NS);
	ns = sim_now() + clock_offset(clock);
	*out = (struct timespec){.tv_sec = (time_t)(ns / SIM_S), .tv_nsec = (long)(ns % SIM_S)};
	return 0;
}

SIM_WRAPS(gettimeofday);
int __wrap_gettimeofday(struct timeval *out, void *zone)
{
	struct timespec t;

	__wrap_clock_gettime(CLOCK_REALTIME, &t);
	*out = (struct timeval){.tv_sec = t.tv_sec, .tv_usec = t.tv_nsec / 1000};
	return 0;
}

SIM_WRAPS(time);
time_t __wrap_time(time_t *out)
{
	struct timespec t;

	__wrap_clock_gettime(CLOCK_REALTIME, &t);
	if (out)
		*out = t.tv_sec;
	return t.tv_sec;
}

SIM_WRAPS(nanosleep);
int __wrap_nanosleep(const struct timespec *t, struct timespec *left)
{
	sim_sleep(nanoseconds(t) + sim_below(100 * SIM_US));
	return 0;
}

SIM_WRAPS(usleep);
int __wrap_usleep(useconds_t us)
{
	sim_sleep((us + sim_below(100)) * SIM_US);
	return 0;
}

/* A timer belongs to the thread that made it, and does nothing but interrupt its sim_wait(). */
SIM_WRAPS(timer_create);
int __wrap_timer_create(clockid_t clock, struct sigevent *event, timer_t *out)
{
	*out = sim_self();
	return 0;
}

SIM_WRAPS(timer_settime);
int __wrap_timer_settime(timer_t timer, int flags, const struct itimerspec *when,
			 struct itimerspec *former)
{
	const uint64_t ns = nanoseconds(&when->it_value);

	((struct sim_fiber *)timer)->alarm_at = ns ? sim_now() + ns : 0;
	return 0;
}

SIM_WRAPS(timer_delete);
int __wrap_timer_delete(timer_t timer)
{
	((struct sim_fiber *)timer)->alarm_at = 0;
	return 0;
}

/* ---- condition variables ---- */

static int wait_until(pthread_cond_t *c, pthread_mutex_t *m, uint64_t until)
{
	const uint64_t limit =
		sim_one_in(SPURIOUS_ONE_IN) ? sim_now() + sim_below(SIM_MS) : SIM_NEVER;
	bool woken;

	give(m);
	woken = sim_block(c, limit < until ? limit : until) || limit < until;
	take(m);
	return woken ? 0 : ETIMEDOUT;
}

SIM_WRAPS(pthread_cond_wait);
int __wrap_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m)
{
	return wait_until(c, m, SIM_NEVER);
}

SIM_WRAPS(pthread_cond_clockwait);
int __wrap_pthread_cond_clockwait(pthread_cond_t *c, pthread_mutex_t *m, clockid_t clock,
				  const struct timespec *t)
{
	const uint64_t ns = nanoseconds(t), offset = clock_offset(clock);

	if ((int64_t)offset < 0) /* after a reboot, the machine's clock can be behind the world's */
		return wait_until(c, m, ns < offset ? ns - offset : SIM_NEVER);
	return wait_until(c, m, ns > offset ? ns - offset : 0);
}

SIM_WRAPS(pthread_cond_signal);
int __wrap_pthread_cond_signal(pthread_cond_t *c)
{
	sim_wake_one(c);
	return 0;
}

SIM_WRAPS(pthread_cond_broadcast);
int __wrap_pthread_cond_broadcast(pthread_cond_t *c)
{
	sim_wake(c);
	return 0;
}

/* ---- the process ---- */

SIM_WRAPS(getrandom);
ssize_t __wrap_getrandom(void *buf, size_t len, unsigned flags)
{
	if (!sim_self())
		return __real_getrandom(buf, len, flags);
	for (size_t i = 0; i < len; i++)
		((uint8_t *)buf)[i] = (uint8_t)sim_random();
	return (ssize_t)len;
}

SIM_WRAPS(geteuid);
uid_t __wrap_geteuid(void)
{
	return 0;
}

SIM_WRAPS(getrlimit64);
int __wrap_getrlimit64(__rlimit_resource_t resource, struct rlimit64 *out)
{
	if (!sim_self() || resource != RLIMIT_NOFILE)
		return __real_getrlimit64(resource, out);
	out->rlim_cur = out->rlim_max = SIM_FD_FIRST + SIM_FD_COUNT;
	return 0;
}

/* The product raises the priority of some threads, which must not reach the simulator's only one. */
SIM_WRAPS(sched_setscheduler);
int __wrap_sched_setscheduler(pid_t pid, int policy, const struct sched_param *param)
{
	return 0;
}

SIM_WRAPS(setpriority);
int __wrap_setpriority(__priority_which_t which, id_t who, int priority)
{
	return 0;
}

SIM_WRAPS(malloc_trim);
int __wrap_malloc_trim(size_t pad)
{
	return 0;
}
