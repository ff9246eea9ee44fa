/* The applications that have a database open. All functions: db->lock held. */
#ifndef WALREPL_DB_USERS_H
#define WALREPL_DB_USERS_H

#include "db/db.h"
#include "guarded.h"
#include "kind/role.h"

/* Is the database open by applications whose handles a rename would revoke? Takes the lock. */
bool wrep_users_keep(struct wrep_db *db);
/* Has a program on this node made or written the regular file, and not closed it yet? */
bool wrep_users_are_copying(const struct wrep_db *db) REQUIRES(db->lock);
/* Count an application's open of the database file, and its release. True: it was the last. */
void wrep_users_add(struct wrep_db *db, int flags) REQUIRES(db->lock);
bool wrep_users_remove(struct wrep_db *db, const struct wrep_handle *handle) REQUIRES(db->lock);
/* Notes that the process of `handle->opener` has the database open, until that handle is released or revoked. */
void wrep_users_note_opener(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);
/* How many of those handles the process of thread `tid` has. */
unsigned wrep_users_count_opens(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* Forgets all opens, after their handles were revoked. */
void wrep_users_lose(struct wrep_db *db) REQUIRES(db->lock);
/* Notes an application's write of page 1. SQLite remembers its change counter even if the write or its commit fails. */
void wrep_users_note_header(struct wrep_db *db) REQUIRES(db->lock);
/* Notes that a connection may have cached pages under the present change counter. */
void wrep_users_note_cache(struct wrep_db *db) REQUIRES(db->lock);
/* Notes that an application has looked for the empty file's -journal or -wal, as SQLite does before it takes a write lock. */
void wrep_users_note_sqlite(struct wrep_db *db) REQUIRES(db->lock);
/* Gives the handle a role, or takes it away, and keeps the counts. The handle is not revoked, and may be NULL. */
void wrep_users_set_role(struct wrep_db *db, struct wrep_handle *handle, enum wrep_role role,
			 bool has) REQUIRES(db->lock);
/* Notes that thread `tid` has opened the database read-only as `handle`. NULL: the noted handle is gone. */
void wrep_users_note_reader(struct wrep_db *db, const struct wrep_handle *handle, pid_t tid)
	REQUIRES(db->lock);
/* Is the file open, and only by handles that write as SQLite never would? They cache no pages, so they stay valid through
 * another node's copy. */
bool wrep_users_only_write_bytes(const struct wrep_db *db) REQUIRES(db->lock);
/* May another handle than `own`, which may be NULL, be an SQLite connection? */
bool wrep_users_have_other_sqlite(const struct wrep_db *db, const struct wrep_handle *own)
	REQUIRES(db->lock);
/* Is it a regular file, or an empty one that no SQLite is known to use? It then gets no fence,
 * which would block other locks. */
bool wrep_users_lack_sqlite(const struct wrep_db *db) REQUIRES(db->lock);

/* The process of thread `tid`. 0 if `tid` is 0, which is a thread of another pid namespace. */
pid_t wrep_users_process_of(struct wrep_db *db, pid_t tid);
/* What the process of that thread has of the file. Needs no lock. */
enum wrep_hold wrep_hold_of(struct wrep *w, pid_t tid, struct wrep_file *file);
/* Is that thread's process seen to hold a lock on this byte of the database? */
bool wrep_users_lock_byte(struct wrep_db *db, pid_t tid, uint32_t off) REQUIRES(db->lock);
/* May the thread's process have the database open? With `needs_lock`: is it seen to hold SQLite's SHARED lock too? */
bool wrep_users_include(struct wrep_db *db, pid_t tid, bool needs_lock) REQUIRES(db->lock);
/* Notes that the process of thread `tid` has the database open. */
void wrep_users_know(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* Is it certain that the thread's process does not have the database open? SQLite opens a database
 * before its side files. So such a program is not SQLite, or has an earlier file of that name open:
 * one that was replaced or removed, or lies beneath the mount, or is of a mount that has ended. */
bool wrep_users_is_stranger(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* May that process write or end the -journal for another database? It is a stranger, or it has reopened the database
 * beside a writer of a previous one (db/previous.h). */
bool wrep_users_may_mistake(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* The first notes that the thread was refused the -shm. The second returns true once, for that thread's next open of it. */
void wrep_users_refuse(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
bool wrep_users_retries(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* Logs, at most every ten seconds, that `what` was refused to a program whose database was replaced. */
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

/* Notes the version that thread `tid` finds, if it opens the file read-only and the files may lack
 * a commit (`may_lag`). Any open ends its process's earlier note. 0 or -ENOMEM. */
int wrep_copiers_open(struct wrep_db *db, pid_t tid, int flags, bool may_lag) REQUIRES(db->lock);
/* Notes that `process` has found `version`. 0 or -ENOMEM. */
int wrep_copiers_note(struct wrep_db *db, pid_t process, uint64_t version) REQUIRES(db->lock);
/* Calls `each` for the living copiers. One that lacks no commit of another node gets the present version. */
void wrep_copiers_each(struct wrep_db *db,
		       void (*each)(void *arg, uint64_t id, pid_t process, uint64_t version),
		       void *arg) REQUIRES(db->lock);
/* Notes that the present version is another node's commit, which makes copies of earlier versions incomplete. */
void wrep_copiers_outdate(struct wrep_db *db) REQUIRES(db->lock);
/* May thread `tid` remove the file? 0; -EBUSY, with a log line: its copy is incomplete. If its process may
 * have copied the file, `*version_below` gets the limit for the precondition of the UNLINK. */
int wrep_copiers_admit_removal(struct wrep_db *db, pid_t tid, uint64_t *version_below)
	REQUIRES(db->lock);
/* Saves the copiers of a file that a snapshot transfer has retired, under its ID. This and the next two take w->lock. */
void wrep_copiers_save(struct wrep_db *db);
/* Gives the saved copiers back to a file that a snapshot or its CREATE entry has just brought. */
void wrep_copiers_inherit(struct wrep_db *db);
/* Drops the saved copiers of the files that were created up to entry `index`, and have not come back. */
void wrep_copiers_drop_saved(struct wrep *w, uint64_t index);
/* Frees the file's copiers, after its last reference. */
void wrep_copiers_free(struct wrep_db *db) REQUIRES(db->lock);

#endif
