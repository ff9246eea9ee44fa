/* The health check of `dqlitefs run`, with the rules of Docker's HEALTHCHECK. [main thread] */
#ifndef COMMANDS_SUPERVISE_RUN_HEALTH_H
#define COMMANDS_SUPERVISE_RUN_HEALTH_H

#include "supervise/run/process.h"

#define FSD_HEALTH_TIMEOUT_MS 5000 /* the default of --health-timeout */

struct fsd_run_health_options {
	const char **argv; /* NULL: there is no check */
	uint64_t interval_ms, timeout_ms, start_period_ms;
	uint64_t start_period_max_ms; /* writes to the mount extend the start period up to this */
	unsigned retries;
};

/* The state for one instance of the command. Times are by rlog_clock_ms(). */
struct fsd_run_health {
	const struct fsd_run_health_options *options;
	uint64_t began_ms;
	uint64_t counts_from_ms; /* the start period's end: earlier failures do not count */
	uint64_t last_ms;	 /* when the current check began, or the last one ended */
	uint64_t
		heard_ms; /* when a check could last print its errors; the start period limits that */
	uint64_t activity;  /* as last observed */
	uint64_t passed_ms; /* when the last check began that has passed; or 0 */
	bool is_fixed;	    /* writes do not extend this start period */
	unsigned misses;    /* in a row */
	bool has_passed; /* in this start period, or before one that has had no failure; true without a check */
};

/* Returns the program and arguments of a --health command, as a new list (strv.h); NULL after an error message. */
const char **fsd_run_health_parse(const char *command);

/* The initial state of the health checks, for a command that has just started. */
struct fsd_run_health fsd_run_health_begin(const struct fsd_run_health_options *options);

/* Begins another start period, as for a part that has restarted, unless no check has passed since the last one began.
 * `may_extend`: writes to the mount extend it. */
void fsd_run_health_excuse(struct fsd_run_health *h, bool may_extend);

/* `activity` changes while programs write to the mount. In the start period, each change begins that period again. */
void fsd_run_health_observe(struct fsd_run_health *h, uint64_t activity);

/* The time until fsd_run_health_advance() would start a check, or end one that takes too long; UINT64_MAX without checks. */
uint64_t fsd_run_health_wait_ms(const struct fsd_run_health *h, const struct fsd_run_processes *p);

/* Starts, times out or judges a check, and never waits. Returns a constant that says why the command is unhealthy, or NULL. */
const char *fsd_run_health_advance(struct fsd_run_health *h, struct fsd_run_processes *p);

#endif
