/* Requests that wait for a condition, and are then made again. They wait in a list, not in a thread. */
#ifndef WALREPL_TXN_POSTPONED_H
#define WALREPL_TXN_POSTPONED_H

#include "db/db.h"

enum wrep_until {
	/* No other handle of the database is open, or wrep_postponed_is_late(). A program that has just closed the database
	 * still counts for a moment: close(2) waits for FLUSH, but the kernel sends RELEASE later. */
	WREP_UNTIL_CLOSED,
	WREP_UNTIL_DECIDED,  /* the database has no undecided commit */
	WREP_UNTIL_WAL_FREE, /* the snapshotter has released its -wal (snapshot/wal_hold.h) */
};

struct wrep_postponed {
	struct wrep_op wake;	     /* first; private */
	struct wrep_postponed *next; /* private */
	enum wrep_until until;
	/* Makes the request again, with no lock held. Returns as the function that postponed it. */
	int (*again)(struct wrep_postponed *r);
	/* Reports a result other than WREP_PENDING; NULL: op->done does. */
	void (*end)(struct wrep_op *op, int result);
	struct wrep_op *op;
	struct wrep_db *db; /* the one it waits for */
	unsigned own;	    /* how many opens of `db` are the caller's */
	/* The arguments, as far as `again` needs them. */
	struct wrep_file *file;
	struct wrep_dir *dir;
	int flags;
	struct wrep_new_file as;
	uint64_t off;
	const void *bytes;
	size_t len;
};

/* A copy with its own bytes and references. NULL: out of memory. */
struct wrep_postponed *wrep_postponed_copy(const struct wrep_postponed *like);
/* Makes the request again, or ends it with a nonzero `result`, and frees the copy. No lock held. */
void wrep_postponed_resume(struct wrep_postponed *r, int result);
void wrep_postponed_free(struct wrep_postponed *r);

/* Lets a copy wait. WREP_PENDING; -EIO: the daemon stops; -ENOMEM. No lock held. */
int wrep_postpone(const struct wrep_postponed *like);
/* Has the request waited long enough for others to close the database? Its first call starts the time. */
bool wrep_postponed_is_late(struct wrep_op *op);
/* A database was closed, or time has passed: resumes what waits for that. When the daemon stops, fails all. No lock held. */
void wrep_postponed_tick(struct wrep *w);
/* Takes the first that waits for a -wal out of the list; NULL: none does. No lock held. */
struct wrep_postponed *wrep_postponed_take_wal(struct wrep *w);

#endif
