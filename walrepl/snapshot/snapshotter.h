/* Takes snapshots, which make the files durable so that the Raft log can be compacted. */
#ifndef WALREPL_SNAPSHOT_SNAPSHOTTER_H
#define WALREPL_SNAPSHOT_SNAPSHOTTER_H

#include <stdint.h>
#include "base/work.h"
#include "db/db.h"

int wrep_snapshotter_new(struct wrep *w);   /* before raftlog opens */
int wrep_snapshotter_start(struct wrep *w); /* and after */
void wrep_snapshotter_stop(struct wrep *w); /* no manifest is written after it */
void wrep_snapshotter_free(struct wrep *w);
void wrep_snapshotter_wake(
	struct wrep *w); /* to trim the idle ones; any lock but the snapshotter's may be held */
/* Makes the request wait until the manifest no longer needs the -wal of `db`. WREP_AGAIN; -EIO: the
 * node stops; -ENOMEM. No lock held. */
int wrep_snapshotter_free_wal(struct wrep_db *db, struct wrep_op *op);
/* Counts a delivered entry of that many bytes towards the next snapshot. */
void wrep_snapshotter_delivered(struct wrep *w, size_t bytes);
/* Notes that an archiver has read the entries before `next`. [any thread] */
void wrep_snapshotter_archived(struct wrep *w, uint64_t next);
/* Take a snapshot now; waits until it is taken. 0, -EAGAIN (this node is not whole itself),
 * -ETIMEDOUT, -errno. */
int wrep_snapshotter_take(struct wrep *w, unsigned timeout_ms);
/* Holds a snapshot for a peer: until wrep_snapshotter_unhold(), which is due whatever this returns,
 * only a requested one replaces it. A fresh one is taken, so that little has to be applied again.
 * But while another peer fetches, or just has, both get the same, because that peer needs the log
 * from there on. Waits, and returns, as wrep_snapshotter_take(). */
int wrep_snapshotter_hold(struct wrep *w, unsigned timeout_ms);
/* `needs_log`: the holder goes on to read the log after that snapshot. */
void wrep_snapshotter_unhold(struct wrep *w, bool needs_log);
/* Drops a snapshot that is under way, because the databases are about to be replaced. */
void wrep_snapshotter_void(struct wrep *w);

#endif
