/* A database gets another name. */
#ifndef WALREPL_NAMES_RENAME_H
#define WALREPL_NAMES_RENAME_H

#include "base/work.h"
#include "db/db.h"
#include "record/entry.h"

void wrep_rename_delivered(struct wrep_db *db, uint64_t index, const struct wrep_entry *e,
			   struct rlog_buf *buf, struct rlog_request *req);
/* Begins the RENAME entry from `from` to `to` with its precondition; `db_id` is the caller's to set. `flags`: RENAME_NOREPLACE
 * or 0. Returns as wrep_assume_source(). */
int wrep_rename_entry(struct wrep *w, const char *from, const char *to, unsigned flags,
		      struct wrep_entry *e);
/* Submits that entry for `db`, after its writes and when nobody has it open as a database. As wrep_rename(). No lock held. */
int wrep_db_rename(struct wrep_db *db, const struct wrep_entry *e, struct wrep_op *op);

#endif
