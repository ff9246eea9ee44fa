/* Fresh reads, as far as the host takes part: a request that resolves a name first catches up with the cluster.
 * Any thread may call these functions, with no lock of walrepl held. */
#ifndef WALREPL_READS_H
#define WALREPL_READS_H

#include "walrepl.h"

/* Do requests catch up at all? Not with eventual reads, or while the node is not ready. */
bool wrep_catches_up(struct wrep *w);

/* Can another node change what `path` leads to? False for the side files of databases and for local files. */
bool wrep_name_is_shared(struct wrep *w, const char *path);
/* May other nodes already show the directory under another name? Otherwise a lookup that finds it need not catch up. */
bool wrep_dir_may_have_moved(struct wrep *w, const char *path);

/* Waits until this node shows every name change that was committed before the call, and the content of the file at
 * `path` unless that is "". It waits while the node makes progress. Returns 0; WREP_PENDING; or -ETIMEDOUT: no leader answers
 * or the applier is stuck. Then the node has declared itself stale, and the host serves what it has. `done` gets 0 or
 * -ETIMEDOUT, on the applier or on raftlog's thread. */
int wrep_catch_up(struct wrep *w, const char *path, struct wrep_op *op);
/* As wrep_catch_up(), for a file that a request has reached without a lookup. */
int wrep_catch_up_file(struct wrep_file *f, struct wrep_op *op);

/* Has the applier put off a change, for example because of an application's lock? */
bool wrep_is_held_up(struct wrep *w);

/* Why this node is stale. Only a stale node answers with old data. */
enum wrep_staleness {
	WREP_NOT_STALE,
	WREP_STALE_BY_OPTION,
	WREP_STALE_NO_LEADER,
	WREP_STALE_CATCHING_UP,
	WREP_STALE_NO_SPACE,
	WREP_STALE_LATE,     /* it has not confirmed a commit in time */
	WREP_STALE_NO_LEASE, /* the leader has not renewed its read lease */
	WREP_STALE_GAVE_UP,  /* a request has given up waiting for the cluster */
	WREP_STALE_LOCKED,   /* an application's lock keeps a change out */
	WREP_STALE_STOPPING,
};

struct wrep_reads_status {
	enum wrep_staleness staleness;
	enum wrep_staleness last_cause; /* why it last had to catch up; never WREP_NOT_STALE */
	/* How often, and for how long in all, it has been stale. It starts stale. It was fresh all the time between two
	 * statuses if the first is WREP_NOT_STALE and both have the same `stale_periods`. */
	uint64_t stale_periods, stale_ms;
	/* Its files have every commit that is older than this, also with eventual reads. 0: it has never caught up. */
	uint64_t age_ms;
	uint64_t waits;	   /* changes of this node that have waited for a reader's node */
	uint64_t timeouts; /* how often such a node has not confirmed one in time */
	unsigned late_count;
	uint64_t late[RLOG_MEMBERS_MAX]; /* the nodes that this one does not wait for now */
};

void wrep_reads_status(struct wrep *w, struct wrep_reads_status *out);

/* May a lookup have found the result of another node's rename that the host has yet to be told of? [any thread] */
bool wrep_rename_is_unannounced(struct wrep *w);
/* Did the file's last rename replace another file? An exchange does not. [any thread] */
bool wrep_file_has_replaced(struct wrep_file *f);

#endif
