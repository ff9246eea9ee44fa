/* The command line. Each seed runs in a child process, so that it starts from the same state and may end anywhere. run.c
 * describes a run and has the fault model. */
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>
#include "world/plants.h"
#include "world/report.h"

#define JOBS_MAX 256
#define EXIT_USAGE 2

static const char usage[] =
	"usage: scripts/simulate [--seeds N] [--first S] [--seconds T] [OPTION...]\n"
	"       scripts/simulate --seed S [--trace] [OPTION...]\n"
	"\n"
	"Runs whole clusters with their applications in one process, one run for each seed.\n"
	"Exits with 1 on a finding, and prints the seed that repeats it.\n"
	"\n"
	"  --seeds N         run N seeds; 100, unless --seconds is given\n"
	"  --first S         begin with seed S; 1\n"
	"  --seconds T       begin no more seeds after T seconds of processor time\n"
	"  --seed S          run this seed alone\n"
	"  --trace           print its history\n"
	"  --plant FAULT     break one rule, which the checks should find\n"
	"  --plants          list those faults\n"
	"  --set NAME=N      fix a choice of the seed, such as nodes=3, faults=0 or seconds=30;\n"
	"                    single=1 mounts with --mode=single, and single=0 with the defaults;\n"
	"                    cluster-locks=1 adds --locks=cluster, and strict=0 --reads=fresh;\n"
	"                    reorders=1 reorders, splits and merges the writes to a -wal;\n"
	"                    tiebreaker=1 adds a tiebreaker, and settings=1 changes the cluster's\n"
	"                    settings; only seeds from 10000000 on choose these two by themselves;\n"
	"                    seeds from 4294967296 on remove backing files (removals=1)\n"
	"                    and rename databases (renames=1)\n"
	"  --jobs N          run N seeds at once; 1\n"
	"  --keep-going      do not stop at the first finding\n"
	"  --counts          print how often each kind of event happened\n";

static struct {
	uint64_t first, seeds, seconds, jobs;
	bool is_single, keeps_going, prints_counts;
} plan = {.first = 1, .jobs = 1};

static struct {
	uint64_t passed, failed, digest, simulated_ns;
	struct sim_counter counters[SIM_COUNTERS_MAX];
} total;

/* ---- options ---- */

static _Noreturn void refuse(const char *what, const char *text)
{
	fprintf(stderr, "simulate: %s: %s\n", what, text);
	exit(EXIT_USAGE);
}

static uint64_t number(const char *text, uint64_t least)
{
	char *end;
	uint64_t value;

	errno = 0;
	value = strtoull(text, &end, 10);
	if (errno || *end || *text < '0' || *text > '9' || value < least)
		refuse(least ? "not a positive number" : "not a number", text);
	return value;
}

static void list_plants(const struct sim_plant *p)
{
	for (; p->name; p++)
		printf("%-28s %s\n", p->name, p->breaks);
}

static bool has_plant(const struct sim_plant *p, const char *name)
{
	while (p->name && strcmp(p->name, name))
		p++;
	return p->name;
}

static void add_setting(const char *text)
{
	const char *equals = strchr(text, '=');

	if (!equals || sim_options.setting_count == SIM_SETTINGS_MAX)
		refuse(equals ? "too many settings" : "--set takes NAME=NUMBER", text);
	sim_options.settings[sim_options.setting_count].name =
		strndup(text, (size_t)(equals - text));
	sim_options.settings[sim_options.setting_count++].value = number(equals + 1, 0);
}

static void take_option(int option)
{
	switch (option) {
	case 'n':
		plan.seeds = number(optarg, 1);
		break;
	case 's':
		plan.is_single = true;
		plan.first = number(optarg, 0);
		break;
	case 'f':
		plan.first = number(optarg, 0);
		break;
	case 'T':
		plan.seconds = number(optarg, 1);
		break;
	case 'j':
		plan.jobs = number(optarg, 1) < JOBS_MAX ? number(optarg, 1) : JOBS_MAX;
		break;
	case 'p':
		if (!has_plant(sim_world_plants, optarg) && !has_plant(clients_plants, optarg))
			refuse("--plants lists no such fault", optarg);
		sim_options.plant = optarg;
		break;
	case 'P':
		list_plants(sim_world_plants);
		list_plants(clients_plants);
		exit(0);
	case 'S':
		add_setting(optarg);
		break;
	case 't':
		sim_tracing = true;
		break;
	case 'k':
		plan.keeps_going = true;
		break;
	case 'c':
		plan.prints_counts = true;
		break;
	default:
		fputs(usage, option == 'h' ? stdout : stderr);
		exit(option == 'h' ? 0 : EXIT_USAGE);
	}
}

static void parse(int argc, char **argv)
{
	static const struct option options[] = {
		{"seeds", 1, NULL, 'n'},   {"seed", 1, NULL, 's'},	 {"first", 1, NULL, 'f'},
		{"seconds", 1, NULL, 'T'}, {"jobs", 1, NULL, 'j'},	 {"plant", 1, NULL, 'p'},
		{"plants", 0, NULL, 'P'},  {"set", 1, NULL, 'S'},	 {"trace", 0, NULL, 't'},
		{"counts", 0, NULL, 'c'},  {"keep-going", 0, NULL, 'k'}, {"help", 0, NULL, 'h'},
		{NULL, 0, NULL, 0},
	};
	int option;

	while ((option = getopt_long(argc, argv, "h", options, NULL)) != -1)
		take_option(option);
	if (optind < argc)
		refuse("unexpected argument", argv[optind]);
	if (plan.is_single && plan.seeds)
		refuse("--seed and --seeds exclude each other", "use --first with --seeds");
	if (sim_tracing && !plan.is_single)
		refuse("--trace prints one run", "add --seed S");
	if (!plan.seeds)
		plan.seeds = plan.is_single ? 1 : plan.seconds ? UINT64_MAX : 100;
}

/* ---- runs ---- */

static uint64_t children_ms(void)
{
	struct rusage used;

	getrusage(RUSAGE_CHILDREN, &used);
	return (uint64_t)(used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1000 +
	       (uint64_t)(used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1000;
}

static pid_t begin_run(struct sim_report *report, uint64_t seed)
{
	pid_t pid;

	memset(report, 0, sizeof *report);
	report->seed = seed;
	fflush(stdout);
	pid = fork();
	if (pid < 0)
		refuse("cannot start a process", strerror(errno));
	if (pid == 0)
		sim_report_run(report);
	return pid;
}

static void print_finding(const struct sim_report *report, int status)
{
	printf("seed %" PRIu64 ": ", report->seed);
	if (*report->finding)
		printf("%s\n", report->finding);
	else
		printf("the run ended with status %#x\n", (unsigned)status);
	printf("  repeat: scripts/simulate --seed %" PRIu64 " --trace", report->seed);
	if (sim_options.plant)
		printf(" --plant %s", sim_options.plant);
	for (size_t i = 0; i < sim_options.setting_count; i++)
		printf(" --set %s=%" PRIu64, sim_options.settings[i].name,
		       sim_options.settings[i].value);
	putchar('\n');
}

static void end_run(const struct sim_report *report, int status)
{
	for (size_t i = 0; i < SIM_COUNTERS_MAX && report->counters[i].what; i++)
		sim_counters_add(total.counters, report->counters[i].what,
				 report->counters[i].count);
	total.digest += report->digest;
	total.simulated_ns += report->ended_at;
	total.passed += !status;
	total.failed += !!status;
	if (status)
		print_finding(report, status);
}

static bool wants_another(uint64_t begun)
{
	return begun < plan.seeds && (plan.keeps_going || !total.failed) &&
	       (!plan.seconds || children_ms() / 1000 < plan.seconds);
}

static void run_all(void)
{
	struct sim_report *reports = mmap(NULL, plan.jobs * sizeof *reports, PROT_READ | PROT_WRITE,
					  MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	pid_t pids[JOBS_MAX] = {0};
	uint64_t begun = 0;

	if (reports == MAP_FAILED)
		refuse("cannot share memory", strerror(errno));
	for (;;) {
		int status;
		pid_t ended;

		for (uint64_t i = 0; i < plan.jobs; i++)
			if (!pids[i] && wants_another(begun))
				pids[i] = begin_run(&reports[i], plan.first + begun++);
		ended = wait(&status);
		if (ended < 0)
			return;
		for (uint64_t i = 0; i < plan.jobs; i++) {
			if (pids[i] != ended)
				continue;
			pids[i] = 0;
			end_run(&reports[i], status);
		}
	}
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct sim_counter *)a)->what, ((const struct sim_counter *)b)->what);
}

static void print_counts(void)
{
	size_t count = 0;

	while (count < SIM_COUNTERS_MAX && total.counters[count].what)
		count++;
	qsort(total.counters, count, sizeof *total.counters, by_name);
	for (size_t i = 0; i < count; i++)
		printf("%10" PRIu64 "  %s\n", total.counters[i].count, total.counters[i].what);
}

int main(int argc, char **argv)
{
	parse(argc, argv);
	signal(SIGCHLD, SIG_DFL); /* an ignored one would hide the results */
	run_all();
	if (plan.prints_counts)
		print_counts();
	printf("digest %016" PRIx64 ", %" PRIu64 " simulated seconds\n", total.digest,
	       total.simulated_ns / 1000000000);
	printf("%" PRIu64 " passed, %" PRIu64 " failed\n", total.passed, total.failed);
	return total.failed ? SIM_EXIT_FINDING : 0;
}
