/* Who may write to a database file, and in which kind of transaction. Callers unlock by wrep_txn_unlock(). */
#ifndef WALREPL_TXN_WRITER_H
#define WALREPL_TXN_WRITER_H

#include <errno.h>
#include "db/db.h"
#include "guarded.h"
#include "kind/role.h"

/* A write of `len` bytes at `off`; or, with `bytes` NULL and `len` 0, a truncation to `off`. */
struct wrep_write {
	struct wrep_file *file;
	const void *bytes;
	size_t len;
	uint64_t off;
	struct wrep_op *op;
	bool only_grows;  /* a truncation of a regular file that leaves a longer file as it is */
	bool is_by_proxy; /* a truncation that counts as SQLite's, whatever its handle (proxy.h) */
	enum wrep_hold listed_lock; /* if it is known, as by wrep_writer_find_lock() */
};

/* The request has changed nothing, and is repeated after wrep_writer_find_lock(). */
#define WREP_LOCK_UNKNOWN (-EL2HLT)

/* Makes the request a writer of the transaction, which begins if there is none.
 *   0             the change may go into the overlay
 *   WREP_AGAIN    an earlier transaction commits first; or it is a copy, and others have the database open
 *   -EBUSY        they have not closed it; -EROFS: this node may not write; WREP_LOCK_UNKNOWN; -errno */
int wrep_writer_admit(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* Is the change SQLite's? Gathers the evidence for kind/role.h. Gives the handle no role. */
bool wrep_writer_is_sqlite(struct wrep_db *db, const struct wrep_write *w,
			   enum wrep_purpose purpose) REQUIRES(db->lock);
/* Looks the lock of a process that hides its descriptors up in the list of all locks. Reading that list can take seconds,
 * and the Raft loop needs the database's lock. */
void wrep_writer_find_lock(struct wrep_db *db, struct wrep_write *w) EXCLUDES(db->lock);
/* As wrep_writer_admit() for an open, which begins a copy if `flags` has O_TRUNC. */
int wrep_writer_admit_open(struct wrep_db *db, int flags, struct wrep_op *op) REQUIRES(db->lock);
/* Updates the transaction after a write has failed. Returns `error` or WREP_AGAIN. May set `forget_file` of its op. */
int wrep_writer_failed(struct wrep_db *db, const struct wrep_write *w, int error)
	REQUIRES(db->lock);
/* Aborts the handle's unjournaled transaction, or its upload of a database, after a request has failed. Returns as
 * wrep_file_refuse_request(). */
bool wrep_writer_request_failed(struct wrep_db *db, const struct wrep_handle *handle)
	REQUIRES(db->lock);
/* Notes that a write in an UNDONE transaction restores what the database file holds. */
void wrep_writer_restored(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);

#endif
