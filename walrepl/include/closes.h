/* Closing an SQLite connection beside another thread's transaction.
 *
 * A close ends all POSIX locks of its process on the file. SQLite checks that there are none, releases its mutex, and calls
 * close(2). The kernel drops the locks only after FLUSH has returned, and by then another thread may have taken one.
 *
 * With cluster locks the daemon keeps that lock (locks.h). Otherwise SQLite's handles get no FLUSH, which leaves the window of a
 * local disk. Other requests then do the work of FLUSH:
 *
 *	a regular file		each write commits
 *	a copy, patch or cut	each change commits or is refused, from the first one that SQLite would not make
 *	SQLite, no journal	the fstat(2) before its close waits for the commit
 *	anything left		RELEASE commits it, unless its writer was cut short
 *
 * No lock held. [any thread]
 */
#ifndef WALREPL_CLOSES_H
#define WALREPL_CLOSES_H

#include "walrepl.h"

/* Should a new handle with these flags get no FLUSH? If the kernel can do that, the host sets its `closes_unseen`. */
bool wrep_close_must_be_unseen(struct wrep_file *f, int flags);

/* Has a commit made a database of the file that `handle` still writes as a regular one, or does it still copy a side file? Then
 * its mappings go on. */
bool wrep_handle_still_uploads(struct wrep_file *f, const struct wrep_handle *handle);

/* Is it a copied database that no other handle may use as SQLite, so that `handle` may continue its upload with `len`
 * bytes? False for what may be a page of SQLite's. */
bool wrep_handle_may_upload(struct wrep_file *f, const struct wrep_handle *handle, size_t len);

/* Were writes of `handle` to a regular file discarded? Each later write and fsync through it then fails, until its close. */
bool wrep_handle_is_broken(struct wrep_file *f, const struct wrep_handle *handle);

/* Is it open, and only by writers that cannot be SQLite? Their writes may wait for the applier, as those to a regular file. */
bool wrep_file_is_uploading(struct wrep_file *f);

/* Commits what idle connections without a journal and without fsync have left for their close, and waits for that. Call it only
 * before the node gives up writing: a connection may also pause within a transaction, which a local disk would then keep too. */
void wrep_commit_idle_writers(struct wrep *w);

/* With cluster locks, a transaction without a journal and without fsync commits before its writer's lock call gives EXCLUSIVE up.
 * The first function tells whether the call is such a one. The second commits, and returns as wrep_file_sync(). The call then
 * takes effect, but fails if the commit has: SQLite reports that as the result of COMMIT. */
struct wrep_lock_request;
bool wrep_unlock_commits(const struct wrep_lock_request *r);
int wrep_unlock_commit(const struct wrep_lock_request *r, struct wrep_op *op);

/* May an application's request for the attributes have to wait? The kernel must not keep them meanwhile. The host asks
 * this whenever it hands them out, which tells that a connection may have begun anew (txn/fate.h). */
bool wrep_stat_may_wait(struct wrep_file *f);
/* May the kernel keep the modification time in `st`? Not while a commit is on its way into the database file: that then shows
 * its backing file's time, and the change to the commit's time is not announced. */
bool wrep_stat_time_may_be_kept(struct wrep_file *f, const struct stat *st);
/* One attempt (requests.h) of a stat that may wait for a commit. The host answers with the attributes, whatever the result. */
int wrep_stat_wait(struct wrep_file *f, struct wrep_op *op);

#endif
