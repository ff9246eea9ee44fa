/* Missed commits (walrepl/txn/missed.h), kept until an operator removes them.
 *
 *   DATA/.dqlitefs/missed/TIME-N.json   {"name": DATABASE, "pid": N, "program": NAME, "at": TIME, "wal": PATH or null}
 *   DATA/.dqlitefs/missed/TIME-N-wal    the -wal, as its writer believed it to be
 */
#ifndef FUSEFS_MONITOR_MISSED_H
#define FUSEFS_MONITOR_MISSED_H

#include <jansson.h>
#include "walrepl.h"

#define FSD_MISSED_DIRECTORY "missed"

/* Logs and stores a missed commit. If that fails, it is remembered until the daemon ends. `state_fd` is DATA/.dqlitefs, and
 * `data_path` is DATA. Waits for the disk. [applier] */
void fsd_missed_keep(int state_fd, const char *data_path, const struct wrep_missed_commit *commit);

/* Returns a new array of at most 16 records. [any thread] */
json_t *fsd_missed_json(int state_fd);

#endif
