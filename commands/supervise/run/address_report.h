/* What the `run` of `dqlitefs address` reports to its node, on the leader and elsewhere: daemon/app/address.h. [main thread] */
#ifndef COMMANDS_SUPERVISE_RUN_ADDRESS_REPORT_H
#define COMMANDS_SUPERVISE_RUN_ADDRESS_REPORT_H

#include <jansson.h>
#include <limits.h>
#include <time.h>
#include "address/survey.h"
#include "supervise/run/run.h"

/* Begins as all zeros. */
struct fsd_run_address {
	struct fsd_survey survey; /* without addresses, the command line or its file is invalid */
	char config[PATH_MAX];	  /* that file, or "" */
	struct timespec config_changed;
	uint64_t config_due_ms;
	json_t *report; /* or NULL */
};

/* Brings the survey and the report up to date, and logs a new problem. `is_idle`: the command does not run. */
void fsd_run_address_update(struct fsd_run_address *h, const struct fsd_run_options *o,
			    bool is_idle);

void fsd_run_address_close(struct fsd_run_address *h);

#endif
