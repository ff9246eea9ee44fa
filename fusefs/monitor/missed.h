/* Missed commits (walrepl/txn/missed.h), kept until an operator removes them.
 *
 *   DATA/.dqlitefs/missed/TIME-N.json   {"id": HEX, "name": DATABASE, "pid": N, "program": NAME, "at": TIME, "wal": PATH or null}
 *   DATA/.dqlitefs/missed/TIME-N-wal    the -wal, as its writer believed it to be
 *
 * A record of release 0.10.0 has no "id".
 */
#ifndef FUSEFS_MONITOR_MISSED_H
#define FUSEFS_MONITOR_MISSED_H

#include <jansson.h>
#include "walrepl.h"

#define FSD_MISSED_DIRECTORY "missed"

/* Logs a missed commit, keeps its -wal, and makes its record in memory. `state_fd` is DATA/.dqlitefs, and `data_path` is DATA.
 * Waits for the disk. [applier] */
void fsd_missed_keep(int state_fd, const char *data_path, const struct wrep_missed_commit *commit);

/* Moves the records in memory to the disk, as far as it takes them. [one thread at a time] */
void fsd_missed_store(int state_fd);

/* Appends all records to the array. False: their folder cannot be read, so some may be missing. [any thread] */
bool fsd_missed_load(int state_fd, json_t *records);

/* Returns a new array of at most 16 records. [any thread] */
json_t *fsd_missed_json(int state_fd);

#endif
