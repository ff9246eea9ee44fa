/* The reader's side of fresh reads: this node confirms a database's version once no new read can see an older one.
 *
 * That is so when the version is published. With a rollback journal it is also so while the daemon *bars* the database:
 * it holds SQLite's PENDING lock, which admits no new reader, until the files show every version that was delivered. So
 * an old reader does not hold up the writer.
 *
 * The connections of one process share SQLite's SHARED lock, and pass PENDING while one of them reads. So where a database
 * is open more than once, short readers are waited for, and the bar begins only after WREP_CONFIRM_AGAIN_MS.
 *
 * PENDING keeps no reader out in WAL mode, and the daemon cannot get it beside a writer that has lost its delegation. With strict
 * reads and cluster locks it then *shuts* the database after the same time: it refuses the first lock of each new transaction itself.
 * Once the applier gets on again, the node confirms one more version for every two that it applies, so that the files catch up.
 */
#ifndef WALREPL_FRESH_READER_H
#define WALREPL_FRESH_READER_H

#include "base/wrep.h"
#include "db/db.h"
#include "fresh/confirmations.h"
#include "guarded.h"

/* Does a read that begins now see everything that was delivered, or wait until it does? */
bool wrep_reader_is_current(const struct wrep_db *db) REQUIRES(db->lock);

/* Is the database shut? That ends when its files show all that the node has confirmed. */
static inline bool wrep_reader_is_shut(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->local.version < db->extra->shut_until && !wrep_db_is_current(db);
}

/* Does the daemon keep new readers out until the files show everything that was delivered? */
static inline bool wrep_reader_is_kept_out(const struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_db_is_barred(db) ||
	       (wrep_reader_is_shut(db) && db->extra->shut_until >= db->state.version);
}

/* Answers a writer that waits for a confirmation, after the version of the database or of its files has risen. */
void wrep_reader_review(struct wrep_db *db) REQUIRES(db->lock);

/* The applier calls the next eight, with no lock held. */

/* Confirms to a waiting writer the version after db->local.version, which applications here see already. */
void wrep_reader_published(struct wrep_db *db);
/* Tells a waiting writer that another piece of a large transaction is done, so that it goes on waiting. */
void wrep_reader_progress(struct wrep_db *db);
/* Keeps new readers out of the database if this node wants fresh reads: it bars or shuts it. Its transaction has waited
 * `busy_ms` for applications. */
void wrep_reader_bar(struct wrep_db *db, uint64_t busy_ms);
/* Notes that an application's lock has just kept a transaction out. */
void wrep_reader_note_lock(struct wrep_db *db);
/* Lets new readers into the database again if its files have caught up, or if `gives_up`: they will not do so soon, so the
 * node is stale. Where it can, the daemon shuts the database instead. */
void wrep_reader_unbar(struct wrep_db *db, bool gives_up);
/* Makes the node stale when the first open of a database passes a deferred transaction: no writer has waited for that. */
void wrep_reader_overtakes(struct wrep_db *db);
/* Makes the reads of connections fail if wrep_db_shows_old_rows(). Call it once the missing commit is given up. */
void wrep_reader_revoke_removed(struct wrep_db *db);
/* Lets new readers into all databases again, because the disk is full, and any of them may wait behind what has no room. */
void wrep_readers_unbar_all(struct wrep *w);

/* Answers a writer's repeated question with WREP_FRESH_LOCKED, if an application's lock keeps the commit out of that
 * database. No lock held. */
void wrep_reader_excuse(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note);

/* Answers a WREP_FRESH_CONFIRM of a database's content, now or once the version shows. False: that
 * version has not been delivered here. No lock held. [raftlog's thread] */
bool wrep_reader_asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note);

/* ---- names -------------------------------------------------------------------------------------- */

/* This node confirms another node's change to a name that its kernel may keep (gate.h).
 *
 * It answers when the applier has carried the change out and the host has expired the kernel's names. The expiry needs
 * the kernel's lock on a directory, and an application may hold that lock while its own change waits for the asking
 * node. So the expiry is waited for only briefly. No path depends on it: the kernel keeps no name of a directory, and the host
 * answers ESTALE for the previous name of a database. The exception is a removed database that applications still have
 * open. If its name does not expire in time, the node declares itself stale before it answers.
 */

/* Answers a WREP_FRESH_CONFIRM with WREP_SUBJECT_NAMES, once the change shows. No lock held. [raftlog's thread] */
void wrep_fresh_names_asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note);

#endif
