/* A database is created, removed, or gets other attributes. */
#ifndef WALREPL_NAMES_DATABASE_H
#define WALREPL_NAMES_DATABASE_H

#include "db/db.h"

/* Committed entries `buf`: the applier does to the files what they say, and ends the request of the application that
 * asked for it; takes `req`, which may be NULL. [raftlog's thread] */
void wrep_create_queue(struct wrep_db *db, struct rlog_buf *buf, struct rlog_request *req);
void wrep_unlink_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		       struct rlog_request *req);
void wrep_setattr_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
			struct rlog_request *req);
/* The CREATE entry of a file that the manifest names comes again. If a rename's manifest has named the file before any
 * snapshot synced it, its owner and mode are set again. The later SETATTR entries follow. [raftlog's thread] */
void wrep_create_redo(struct wrep_db *db, struct rlog_buf *buf);
/* It is removed, as the log says: no entry finds it any more. [raftlog's thread] */
void wrep_db_unlinked(struct wrep_db *db);
/* Logs that a committed SETATTR of the file or directory `name` has failed with `rc`, if it has. */
void wrep_attr_report(struct wrep *w, const char *name, int rc);

#endif
