/* The reports of `dqlitefs run` to its daemon: see daemon/app/application.h. */
#ifndef COMMANDS_SUPERVISE_RUN_REPORT_H
#define COMMANDS_SUPERVISE_RUN_REPORT_H

#include "base/application.h"
#include "client/client.h"

enum fsd_run_reply {
	FSD_RUN_NO_REPLY,
	FSD_RUN_NOTED,
	FSD_RUN_HANDS_OVER, /* leadership is about to go to another node */
	FSD_RUN_DENIED,	    /* this user may not report */
	FSD_RUN_NOT_UNDERSTOOD,
};

/* Begins as all zeros, except for the first three fields. */
struct fsd_run_reporter {
	struct fsd_query *query;
	uint32_t id;
	json_t *const *proof; /* where the fact of prover.h is, which may be NULL */
	struct fsd_application_report sent;
	uint64_t next_ms;
	uint32_t ticket;	  /* changes when the node wants a new proof */
	enum fsd_run_reply reply; /* to the last report */
};

/* Sends the report if it is new or due, and sets `reply`. The next call may be `busy_ms` late. A refusal is printed once. */
void fsd_run_report(struct fsd_run_reporter *r, const struct fsd_application_report *report,
		    uint64_t busy_ms);

#endif
