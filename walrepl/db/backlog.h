/* Transactions that a database's files lag behind, kept out of the Raft log and of memory.
 *
 * An application that keeps the log out of a database (apply/apply.c) holds up that one alone. What comes for it
 * meanwhile is appended here by the applier, transaction by transaction, and applied from here when the application has
 * gone. So neither the applier's queue nor the Raft log has to keep it: a durable point (snapshot/snapshotter.c) syncs this
 * file, and its manifest says "the database file and these records together are version u".
 *
 * Why a restart finds everything. Be v the version of the database file when the manifest was written, and u the last that is
 * recorded here. The file may hold any mixture of what v and later versions wrote. A restart writes the pages of all
 * records, from the first to that of u, into it, one after the other: whole pages, so every page that changed
 * since v ends as of u, whatever it held, and no other page did change. Then the log goes on, which holds all that came
 * behind u, and so on as snapshot/restore.c says.
 *
 * A file covers one time of lagging. When the database has caught up the next time begins another, and the former goes when
 * no manifest needs it any more.
 */
#ifndef WALREPL_DB_BACKLOG_H
#define WALREPL_DB_BACKLOG_H

#include "db/db.h"
#include "sqlite/conn.h"

struct wrep_backlog {
	struct wrep_backlog *former; /* of an earlier time; the database's lock */
	_Atomic unsigned refs; /* the database's, and of the records that are still to be applied */
	int fd;		       /* -1: restored, and applied already */
	uint64_t first;	       /* the version that the first record leads to */
	/* Of the last record (before the first: of the database file then); the database's lock. */
	uint64_t version, index;
	bool wal_mode;
	bool is_filled; /* the applier is about to add a record: it is not to be tidied away */
	uint64_t end;	/* of it in the file */
};

/* A transaction as it is recorded: what it leads to. */
struct wrep_backlog_entry {
	uint64_t version, index;
	bool sets_wal_mode,
		wal_mode; /* the former: the database is in WAL mode, or not, from now on */
	const struct wrep_conn_txn *txn; /* its pages; NULL: it changes none */
};

/* A recorded transaction, to be applied. */
struct wrep_backlog_record {
	struct wrep_backlog *backlog; /* a reference */
	uint64_t at;		      /* of its page numbers, in the file */
	uint32_t page_size, count;
	uint8_t *buffer; /* what wrep_backlog_fetch() returned last */
};

/* ---- the applier's; no lock held ---- */

/* Record the transaction behind the last version that is in the files or recorded. 0: `out` tells where it is, and goes
 * on as struct wrep_conn_txn's `ctx` with wrep_backlog_fetch(); -EINVAL: it is not the next; -errno: nothing happened. */
int wrep_backlog_add(struct wrep_db *db, const struct wrep_backlog_entry *e,
		     struct wrep_backlog_record *out);
int wrep_backlog_fetch(void *record, uint32_t first, uint32_t count, uint32_t *pgnos,
		       const void **images);
void wrep_backlog_record_clear(struct wrep_backlog_record *r);

uint64_t wrep_backlog_bytes(const struct wrep_db *db)
	REQUIRES(db->lock); /* on disk; 0 once it is applied. [any thread] */

/* ---- the snapshotter's ---- */

/* What the manifest has to say of a database that lags: the number of its records, 0 when it needs none. db->lock held. */
uint32_t wrep_backlog_needed(const struct wrep_db *db) REQUIRES(db->lock);
/* Make the records durable. No lock held. As fdatasync(2). */
int wrep_backlog_sync(struct wrep_backlog *b);
struct wrep_backlog *wrep_backlog_ref(struct wrep_backlog *b); /* NULL for NULL */
void wrep_backlog_unref(struct wrep_backlog *b);
/* Remove the files that neither the database nor the manifest in force needs, which says of it `version` and `count`
 * records. No lock held. */
void wrep_backlog_tidy(struct wrep_db *db, uint64_t version, uint32_t count);

/* ---- after a restart ---- */

/* Write the pages of `count` records, the last of which leads to `version`, into the database file, and let the database
 * know of them. 0, -EBADMSG (they are not all there), -errno. */
int wrep_backlog_restore(struct wrep_db *db, uint64_t version, uint32_t count, int db_fd)
	REQUIRES(db->lock);
/* Has the database one that begins with that version? */
bool wrep_backlog_is_of(struct wrep_db *db, uint64_t first);
/* Remove the files of all databases but those that `keep` tells of, by the database's id and the first version. 0 or
 * -errno. */
int wrep_backlog_tidy_all(int state_fd, bool (*keep)(void *arg, uint64_t id, uint64_t first),
			  void *arg);
/* The database is gone, and so are its files. No lock held. */
void wrep_backlog_remove(struct wrep_db *db);

#endif
