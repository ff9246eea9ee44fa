/* Does the command of `dqlitefs run` hold file handles that can never work again? Each function may ask the daemon. */
#ifndef COMMANDS_SUPERVISE_RUN_HANDLES_H
#define COMMANDS_SUPERVISE_RUN_HANDLES_H

#include "client/client.h"

/* Begins as all zeros, except for the query. The owner releases `searched`. */
struct fsd_run_handles {
	struct fsd_query *query;
	uint64_t mount;	  /* the daemon's number for the command's mount; 0: not known */
	json_t *searched; /* the daemon's answer at the last search for revoked files */
	uint64_t
		found_ticks; /* since when every search has found something; 0: the last one has not */
	uint64_t next_look_ms, search_again_ms;
};

/* Notes the daemon's present mount. Call it just before the command starts. */
void fsd_run_handles_begin(struct fsd_run_handles *h);

/* Has the daemon restarted since fsd_run_handles_begin()? */
bool fsd_run_handles_are_of_previous_mount(struct fsd_run_handles *h);

/* A constant that says why the command `child` has to start again now, or NULL. */
const char *fsd_run_handles_look(struct fsd_run_handles *h, pid_t child);

/* Did the last look find revoked files on this node? The next one should then not be late. */
bool fsd_run_handles_are_suspect(const struct fsd_run_handles *h);

#endif
