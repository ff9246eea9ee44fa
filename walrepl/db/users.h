/* The applications that have a database open. All functions: db->lock held. */
#ifndef WALREPL_DB_USERS_H
#define WALREPL_DB_USERS_H

#include "db/db.h"
#include "guarded.h"
#include "kind/role.h"

/* Are there any who would lose it if it was renamed? Takes the lock. */
bool wrep_users_keep(struct wrep_db *db);
/* Has a program on this node made or written the regular file, and not closed it yet? */
bool wrep_users_are_copying(const struct wrep_db *db) REQUIRES(db->lock);
/* An open of the database file by an application begins, and ends. True: it was the last. */
void wrep_users_add(struct wrep_db *db, int flags) REQUIRES(db->lock);
bool wrep_users_remove(struct wrep_db *db) REQUIRES(db->lock);
/* All lose it: their descriptors are of a former incarnation. */
void wrep_users_lose(struct wrep_db *db) REQUIRES(db->lock);
/* One of them writes page 1. SQLite remembers that page's change counter even if the write or its commit fails. */
void wrep_users_note_header(struct wrep_db *db) REQUIRES(db->lock);
/* One of them has looked for the -journal or the -wal of the empty file, as SQLite does before it takes a writer's lock. */
void wrep_users_note_sqlite(struct wrep_db *db) REQUIRES(db->lock);
/* Gives the handle a role, or takes it away, and keeps the counts. The handle is not revoked, and may be NULL. */
void wrep_users_set_role(struct wrep_db *db, struct wrep_handle *handle, enum wrep_role role,
			 bool has) REQUIRES(db->lock);
/* The thread has opened the database read-only as `handle`. NULL: the noted handle is gone. */
void wrep_users_note_reader(struct wrep_db *db, const struct wrep_handle *handle, pid_t tid)
	REQUIRES(db->lock);
/* Is it open, and only by byte writers? They cache no pages, so they outlast another node's copy. */
bool wrep_users_only_write_bytes(const struct wrep_db *db) REQUIRES(db->lock);
/* May another handle than `own`, which may be NULL, be an SQLite connection? */
bool wrep_users_have_other_sqlite(const struct wrep_db *db, const struct wrep_handle *own)
	REQUIRES(db->lock);
/* Is it a regular file, or an empty one of which that is not known? Then it gets no write fence, which would block their
 * own locks. */
bool wrep_users_lack_sqlite(const struct wrep_db *db) REQUIRES(db->lock);

/* The process of that thread; 0 of 0, a thread of another pid namespace. */
pid_t wrep_users_process_of(struct wrep_db *db, pid_t tid);
/* What the process of that thread has of the file. Needs no lock. */
enum wrep_hold wrep_hold_of(struct wrep *w, pid_t tid, struct wrep_file *file);
/* Is that thread's process seen to hold a lock on this byte of the database? */
bool wrep_users_lock_byte(struct wrep_db *db, pid_t tid, uint32_t off) REQUIRES(db->lock);
/* May it have the database open? With `needs_lock`: is it seen to hold SQLite's SHARED lock too? */
bool wrep_users_include(struct wrep_db *db, pid_t tid, bool needs_lock) REQUIRES(db->lock);
/* That thread's process has it open. */
void wrep_users_know(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* Is it certain that the process of that thread has not the database open? SQLite opens a database before it goes by its
 * side files. So this program is none, or has another file open that was called so before: one that was replaced or removed,
 * or of the directory beneath the mount, or of a mount that has ended. */
bool wrep_users_is_stranger(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* May that process write or end the -journal for another database? It is a stranger, or it has reopened the database
 * beside a writer of a previous one (db/previous.h). */
bool wrep_users_may_mistake(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* The thread was refused the -shm. Its next open of it is a retry, for which the second function returns true. */
void wrep_users_refuse(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
bool wrep_users_retries(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* A line now and then: it was refused `what`. */
void wrep_users_log_stranger(struct wrep_db *db, pid_t tid, const char *what) REQUIRES(db->lock);

/* ---- copiers ------------------------------------------------------------------------------------ */

/* Processes that may have copied a file while other nodes wrote it.
 *
 * mv(1) moves a file out of the mount by reading it and removing it. A node that does not lead shows what was committed a
 * moment later, or much later behind a reader; the removal acts on the newest version, on all nodes. That would destroy
 * acknowledged commits which the copy lacks. So such a node notes the version that a process finds when it opens the file for
 * reading only. It refuses the removal if another node has committed a later version, and the Raft log does so for the commits
 * that this node does not know yet. That is told once, and the process's next open counts anew.
 */

/* The thread `tid` of an application opens the database, or the regular file, with these flags. `may_lag`: the files
 * may lack a commit. 0 or -ENOMEM. */
int wrep_copiers_open(struct wrep_db *db, pid_t tid, int flags, bool may_lag) REQUIRES(db->lock);
/* The version that the state has come to is another node's commit. */
void wrep_copiers_outdate(struct wrep_db *db) REQUIRES(db->lock);
/* The thread `tid` removes it. 0; -EBUSY, with a line. If its process may have copied the file, `*version_below` gets the
 * limit for the precondition of the UNLINK. */
int wrep_copiers_admit_removal(struct wrep_db *db, pid_t tid, uint64_t *version_below)
	REQUIRES(db->lock);
/* A snapshot transfer has retired the file. Its copiers wait under its ID. These three take w->lock. */
void wrep_copiers_save(struct wrep_db *db);
/* A snapshot or its CREATE entry has just brought the file, which gets the copiers that wait for it. */
void wrep_copiers_inherit(struct wrep_db *db);
/* The files that were created up to entry `index`, and have not come back, are gone. */
void wrep_copiers_drop_saved(struct wrep *w, uint64_t index);
/* The last reference is gone. */
void wrep_copiers_free(struct wrep_db *db) REQUIRES(db->lock);

#endif
