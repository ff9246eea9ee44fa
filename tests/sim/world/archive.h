/* An archive in memory: a base, and the entries behind it. */
#ifndef TESTS_SIM_ARCHIVE_H
#define TESTS_SIM_ARCHIVE_H

#include "world/world.h"

/* A fiber of no node. While the trouble lasts it follows one node after another, as `dqlitefs archive` does. */
void sim_archiver_main(void *unused);
/* Adds the last entries. All nodes serve, and nothing is written any more. */
void sim_archiver_finish(void);

/* Writes the base into the caller's empty data directory, and composes a log for node `id` beside it. Returns the
 * cluster's id, or 0 if this run has no archive. */
uint64_t sim_archive_restore(uint64_t id, const char *address);

#endif
