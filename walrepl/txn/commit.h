/* An application's transaction on its way through Raft. */
#ifndef WALREPL_TXN_COMMIT_H
#define WALREPL_TXN_COMMIT_H

#include "db/db.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "txn/sender.h"

/* ---- one database ------------------------------------------------------------------------------- */

struct wrep_multi_commit;

/* What the application waits for in rollback mode. */
enum wrep_trigger {
	WREP_TRIGGER_NONE,
	WREP_TRIGGER_UNLINK,
	WREP_TRIGGER_TRUNCATE,
	WREP_TRIGGER_WRITE,
	/* without a journal */
	WREP_TRIGGER_SYNC,
	WREP_TRIGGER_CLOSE,
};

/* The request for the -journal that is held back until the commit. */
struct wrep_held_journal {
	uint64_t size;	      /* TRUNCATE: the size that was asked for */
	const uint8_t *bytes; /* WRITE: what is written, and where */
	size_t len;
	uint64_t off;
};

/* What the commit of a copy does beside writing pages. */
struct wrep_commit_copy {
	bool has_orphans;	/* it includes the orphaned side files that lay beside it */
	bool orphans_stay;	/* they may still bar its opens, so the copy fails */
	struct wrep_attr times; /* to be set afterwards; valid 0: none */
};

/* A commit's place in a transaction over several databases. Its COMMIT becomes a part of their GROUP entry. */
struct wrep_commit_member {
	uint32_t count; /* of all members; 0: it is none */
	struct wrep_multi_commit *group;
	/* Its parts are delivered, or have failed. No lock held. [any thread] */
	void (*parts_done)(struct wrep_commit *c);
	bool started, arrived; /* the submission of its parts has begun, and has ended. db->lock */
};

/* How far the submission of a commit's entries has come. db->lock guards it. */
struct wrep_commit_sending {
	struct wrep_outgoing *out;
	uint32_t guessed;      /* parts that left before the transaction was complete */
	uint32_t *unsent;      /* which of the images are not in them; NULL: all */
	uint32_t unsent_count; /* how many these are */
	uint32_t *dropped;     /* pages that are in them and not of the transaction */
	uint32_t dropped_count;
	uint32_t parts;	      /* PAGES entries before the COMMIT */
	bool sent;	      /* the COMMIT is submitted, so its outcome decides */
	unsigned repetitions; /* how often its parts were lost and sent again */
	uint64_t lost_ms;     /* when they were first lost */
};

/* An application's transaction while it is undecided. */
struct wrep_commit {
	struct rlog_request request; /* first */
	struct wrep_db *db;
	struct wrep_op *op;
	struct wrep_op *sharers; /* more ops, linked by `next`, that end as `op` does */

	/* Set by its maker. */
	/* It took no effect: tells those who wait, and takes `c`. NULL: wrep_commit_tell(). No lock held. */
	void (*refused)(struct wrep_commit *c, int result);
	enum wrep_commit_mode mode;
	enum wrep_trigger trigger;
	bool may_be_undone; /* SQLite rolls it back if another database of its transaction fails */
	bool joins;	    /* as in struct wrep_entry */
	struct wrep_held_journal journal;
	struct wrep_commit_copy copy;
	struct wrep_commit_member member;

	/* What it changes. */
	uint64_t base_version;
	uint64_t checksum;
	uint32_t page_size, page_count;
	uint16_t tail;		      /* as in struct wrep_entry */
	int64_t mtime_ns;	      /* and when it was written last */
	bool sets_wal_mode, wal_mode; /* page 1 is among the pages, or there is none any more */
	struct wrep_page_change *changes;
	uint32_t change_count;
	const struct wrep_wal_txn *txn; /* WAL: where its images are; the capture's. db->lock */
	bool reserved;			/* ROLLBACK: room behind the end of the database file */

	struct wrep_commit_sending sending;
	uint64_t index; /* of its COMMIT, once that is committed */
	struct wrep_due due;
};

/* How long the file is that it leaves. */
static inline uint64_t wrep_commit_file_bytes(const struct wrep_commit *c)
{
	return (uint64_t)c->page_count * c->page_size - (c->tail ? c->page_size - c->tail : 0);
}

void wrep_commit_free(struct wrep_commit *c);
/* Tell all who wait for it; the caller frees it. No lock held. */
void wrep_commit_tell(struct wrep_commit *c, int result);
/* It is not decided any more (`db->pending` is cleared), and its application's files show the state
 * before, or, with `result` 0, what others made of it. Tells, and frees, at once or later. No lock held. */
void wrep_commit_end(struct wrep_commit *c, int result);

/* A write completed `txn`: WREP_PENDING, or -errno. db->lock held; wrep_txn_unlock() is to follow. */
int wrep_commit_wal(struct wrep_db *db, const struct wrep_wal_txn *txn, struct wrep_op *op)
	REQUIRES(db->lock);
/* The error of a transaction of the -wal that took no effect, if the write at `off` is the rest of it; else 0.
 *
 * Of a write that the kernel split its application was told that the first piece went well, and SQLite goes on
 * behind that. It would complete the transaction a second time, and wait for Raft as long again. So all is refused
 * up to the write that begins another one: with the frame behind the committed end, or a header. That is no other
 * place if Raft commits the former after all; then the end has moved, and the wal-index told the writer. The error
 * is that of the transaction: for SQLite a full disk is none of I/O. db->lock held. */
int wrep_commit_error_of_rest(struct wrep_db *db, uint64_t off) REQUIRES(db->lock);
/* A journal is being removed, truncated or zeroed by the application, or what stands for that without one: agree on
 * what the overlay holds. WREP_PENDING: it is the undecided transaction, submitted by wrep_txn_unlock(), which is to
 * follow. 0: nothing is to be agreed on, and the caller does what was asked; or -errno. Then `c` is freed. db->lock
 * held. */
int wrep_commit_overlay(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock);
/* The same with a new commit, which `op` waits for, of a transaction under a journal. */
int wrep_commit_journaled(struct wrep_db *db, const struct wrep_commit *like, struct wrep_op *op)
	REQUIRES(db->lock);
/* Its COMMIT was delivered and refused. True: that was for lost parts, and it is being sent again. No lock held. */
bool wrep_commit_send_again(struct wrep_commit *c);

/* `db` has no undecided transaction any more. db->lock held. */
void wrep_commit_detach(struct wrep_db *db) REQUIRES(db->lock);

/* A commit was refused for certain: a line says why, now and then. */
enum wrep_commit_refusal {
	WREP_REFUSED_NO_LEADER, /* this node may not write, or no leader took the entry */
	WREP_REFUSED_TOO_LATE,	/* the database has changed since the transaction began */
};
void wrep_commit_log_refused(struct wrep_db *db, enum wrep_commit_refusal refusal)
	REQUIRES(db->lock);
/* The same, with no lock held. */
void wrep_commit_report_refused(struct wrep_db *db, enum wrep_commit_refusal refusal);

/* A transaction is larger than it may be: a line that says so. Returns -ENOSPC. */
int wrep_refuse_large(struct wrep_db *db);

/* ---- several databases -------------------------------------------------------------------------- */

struct wrep_multi_commit {
	struct rlog_request request; /* first */
	struct wrep *w;
	struct wrep_op *op;   /* who waits for it */
	struct wrep_op alone; /* the op of its only member, when it has no other */
	/* One thread at a time is at it: who started it, then who ended the last part of a member. */
	uint32_t current; /* the member whose parts are being submitted, or the next */
	uint32_t count;
	struct wrep_commit *members[]; /* in ascending order of the databases' ids */
};

/* Commit what the overlays of `dbs` hold, by one entry. 0 (there is nothing to be agreed on), WREP_PENDING,
 * -errno. No lock held. */
int wrep_multi_commit_start(struct wrep *w, struct wrep_db **dbs, size_t count, struct wrep_op *op);
/* It took no effect on the files here: forget it, and tell the application. No lock held. */
void wrep_multi_commit_end(struct wrep_multi_commit *g, int result);
/* Its entry was delivered and refused. True: that was for lost parts, and it is being sent again. No lock held. */
bool wrep_multi_commit_send_again(struct wrep_multi_commit *g);
/* It is in the files: tell the application. Its members were freed. No lock held. */
void wrep_multi_commit_done(struct wrep_multi_commit *g);

/* Put into the manifest what it has to say of groups: everything that is delivered. Takes the lock.
 * 0, -ENOMEM, or -EBUSY if the node has failed. */
int wrep_multi_commits_note(struct wrep *w, struct wrep_manifest *m);
/* The snapshot is at `index` now: those before it need not be known any more. Takes the lock. */
void wrep_multi_commits_forget(struct wrep *w, uint64_t index);

#endif
