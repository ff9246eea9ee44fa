/* Transactions of other nodes go into the files. raftlog's loop queues them; the applier's thread calls the rest,
 * without a lock held. */
#ifndef WALREPL_APPLY_APPLY_H
#define WALREPL_APPLY_APPLY_H

#include "apply/waiting.h"
#include "base/work.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/spool.h"
#include "record/entry.h"
#include "sqlite/conn.h"

/* What raftlog's thread queues for the applier. [raftlog's thread] */
/* A part of a transaction came in the entry `buf`. */
void wrep_apply_queue_part(struct wrep_db *db, struct wrep_spool *spool, struct rlog_buf *buf);
/* Parts that will not be committed, or are no longer needed; takes them. NULL: nothing. No lock held. */
void wrep_apply_queue_drop(struct wrep *w, struct wrep_spool *spool);

/* ---- for apply_transaction.c and apply_multi.c ---- */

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
int wrep_apply_make_ready(struct wrep_db *db, const struct wrep_gathered *g);
/* -EINPROGRESS: a slice of a large regular file is written; call again. */
int wrep_apply_to_file(struct wrep_db *db, const struct wrep_gathered *g);
int wrep_apply_through_sqlite(struct wrep_db *db, const struct wrep_gathered *g);
/* The files of `db` show the transaction of entry `index`, which was built on `base_version`; */
void wrep_applied(struct wrep_db *db, uint64_t base_version, const struct wrep_gathered *g,
		  struct wrep_spool *spool, uint64_t index);
/* or will not. */
void wrep_cannot_apply(struct wrep_db *db, int rc);

#endif
