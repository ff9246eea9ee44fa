/* The replica's side of flocks.h. */
#ifndef WALREPL_FILE_FLOCK_H
#define WALREPL_FILE_FLOCK_H

#include "db/db.h"

/* After wrep_delegations_new(). 0 or -ENOMEM. */
int wrep_flocks_new(struct wrep *w);
/* Ends every call with -EIO. No lock held. */
void wrep_flocks_stop(struct wrep *w);
/* When the log and the applier have stopped: the locks let go of their files. */
void wrep_flocks_clear(struct wrep *w);
void wrep_flocks_free(struct wrep *w);

/* At each tick, and after each message about delegations. [raftlog's thread, no lock held] */
void wrep_flocks_tick(struct wrep *w);
void wrep_flocks_settle(struct wrep *w);

/* `op` is about to write the regular file `db`. False: its handle has lost its lock. db->lock held. */
bool wrep_flocks_admit_write(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* May the gathered writes of `db` be committed? Not if they were made under a lock that is lost. db->lock held. */
bool wrep_flocks_admit_commit(struct wrep_db *db);

#endif
