/* Applies Raft log entries to the files of a base, without a mount and without peers. */
#ifndef COMMANDS_REPLAY_H
#define COMMANDS_REPLAY_H

#include <jansson.h>
#include <stddef.h>
#include <stdint.h>
#include "backup/tree/staging.h"
#include "backup/tree/top.h"
#include "client/progress.h"
#include "raftlog.h"

struct fsd_replay {
	const struct fsd_staging *staging; /* has a base (feed.h) */
	uint64_t term;			   /* of the entry `first` */
	/* Adds the entries with rlog_compose_add(). Returns 0 or -errno. */
	int (*add_entries)(void *ctx, struct rlog_composing *log);
	void *ctx;
	bool is_quiet; /* files were omitted on purpose, so the node's warnings about them mean nothing */
	uint64_t first, last;	       /* the log has the entries after `first`, up to `last` */
	struct fsd_progress *progress; /* or NULL */
	struct fsd_saved_top top;      /* in: that of the base; out: as of `last` */
	/* NULL unless the base omits files. Otherwise a set, which gets the paths that the result lacks. */
	json_t *omitted;
	size_t databases, files;  /* out; an empty file is no database */
	uint64_t restore_began_s; /* out: as fsd_maintenance_restore_began() */
	bool has_torn_database;	  /* out: its size does not fit its header */
};

/* Applies the entries to the base, makes its links real ones, and removes all that is no file of the mount. Each file then has the
 * checksum that its last entry names, or is absent and in `r->omitted`. 0, or -errno after an error message. */
int fsd_replay(struct fsd_replay *r);

#endif
