/* The applier's work for another node's transaction over one database. */
#ifndef WALREPL_APPLY_APPLY_TRANSACTION_H
#define WALREPL_APPLY_APPLY_TRANSACTION_H

#include "db/db.h"
#include "db/spool.h"

/* The transaction of entry `index` took effect. Takes `spool`, which may be NULL. No lock held. [raftlog's thread] */
void wrep_apply_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		      struct wrep_spool *spool, bool changes_nothing);

#endif
