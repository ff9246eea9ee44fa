/* Applies the Raft log of a data directory to its files, without a mount and without peers. */
#ifndef COMMANDS_REPLAY_H
#define COMMANDS_REPLAY_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "backup/tree/top.h"
#include "client/progress.h"

struct fsd_replay {
	const char *dir;	       /* the data directory */
	const char *log;	       /* its log, by rlog_compose() */
	uint64_t cluster_id;	       /* as there */
	uint64_t first, last;	       /* the log has the entries after `first`, up to `last` */
	struct fsd_progress *progress; /* or NULL */
	struct fsd_saved_top top;      /* in: that of the base; out: as of `last` */
	/* NULL unless the base omits files. Otherwise a set, which gets the paths that the result lacks. */
	json_t *omitted;
	size_t databases, files;  /* out; an empty file is no database */
	uint64_t restore_began_s; /* out: as fsd_maintenance_restore_began() */
	bool has_torn_database;	  /* out: its size does not fit its header */
};

#define FSD_REPLAY_NODE 1u
#define FSD_REPLAY_ADDRESS "127.0.0.1:1" /* nobody is told */

/* Applies the Raft log of the data directory `r->dir` to its files, and makes its links real ones. Each file then has the
 * checksum that its last entry names, or is absent and in `r->omitted`. 0, or -errno after an error message. */
int fsd_replay(struct fsd_replay *r);

#endif
