/* `dqlitefs run`: runs a command or a workload while its node serves, or only while it leads. */
#ifndef COMMANDS_SUPERVISE_RUN_RUN_H
#define COMMANDS_SUPERVISE_RUN_RUN_H

#include "supervise/base/workload.h"
#include "supervise/run/health.h"

struct fsd_run_address;

struct fsd_run_options {
	const char *mountpoint;
	struct fsd_workload *workload; /* `run` waits until it is found; NULL: there is a command */
	char **command;		       /* with room for a word after it */
	size_t words;
	/* For the command `dqlitefs address`: sets the addresses and the file of `out`. */
	void (*read_addresses)(const struct fsd_run_options *options, struct fsd_run_address *out);
	bool on_leader, on_change;
	uint64_t settle_ms, grace_ms;
	struct fsd_run_health_options health;
	unsigned failover_after; /* 0: never */
};

/* Supervises the command until a stop signal, or an exit that is final. Returns the exit code of `run`. [main thread] */
int fsd_run(const struct fsd_run_options *options);

#endif
