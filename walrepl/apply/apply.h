/* Transactions of other nodes go into the files. raftlog's loop queues them; the applier's thread calls the rest,
 * without a lock held. */
#ifndef WALREPL_APPLY_APPLY_H
#define WALREPL_APPLY_APPLY_H

#include "base/work.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/spool.h"
#include "record/entry.h"
#include "sqlite/conn.h"

/* ---- deferring a job ---------------------------------------------------------------------------- */

/* What one attempt leaves to the next. Zeroed at first. */
struct wrep_retrying {
	uint64_t since;	    /* somebody keeps the database busy; 0: nobody has */
	uint64_t tried_ms;  /* the last attempt */
	uint64_t looked_ms; /* after so long it was asked last who that is */
	bool logged;
	uint64_t logged_full;
};

/* Another attempt ends at `now_ms`, since somebody is busy: for how long has that been so? [any] */
uint64_t wrep_busy_for_ms(struct wrep_retrying *t, uint64_t now_ms);
/* Who keeps it busy, for people; "": not to be found out. Slow: no lock held. [any] */
void wrep_find_holder(struct wrep_db *db, char process[WREP_PROCESS_SIZE]);

/* Is it worth another attempt: did this one end because somebody is busy, or for want of space or descriptors? */
bool wrep_apply_waits(int rc);
/* Then `work`, which runs, is put off; who has kept `db` busy for too long loses it. `needs_locks`: as in wrep_gathered. */
void wrep_apply_put_off(struct wrep_work *work, struct wrep_db *db, int rc, bool needs_locks,
			struct wrep_retrying *t);

/* ---- queueing [raftlog's thread] ---------------------------------------------------------------- */

/* The transaction of entry `index` took effect. Takes `spool`, which may be NULL. No lock held. [raftlog's thread] */
void wrep_apply_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		      struct wrep_spool *spool, bool changes_nothing);
/* A part of a transaction came in the entry `buf`, which says `e` and is being delivered. */
void wrep_apply_queue_part(struct wrep_db *db, struct wrep_spool *spool, uint64_t index,
			   struct rlog_buf *buf, const struct wrep_entry *e);
/* Parts that will not be committed, or are no longer needed; takes them. NULL: nothing. No lock held. */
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
	bool changes_nothing; /* but the version */
	bool was_written;     /* completely, by an attempt that failed in another database */
	bool only_free_pages; /* wrep_apply_make_ready() has found that it writes no other page */
	bool needs_locks;     /* the last attempt came as far as SQLite's locks on a database */
	uint64_t file_bytes;  /* how long the database's file is then */
	int64_t mtime_ns;     /* PLAIN: and when it was written */
};

/* Is the database where a transaction that was built on `base_version` can be applied to it? False: it is passed
 * over, and so is what is behind it. */
bool wrep_apply_takes(struct wrep_db *db, uint64_t base_version);
/* Keep the images that came with the COMMIT itself, behind those of its PAGES entries. 0; -ECANCELED: it is not to be
 * applied any more; or wrep_apply_waits(). */
int wrep_apply_keep(struct wrep *w, struct wrep_db *db, struct wrep_spool *spool,
		    const struct wrep_entry *e);
int wrep_gather(const struct wrep_entry *e, struct wrep_spool *spool,
		struct wrep_gathered *g); /* 0, -ENOMEM */
/* The same for the difference of a kept database, which is sealed by this. 0 or -errno. */
int wrep_gather_difference(struct wrep_db *db, struct wrep_gathered *g);
void wrep_gathered_free(struct wrep_gathered *g);
/* Put the transaction of entry `index`, which was built on `base_version`, into the database's backlog: then `g` goes on
 * from there, and needs neither the entry nor `*spool`, which is dropped. 0, -EINVAL: another comes first; -errno. */
int wrep_gathered_record(struct wrep_db *db, uint64_t base_version, uint64_t index,
			 struct wrep_gathered *g, struct wrep_spool **spool);
/* Bring the database to where a transaction can be applied to it, and say how; -EBUSY, -errno. */
enum {
	WREP_APPLY_THROUGH_SQLITE, /* an application has it open, and its fence is closed */
	WREP_APPLY_TO_FILE,	   /* nobody has */
};
int wrep_apply_make_ready(struct wrep_db *db, struct wrep_gathered *g);
/* -EINPROGRESS: a slice of a large regular file is written; call again. */
int wrep_apply_to_file(struct wrep_db *db, const struct wrep_gathered *g);
int wrep_apply_through_sqlite(struct wrep_db *db, const struct wrep_gathered *g);
/* The files of `db` show the transaction of entry `index`, which was built on `base_version`; */
void wrep_applied(struct wrep_db *db, uint64_t base_version, const struct wrep_gathered *g,
		  struct wrep_spool *spool, uint64_t index);
/* or will not. */
void wrep_cannot_apply(struct wrep_db *db, int rc);

/* ---- disk space --------------------------------------------------------------------------------- */

/* A full disk is met before anything of a transaction is written: so the files stay as they were, and applications read
 * those until somebody makes room. */

/* `way`: what wrep_apply_make_ready() said. 0, or as wrep_is_shortage(). [applier] */
int wrep_apply_take_room(struct wrep_db *db, const struct wrep_gathered *g, int way);

#endif
