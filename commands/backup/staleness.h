/* Copies from a node that may lack the cluster's latest commits: how old they are, and what they must not replace. */
#ifndef COMMANDS_BACKUP_STALENESS_H
#define COMMANDS_BACKUP_STALENESS_H

#include <jansson.h>
#include <stdint.h>
#include <time.h>

struct fsd_staleness {
	bool is_stale;
	time_t current_at; /* a stale node has every commit made until then; 0: unknown */
};

/* Waits a few seconds until the node with the data directory `data` has all that the cluster has committed. A node that
 * does not answer is stale. Prints nothing. */
struct fsd_staleness fsd_staleness_ask(const char *data);

/* Does the node now have all that the cluster had committed before the call? Asks once. */
bool fsd_is_current(const char *data);

/* If the node is stale, prints that the new copy `shown` is only a rescue copy. */
void fsd_staleness_report(const struct fsd_staleness *s, const char *shown);

/* Sets "taken", and the mark of a stale node, in the list of a backup that was read at `read_at`. */
void fsd_staleness_date(const struct fsd_staleness *s, time_t read_at, json_t *list);

/* May a backup as of the Raft log index `index` replace the regular file `file`, which a stale node reads for that?
 * False after an error message. */
bool fsd_staleness_may_replace(const struct fsd_staleness *s, uint64_t index, const char *file);

/* May an export write into the directory `dir_fd`, whose name is `shown`? False after an error message. */
bool fsd_staleness_may_export(const struct fsd_staleness *s, int dir_fd, const char *shown);

#endif
