/* Applies the transactions of other nodes to the files. raftlog's loop queues them; the applier's
 * thread calls the rest, with no lock held. */
#ifndef WALREPL_APPLY_APPLY_H
#define WALREPL_APPLY_APPLY_H

#include "base/work.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/spool.h"
#include "record/entry.h"
#include "sqlite/conn.h"

/* ---- deferring a job ---------------------------------------------------------------------------- */

/* What one attempt of a job leaves to the next. Zeroed at first. */
struct wrep_retrying {
	uint64_t since;	    /* since when the database is busy; 0: it is not */
	uint64_t tried_ms;  /* the last attempt */
	uint64_t looked_ms; /* after how long a wait the holder was last looked up */
	bool logged;
	uint64_t logged_full;
};

/* Notes an attempt that found the database busy at `now_ms`, and returns for how long it has been busy. [any] */
uint64_t wrep_busy_for_ms(struct wrep_retrying *t, uint64_t now_ms);
/* Names the process whose lock keeps the database busy, for people; "" if unknown. Slow: no lock held. [any] */
void wrep_find_holder(struct wrep_db *db, char process[WREP_PROCESS_SIZE]);

/* Is the error `rc` temporary: a busy database, -EAGAIN, or a lack of space or descriptors? */
bool wrep_apply_waits(int rc);
/* Defers the running `work` after the temporary error `rc`, and revokes the handles of `db` if it
 * has been busy for too long. `needs_locks`: as in wrep_gathered. */
void wrep_apply_put_off(struct wrep_work *work, struct wrep_db *db, int rc, bool needs_locks,
			struct wrep_retrying *t);

/* ---- queueing [raftlog's thread] ---------------------------------------------------------------- */

/* Queues the committed transaction of entry `index`. Takes `spool`, which may be NULL. No lock held. [raftlog's thread] */
void wrep_apply_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		      struct wrep_spool *spool, bool changes_nothing);
/* Queues a job that stores the PAGES entry `buf`, which is being delivered and is decoded as `e`, in `spool`. */
void wrep_apply_queue_part(struct wrep_db *db, struct wrep_spool *spool, uint64_t index,
			   struct rlog_buf *buf, const struct wrep_entry *e);
/* Has the applier free a spool whose parts are no longer needed. Takes `spool`, which may be NULL. No lock held. */
void wrep_apply_queue_drop(struct wrep *w, struct wrep_spool *spool);

/* ---- the steps, which apply_multi.c takes too --------------------------------------------------- */

/* A transaction, ready to be applied. */
struct wrep_gathered {
	struct wrep_conn_txn txn;
	/* Where the images are: in the entry, or here. */
	struct wrep_spool *spool;
	struct wrep_backlog_record record;
	enum wrep_commit_mode mode;
	uint32_t *pgnos;
	const void **images;
	bool sets_wal_mode, wal_mode;
	bool changes_nothing; /* only the version rises */
	bool was_written;     /* completely, by an attempt that failed in another database */
	bool only_free_pages; /* wrep_apply_make_ready() has found that it writes no other page */
	bool needs_locks;     /* the last attempt came as far as SQLite's locks on a database */
	uint64_t file_bytes;  /* the file's size afterwards */
	int64_t mtime_ns;     /* PLAIN: when it was written */
};

/* Is the transaction on `base_version` still to be applied? False: the database skips it, and all
 * later ones. */
bool wrep_apply_takes(struct wrep_db *db, uint64_t base_version, bool changes_nothing);
/* Stores the images of the COMMIT `e` in `spool`, if there is one, behind those of its PAGES entries. 0;
 * -ECANCELED: it is no longer to be applied; or an error for which wrep_apply_waits(). */
int wrep_apply_keep(struct wrep *w, struct wrep_db *db, struct wrep_spool *spool,
		    const struct wrep_entry *e);
int wrep_gather(const struct wrep_entry *e, struct wrep_spool *spool,
		struct wrep_gathered *g); /* 0, -ENOMEM */
/* Seals the difference of a kept database, and makes `g` the transaction that applies it. 0 or -errno. */
int wrep_gather_difference(struct wrep_db *db, struct wrep_gathered *g);
void wrep_gathered_free(struct wrep_gathered *g);
/* Moves the transaction of entry `index`, built on `base_version`, into the database's backlog. `g` then reads from
 * there, and needs neither the entry nor `*spool`, which is dropped. 0; -EINVAL: another comes first; -errno. */
int wrep_gathered_record(struct wrep_db *db, uint64_t base_version, uint64_t index,
			 struct wrep_gathered *g, struct wrep_spool **spool);
/* wrep_apply_make_ready() prepares the database for a transaction, and returns one of these, -EBUSY or -errno. */
enum {
	WREP_APPLY_THROUGH_SQLITE, /* an application has it open, and its fence is closed */
	WREP_APPLY_TO_FILE,	   /* no application has it open */
};
int wrep_apply_make_ready(struct wrep_db *db, struct wrep_gathered *g);
/* Writes the pages straight into the file. 0 or -errno; -EINPROGRESS: one slice of a large regular file is done, call again. */
int wrep_apply_to_file(struct wrep_db *db, const struct wrep_gathered *g);
int wrep_apply_through_sqlite(struct wrep_db *db, const struct wrep_gathered *g);
/* Records that the files of `db` show the transaction of entry `index`, which was built on `base_version`. */
void wrep_applied(struct wrep_db *db, uint64_t base_version, const struct wrep_gathered *g,
		  struct wrep_spool *spool, uint64_t index);
/* Gives a transaction up after the lasting error `rc`. Stops the node, unless the file is missing or being removed. */
void wrep_cannot_apply(struct wrep_db *db, int rc);

/* ---- disk space --------------------------------------------------------------------------------- */

/* A full disk is found before any page is written. The files then stay as they were, and
 * applications read them until there is room. */

/* Checks or reserves room for `g`. `way`: from wrep_apply_make_ready(). 0, or as wrep_is_shortage(). [applier] */
int wrep_apply_take_room(struct wrep_db *db, const struct wrep_gathered *g, int way);

#endif
