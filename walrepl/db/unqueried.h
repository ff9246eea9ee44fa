/* A database that an open has joined with its side file (file/pair.h), and that SQLite has not queried since.
 *
 * On a local disk the side file would still exist, and complete a database that is copied next. So that copy has to fail.
 * Each node knows only of its own opens and queries, and only in memory. fresh/in_use.h asks the others.
 */
#ifndef WALREPL_DB_UNQUERIED_H
#define WALREPL_DB_UNQUERIED_H

#include "db/db.h"
#include "guarded.h"

enum wrep_join_use {
	WREP_JOIN_NONE,	   /* the content is not the result of a join */
	WREP_JOIN_QUERIED, /* on this node */
	WREP_JOIN_FOREIGN, /* this node has neither joined nor queried it */
	WREP_JOIN_OPENED,  /* this node has joined it, and not queried it */
};

/* Takes db->lock. */
enum wrep_join_use wrep_unqueried_state(struct wrep_db *db);
/* Is it one of the last two? */
bool wrep_unqueried_here(const struct wrep_db *db) REQUIRES(db->lock);
/* A request on this node is about to play or remove a side file that holds a transaction. */
void wrep_unqueried_note_join(struct wrep_db *db) REQUIRES(db->lock);
/* An application's thread looks up or opens a side file, as each first query does. */
void wrep_unqueried_note_side(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* The thread opens it with O_TRUNC. The second function then returns true for that thread, once. Both take db->lock. */
void wrep_unqueried_note_overwriter(struct wrep_db *db, pid_t tid);
bool wrep_unqueried_take_overwriter(struct wrep_db *db, pid_t tid);

#endif
