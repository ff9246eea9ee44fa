/* An application's transaction on its way through Raft. */
#ifndef WALREPL_TXN_COMMIT_H
#define WALREPL_TXN_COMMIT_H

#include "db/db.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "txn/sender.h"

/* ---- one database ------------------------------------------------------------------------------- */

struct wrep_multi_commit;

/* The request that triggers a commit in rollback mode, and waits for it. */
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
	bool is_played;		/* its pages come from side files (txn/recast.h) */
	struct wrep_attr times; /* to be set afterwards; valid 0: none */
};

/* A commit's place in a transaction over several databases. Its COMMIT becomes a part of their GROUP entry. */
struct wrep_commit_member {
	uint32_t count; /* of all members; 0: it is none */
	struct wrep_multi_commit *group;
	/* Called when its parts are delivered, or have failed. No lock held. [any thread] */
	void (*parts_done)(struct wrep_commit *c);
	bool started, arrived; /* the submission of its parts has begun, and has ended. db->lock */
};

/* How far the submission of a commit's entries has come. db->lock guards it. */
struct wrep_commit_sending {
	struct wrep_outgoing *out;
	uint32_t guessed;      /* parts streamed before the transaction was complete */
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
	/* Called if the commit fails: answers its requests, and takes `c`. NULL: wrep_commit_tell(). No lock held. */
	void (*refused)(struct wrep_commit *c, int result);
	enum wrep_commit_mode mode;
	enum wrep_trigger trigger;
	bool may_be_undone; /* SQLite rolls it back if another database of its transaction fails */
	bool spoils_index;  /* WAL: its writer may not update the wal-index (db/previous.h) */
	bool joins;	    /* as in struct wrep_entry */
	struct wrep_held_journal journal;
	struct wrep_commit_copy copy;
	struct wrep_commit_member member;

	/* What it changes. */
	uint64_t base_version;
	uint64_t checksum;
	uint32_t page_size, page_count;
	uint16_t tail;		      /* as in struct wrep_entry */
	int64_t mtime_ns;	      /* when the file was last written */
	bool sets_wal_mode, wal_mode; /* page 1 is among the pages, or there is none any more */
	struct wrep_page_change *changes;
	uint32_t change_count;
	const struct wrep_wal_txn *txn; /* WAL: where its images are; the capture's. db->lock */
	bool reserved;			/* ROLLBACK: room behind the end of the database file */

	struct wrep_commit_sending sending;
	uint64_t index; /* of its COMMIT, once that is committed */
	struct wrep_due due;
};

/* Notes that the -wal has the last write of `c`, which is committed. Call it before the writer is answered. */
void wrep_commit_reached_wal(const struct wrep_commit *c) REQUIRES(c->db->lock);

/* The file's size after this commit. */
static inline uint64_t wrep_commit_file_bytes(const struct wrep_commit *c)
{
	return (uint64_t)c->page_count * c->page_size - (c->tail ? c->page_size - c->tail : 0);
}

void wrep_commit_free(struct wrep_commit *c);
/* Ends all requests that wait for the commit with `result`. The caller frees `c`. No lock held. */
void wrep_commit_tell(struct wrep_commit *c, int result);
/* Ends a decided commit that did not write this node's files: answers its requests and frees `c`,
 * at once or later. `db->pending` is already cleared. The files show the state before, or, with
 * `result` 0, what other commits made of it. No lock held. */
void wrep_commit_end(struct wrep_commit *c, int result);

/* Starts the commit of `txn`, which the write `op` has completed. WREP_PENDING or -errno. wrep_txn_unlock() is to follow. */
int wrep_commit_wal(struct wrep_db *db, const struct wrep_wal_txn *txn, struct wrep_op *op)
	REQUIRES(db->lock);
/* Returns the error of a failed WAL transaction if the write at `off` repeats its last one, or else 0.
 *
 * If the kernel split a write, SQLite was told that the first piece succeeded, and goes on. It
 * would complete the transaction a second time, and wait for Raft as long again. So the failed write fails
 * again, until another one begins a new transaction. The error is repeated because SQLite tells a full
 * disk from an I/O error. */
int wrep_commit_error_of_rest(struct wrep_db *db, uint64_t off) REQUIRES(db->lock);
/* Starts the commit `c` of the overlay, when the application removes, truncates or zeroes its
 * journal, or ends a transaction without one. WREP_PENDING: `c` is the undecided commit, and
 * wrep_txn_unlock(), which is to follow, submits it. 0: there is nothing to commit, and the caller
 * carries out the request. After 0 or -errno, `c` is freed. */
int wrep_commit_overlay(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock);
/* As wrep_commit_overlay() under a journal, with a copy of `like` for which `op` waits. */
int wrep_commit_journaled(struct wrep_db *db, const struct wrep_commit *like, struct wrep_op *op)
	REQUIRES(db->lock);
/* Resends a commit whose COMMIT was delivered and refused for lost parts. False: it has none, or cannot. No lock held. */
bool wrep_commit_send_again(struct wrep_commit *c);

/* Clears `db->pending`. A transaction that is still COMMITTING becomes WRITING or ABORTING. */
void wrep_commit_detach(struct wrep_db *db) REQUIRES(db->lock);

/* Why a commit was refused for certain. Each database logs that at most once a second. */
enum wrep_commit_refusal {
	WREP_REFUSED_NO_LEADER, /* this node may not write, or no leader took the entry */
	WREP_REFUSED_TOO_LATE,	/* the database has changed since the transaction began */
};
void wrep_commit_log_refused(struct wrep_db *db, enum wrep_commit_refusal refusal)
	REQUIRES(db->lock);
/* Logs why a commit was refused, as wrep_commit_log_refused(), with no lock held. */
void wrep_commit_report_refused(struct wrep_db *db, enum wrep_commit_refusal refusal);

/* Logs that a transaction exceeds --max-transaction, and returns -ENOSPC. Frames are a little longer than pages, so WAL mode
 * may refuse a transaction of exactly the limit. */
int wrep_refuse_large(struct wrep_db *db);

/* ---- what group.c needs of each member ---------------------------------------------------------- */

/* Checks that a copy-on-write disk has room for the pages that a large commit overwrites. No call reserves that room, and once
 * committed it could only wait. Call it last, when its parts have taken theirs. Adds its bytes to `*total`, which has
 * those of the earlier members of its group. 0, or -ENOSPC with a log line. */
int wrep_commit_admit_overwrite(const struct wrep_commit *c, uint64_t *total) REQUIRES(c->db->lock);
/* Frees a commit that is decided, and did not change this node's files. `refused`: it can never
 * take effect, so its parts need not be kept. No lock held. */
void wrep_commit_dismiss(struct wrep_commit *c, bool refused);
/* Prepares to send the whole commit again, because its parts did not all reach the log in one term,
 * so that it can never take effect. False: this node does not delegate, or it is too late for the
 * transaction. wrep_txn_unlock() is to follow. */
bool wrep_commit_rewind(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock);

/* ---- several databases: group.c ----------------------------------------------------------------- */

struct wrep_multi_commit {
	struct rlog_request request; /* first */
	struct wrep *w;
	struct wrep_op *op;   /* who waits for it */
	struct wrep_op alone; /* the op of its only member, when it has no other */
	/* One thread at a time uses these: the starter, then each that ends a member's last part. */
	uint32_t current; /* the member whose parts are being submitted, or the next */
	uint32_t count;
	struct wrep_commit *members[]; /* in ascending order of the databases' ids */
};

/* Commits the overlays of `dbs`, which ascend by ID, in one entry. 0: there is nothing to commit;
 * WREP_PENDING: `op` gets the outcome; or -errno. No lock held. */
int wrep_multi_commit_start(struct wrep *w, struct wrep_db **dbs, size_t count, struct wrep_op *op);
/* Frees a group that did not change this node's files, and answers with `result`. No lock held. */
void wrep_multi_commit_end(struct wrep_multi_commit *g, int result);
/* Resends a group whose entry was delivered and refused for lost parts. False: it has none, or cannot. No lock held. */
bool wrep_multi_commit_send_again(struct wrep_multi_commit *g);
/* Answers with 0 and frees `g`, once its members are in the files and freed. No lock held. */
void wrep_multi_commit_done(struct wrep_multi_commit *g);

/* Records the outcomes of the delivered groups in the manifest. Takes the delivery lock. 0,
 * -ENOMEM, or -EBUSY if the node has failed. */
int wrep_multi_commits_note(struct wrep *w, struct wrep_manifest *m);
/* Forgets the groups that the snapshot at `index` covers. Takes the delivery lock. */
void wrep_multi_commits_forget(struct wrep *w, uint64_t index);

#endif
