#include "world/report.h"

#include <execinfo.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>
#include "seeds.h"
#include "world/fiber.h"
#include "world/run.h"

#define CPU_LIMIT_S 120 /* for one seed: ends a loop in which no time passes */

struct sim_options sim_options;
bool sim_tracing;

static struct sim_report *report;

/* Crashed daemons leak by design, and memory.c checks the others. The stacks of killed fibers must stay readable. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
	return "detect_leaks=0:detect_stack_use_after_return=0:abort_on_error=1";
}

const char *__ubsan_default_options(void);
const char *__ubsan_default_options(void)
{
	return "halt_on_error=1:abort_on_error=1:print_stacktrace=1";
}

uint64_t sim_seed(void)
{
	return report->seed;
}

bool sim_is_everyday(void)
{
	return report->seed >= SIM_FIRST_EVERYDAY_SEED;
}

uint64_t sim_setting(const char *name, uint64_t otherwise)
{
	for (size_t i = sim_options.setting_count; i-- > 0;)
		if (!strcmp(sim_options.settings[i].name, name))
			return sim_options.settings[i].value;
	return otherwise;
}

bool sim_planted(const char *name)
{
	return sim_options.plant && !strcmp(sim_options.plant, name);
}

void sim_counters_add(struct sim_counter all[SIM_COUNTERS_MAX], const char *what, uint64_t count)
{
	for (size_t i = 0; i < SIM_COUNTERS_MAX; i++) {
		if (all[i].what && all[i].what != what && strcmp(all[i].what, what))
			continue;
		all[i].what = what;
		all[i].count += count;
		return;
	}
}

void sim_count(const char *what)
{
	sim_counters_add(report->counters, what, 1);
}

/* "12.345678 n2 applier" */
static const char *whereabouts(void)
{
	static char line[80];
	const struct sim_fiber *f = sim_self();

	snprintf(line, sizeof line, "%3" PRIu64 ".%06" PRIu64 " %c%c %s", sim_now() / 1000000000,
		 sim_now() / 1000 % 1000000, f && f->node ? 'n' : '-',
		 f && f->node ? (int)('0' + f->node->index) : '-', f ? f->name : "");
	return line;
}

void sim_trace_line(const char *format, ...)
{
	va_list ap;

	printf("%-28s ", whereabouts());
	va_start(ap, format);
	vprintf(format, ap);
	va_end(ap);
	putchar('\n');
}

static void print_stack(void)
{
	void *frames[32];

	fflush(stdout);
	backtrace_symbols_fd(frames, backtrace(frames, 32), STDOUT_FILENO);
}

void sim_finding(const char *format, ...)
{
	const char *where = whereabouts();
	const int len = snprintf(report->finding, sizeof report->finding, "[%s] ",
				 where + strspn(where, " "));
	va_list ap;

	va_start(ap, format);
	vsnprintf(report->finding + len, sizeof report->finding - (size_t)len, format, ap);
	va_end(ap);
	if (sim_tracing)
		print_stack();
	_exit(SIM_EXIT_FINDING);
}

static void on_signal(int number)
{
	if (number == SIGVTALRM)
		sim_finding("no end after %d s of processor time", CPU_LIMIT_S);
	sim_finding("%s", number == SIGABRT ? "aborted, by an assertion or a sanitizer"
					    : strsignal(number));
}

__attribute__((weak)) void __asan_init(void);

static void catch_signals(void)
{
	static char stack[1 << 17];
	const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_ONSTACK};

	sigaction(SIGABRT, &action, NULL);
	sigaction(SIGVTALRM, &action, NULL);
	setitimer(ITIMER_VIRTUAL, &(struct itimerval){.it_value.tv_sec = CPU_LIMIT_S}, NULL);
	if (__asan_init) /* its report is better */
		return;
	sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof stack}, NULL);
	sigaction(SIGSEGV, &action, NULL);
	sigaction(SIGFPE, &action, NULL);
}

void sim_report_run(struct sim_report *shared)
{
	report = shared;
	catch_signals();
	/* Page faults for large blocks that come and go would take much of the time. */
	mallopt(M_MMAP_THRESHOLD, 32 << 20);
	mallopt(M_TRIM_THRESHOLD, 1 << 30);
	sim_schedule(report->seed, sim_run_main);
	report->digest = sim_digest();
	report->ended_at = sim_now();
	exit(0);
}
