/* What is known of an application's transaction while it is undecided. commit.h has the functions. */
#ifndef WALREPL_TXN_COMMIT_STATE_H
#define WALREPL_TXN_COMMIT_STATE_H

#include "db/db.h"
#include "txn/sender.h"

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

struct wrep_commit {
	struct rlog_request request; /* first */
	struct wrep_db *db;
	struct wrep_op *op;
	/* Set by who made it. A member of a multi-commit: of how many (0: it is none), whose entry its COMMIT
	 * becomes a part of; its parts are delivered, or failed. No lock held. [any thread] */
	uint32_t member_count;
	struct wrep_multi_commit *group;
	void (*parts_done)(struct wrep_commit *c);
	/* It took no effect: tells those who wait, and takes `c`. NULL: wrep_commit_tell(). No lock held. */
	void (*refused)(struct wrep_commit *c, int result);
	enum wrep_commit_mode mode;
	enum wrep_trigger trigger;
	bool may_be_undone; /* SQLite rolls it back if another database of its transaction fails */
	uint64_t journal_size;	      /* TRUNCATE: the journal's size to be */
	const uint8_t *journal_bytes; /* WRITE: what is written to the journal ... */
	size_t journal_len;
	uint64_t journal_off;	 /* ... and where */
	bool strays;		 /* a copy that has what lay beside it */
	bool strays_stay;	 /* and that may still bar its opens, so the copy fails */
	struct wrep_attr times;	 /* to be set behind it; valid 0: none */
	struct wrep_op *sharers; /* more ops, linked by `next`, that end as `op` does */
	uint64_t base_version;
	uint64_t index; /* of its COMMIT, once that is committed */
	uint64_t checksum;
	uint32_t page_size, page_count;
	uint16_t tail;		      /* of an ordinary file, as in struct wrep_entry; */
	int64_t mtime_ns;	      /* and when it was written last */
	bool sets_wal_mode, wal_mode; /* page 1 is among the pages, or there is none any more */
	struct wrep_page_change *changes;
	uint32_t change_count;
	bool reserved; /* ROLLBACK: room behind the end of the database file */

	/* How far it is. Guarded by db->lock. */
	const struct wrep_wal_txn *txn; /* WAL: where its images are; the capture's */
	struct wrep_outgoing *out;
	uint32_t guessed;    /* parts that left before it was complete */
	uint32_t *unsent;    /* which of the images are not in them (NULL: all) ... */
	uint32_t send_count; /* ... and how many these are */
	uint32_t *dropped;   /* pages that are in them and not of the transaction */
	uint32_t dropped_count;
	uint32_t parts; /* PAGES entries before the COMMIT */
	bool sent;	/* so is the COMMIT: what becomes of it decides */
	/* How often its parts were lost and sent again; when they were lost first. */
	unsigned repetitions;
	uint64_t lost_ms;
	/* For a member: the submission of its parts has begun, and has ended. */
	bool started, arrived;
	struct wrep_due due;
};

#endif
