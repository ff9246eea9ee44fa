/* The timer and the pool of workers. A test that hangs has failed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <unistd.h>
#include "base/task.h"
#include "clock.h"

#define HOUR_MS (3600 * 1000)

struct probe {
	struct fsd_task task;
	sem_t began, may_end;
	_Atomic int runs, inside;
	int next_ms;
};

static int run(void *arg)
{
	struct probe *p = arg;

	p->runs++;
	p->inside++;
	sem_post(&p->began);
	sem_wait(&p->may_end);
	p->inside--;
	return p->next_ms;
}

/* Its first `free_runs` runs do not block. */
static void start(struct probe *p, enum fsd_task_place place, int delay_ms, unsigned free_runs)
{
	sem_init(&p->began, 0, 0);
	sem_init(&p->may_end, 0, free_runs);
	fsd_task_start(&p->task, place, run, p, delay_ms);
}

static void task_runs_at_its_earliest_time_and_not_before(void **state)
{
	struct probe late = {.next_ms = FSD_TASK_IDLE}, p = {.next_ms = FSD_TASK_IDLE};
	const uint64_t since_ms = rlog_clock_ms();

	start(&late, FSD_ON_TIMER, HOUR_MS, 1);
	start(&p, FSD_ON_WORKER, HOUR_MS, 1);
	fsd_task_schedule(&p.task, 20);
	fsd_task_schedule(&p.task, HOUR_MS);
	sem_wait(&p.began);
	assert_true(rlog_clock_ms() >= since_ms + 20);
	fsd_task_stop(&p.task);
	fsd_task_stop(&late.task);
	assert_int_equal(p.runs, 1);
	assert_int_equal(late.runs, 0);
}

static void task_that_returns_a_delay_runs_again(void **state)
{
	struct probe p = {.next_ms = 1};

	start(&p, FSD_ON_TIMER, 0, 1000000);
	for (int i = 0; i < 3; i++)
		sem_wait(&p.began);
	fsd_task_stop(&p.task);
	assert_true(p.runs >= 3);
}

static void task_scheduled_during_a_run_runs_once_more_afterwards(void **state)
{
	struct probe p = {.next_ms = FSD_TASK_IDLE};

	start(&p, FSD_ON_WORKER, 0, 0);
	sem_wait(&p.began);
	fsd_task_schedule(&p.task, 0);
	fsd_task_schedule(&p.task, 0);
	usleep(10000);
	assert_int_equal(p.runs, 1);
	sem_post(&p.may_end);
	sem_wait(&p.began);
	sem_post(&p.may_end);
	fsd_task_stop(&p.task);
	assert_int_equal(p.runs, 2);
}

static void blocked_tasks_delay_no_other(void **state)
{
	enum { COUNT = 20 };
	struct probe all[COUNT] = {0};

	for (int i = 0; i < COUNT; i++) {
		all[i].next_ms = FSD_TASK_IDLE;
		start(&all[i], i < COUNT - 1 ? FSD_ON_WORKER : FSD_ON_TIMER, i % 2, i == COUNT - 1);
	}
	for (int i = 0; i < COUNT; i++)
		sem_wait(&all[i].began);
	for (int i = 0; i < COUNT; i++) {
		sem_post(&all[i].may_end);
		fsd_task_stop(&all[i].task);
		assert_int_equal(all[i].runs, 1);
	}
}

static void *let_end_soon(void *arg)
{
	usleep(10000);
	sem_post(&((struct probe *)arg)->may_end);
	return NULL;
}

static void stop_waits_for_the_run_and_prevents_the_next(void **state)
{
	struct probe p = {.next_ms = HOUR_MS};
	pthread_t thread;

	start(&p, FSD_ON_WORKER, 0, 0);
	sem_wait(&p.began);
	assert_int_equal(pthread_create(&thread, NULL, let_end_soon, &p), 0);
	fsd_task_stop(&p.task);
	assert_int_equal(p.inside, 0);
	pthread_join(thread, NULL);
	fsd_task_schedule(&p.task, 0);
	usleep(10000);
	assert_int_equal(p.runs, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(task_runs_at_its_earliest_time_and_not_before),
		cmocka_unit_test(task_that_returns_a_delay_runs_again),
		cmocka_unit_test(task_scheduled_during_a_run_runs_once_more_afterwards),
		cmocka_unit_test(blocked_tasks_delay_no_other),
		cmocka_unit_test(stop_waits_for_the_run_and_prevents_the_next),
	};

	return fsd_tasks_start() ? 1 : cmocka_run_group_tests(tests, NULL, NULL);
}
