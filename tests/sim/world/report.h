/* The options of a run, and what it reports to the process that started it. */
#ifndef TESTS_SIM_REPORT_H
#define TESTS_SIM_REPORT_H

#include "world/world.h"

#define SIM_COUNTERS_MAX 256
#define SIM_SETTINGS_MAX 32
#define SIM_EXIT_FINDING 1

struct sim_counter {
	const char *what; /* a constant, so it has the same address in both processes */
	uint64_t count;
};

/* In memory that both processes share. */
struct sim_report {
	uint64_t seed, digest, ended_at;
	char finding[4096];
	struct sim_counter counters[SIM_COUNTERS_MAX];
};

struct sim_options {
	const char *plant; /* or NULL */
	struct {
		const char *name;
		uint64_t value;
	} settings[SIM_SETTINGS_MAX];
	size_t setting_count;
};

extern struct sim_options sim_options;

void sim_counters_add(struct sim_counter all[SIM_COUNTERS_MAX], const char *what, uint64_t count);

/* Runs the report's seed in this process, fills in the rest, and exits. */
_Noreturn void sim_report_run(struct sim_report *report);

#endif
