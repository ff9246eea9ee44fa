/* Requests that wait. This is the only place where a request is parked, timed out, interrupted and repeated.
 *
 * The host serves a request in *attempts*. An attempt calls walrepl with a `struct wrep_op`, and gets its result at once or
 * through `done`. Three results mean that the attempt has left the request undone, and that a later one may succeed:
 *
 *	result          waits for                          limit                         signal that ends the wait
 *	WREP_AGAIN      others, to close the database      1 s, then a last attempt      none
 *	                a commit, or lock tracing          that step's own               none
 *	                a lock, in short waits             the attempts' own             as the attempts decide
 *	                an entry or a sync made for it     that step's own               none
 *	                the node, to catch up              no progress: -ETIMEDOUT       a fatal one
 *	                the node, to be fresh              commit timeout: -ETIMEDOUT    a fatal one
 *	-EROFS          leadership, or a delegation        `waits_ms`, a last attempt    a fatal one
 *	WREP_OUTDATED   nothing                            the commit timeout: -ESTALE   a fatal one
 *
 *	wrep_request_begin() ──→ the call ──→ wrep_request_waits() ── false ──→ the host answers
 *	         ↑                                   │ true       ↑
 *	         └────── WREP_AGAIN ────────────  `resume` ── any other result
 *
 * While the writers pause for a handover, `waits_ms` does not run.
 *
 * A repeated attempt is the same as a request that arrives late, so it may rely on nothing that an earlier attempt saw. The
 * few facts that must outlast an attempt are in `wrep_op.notes`. A waiting request holds no lock of walrepl's. The kernel
 * may hold a directory or a page for it, which the applier may need. So one thread of its own, `waits`, checks and resumes
 * all requests, and it never waits for the applier.
 *
 * An open that the applier has yet to serve, and a flock in its queue, are pending instead of parked. The same thread
 * withdraws them when their caller gets a fatal signal. For a blocking lock call, any signal counts as a fatal one does.
 *
 * No wake-up is lost, because no request depends on being told. The thread evaluates each request's condition itself, in
 * rounds, and a round always follows the later of these two events:
 *
 *  - The request is parked. That counts it, and asks for a round. So a condition that came true between the attempt and
 *    the parking is seen.
 *  - The condition comes true. The code that made it true then asks for a round, unless the count is 0. In that case the
 *    parking is still to come, and its round sees the change.
 *
 * The thread clears the demand for a round before it evaluates anything, so a change during a round causes another. A
 * condition that is false again by then comes true again in the same way. A needless repetition only parks the request again.
 *
 * When the replica stops, each parked request gets a last attempt. From before wrep_stop() on, the host must refuse every
 * attempt of an application that would change something: an entry or a sync that it started could no longer wake it.
 */
#ifndef WALREPL_REQUESTS_H
#define WALREPL_REQUESTS_H

#include "walrepl.h"

struct wrep_db;

#define WREP_WAITS_LONG UINT32_MAX /* as `waits_ms`: until the commit timeout */

/* Private to walrepl/txn/waits.c. */
struct wrep_wait {
	/* Guarded by the lock of the queue. */
	enum { WREP_WAIT_ACTIVE, WREP_WAIT_WATCHED, WREP_WAIT_PARKED } state;
	TAILQ_ENTRY(wrep_request) link;
	/* The rest belongs to the attempt, and to the queue's thread while the request is parked. */
	enum wrep_until {
		WREP_UNTIL_NOW,
		WREP_UNTIL_CLOSED,
		WREP_UNTIL_TRUE,
		WREP_UNTIL_CHANGED,
		WREP_UNTIL_WOKEN,
		WREP_UNTIL_READY,
		WREP_UNTIL_RIGHT,
		WREP_UNTIL_FRESH,
	} until;
	struct wrep_db *db;		   /* CLOSED, TRUE: a reference */
	unsigned own_opens;		   /* CLOSED */
	bool needs_leader;		   /* see wrep_wait_fresh_to_lock() */
	bool gives_way;			   /* see wrep_wait_fresh_to_look_up() */
	bool (*holds)(struct wrep_db *db); /* TRUE */
	const _Atomic uint64_t *counter;   /* CHANGED, or NULL */
	uint64_t seen;			   /* CHANGED */
	_Atomic int outcome;	 /* what `resume` is to get; WREP_PENDING: not known yet */
	struct wrep_op *watched; /* the pending op that `withdraw` ends, or NULL */
	void (*withdraw)(struct wrep *w, struct wrep_op *op);
	uint64_t attempt_ms, until_ms,
		signals_ms; /* the attempt began; the deadline; the last look for signals */
	uint64_t grants;    /* when the attempt began */
	uint64_t paused_ms, checked_ms; /* RIGHT: how long writers have paused, up to that time */
	bool is_last;
};

/* What a request has found by a path. */
enum wrep_subject {
	WREP_SUBJECT_FILE,
	WREP_SUBJECT_DIR,
	WREP_SUBJECT_TARGET_DIR,
	WREP_SUBJECT_COUNT
};

/* The host provides the memory, zeroed but for the fields above `wait`, until the request is answered. */
struct wrep_request {
	/* The wait is over. WREP_AGAIN: make another attempt. Anything else is the result of the last attempt, and goes to
	 * wrep_request_waits() like any other. [the `waits` thread, holding no lock] */
	void (*resume)(struct wrep_request *request, int result);
	/* Has the caller a signal that ends its wait? [the `waits` thread, holding no lock] */
	bool (*has_signal)(struct wrep_request *request);
	pid_t tid;	     /* the thread that asks; 0: not known */
	uint64_t arrived_ms; /* by rlog_clock_ms() */
	/* An attempt may set the next four. */
	unsigned waits_ms; /* after -EROFS, from the arrival on; 0: that result is final */
	unsigned
		catch_up_ms; /* for a node that makes no progress in catching up; 0: the commit timeout */
	bool reads_names; /* that time counts from the last progress, also if the request came later */
	bool joins_for_sqlite; /* a failure becomes EISDIR, or SQLite would open the file for reading */
	struct wrep_wait wait;
	/* Private to walrepl/file/stale_name.c. */
	const char *found_as[WREP_SUBJECT_COUNT];
	bool knows_names; /* this node has the renames that came before the call */
	/* Private to walrepl/lock/flock_names.c: what the last attempt has found, and how many attempts have met a change. */
	struct wrep_guarded_name {
		uint64_t id, version, foreign_version; /* of the file; 0: there is none */
	} guarded[2];
	bool is_guarded;
	unsigned guarded_changes;
};

/* Begins an attempt that uses `op`. The host has filled that in, and has kept the `notes` of the previous attempt's. An
 * op that has not been through this function never waits: WREP_AGAIN is its result. [any thread] */
void wrep_request_begin(struct wrep *w, struct wrep_request *request, struct wrep_op *op);
/* Ends an attempt with `*result`, and parks the request if it has to wait. True: the request waits, and `resume` may be
 * called before this returns. False: `*result` is the answer, and never WREP_AGAIN or WREP_OUTDATED. [any thread,
 * holding no lock of walrepl's; also after wrep_close(), for an attempt that the host has refused] */
bool wrep_request_waits(struct wrep *w, struct wrep_request *request, int *result);

/* Check that a path still leads to what the request found. Each attempt calls these before it changes that. 0; -ESTALE: this
 * node was stale, and the path has changed since the first call. With `waits` a stale node first catches up: WREP_AGAIN; -EROFS
 * or -ENOSPC if it cannot. A fresh node does the same for a database that may be losing its name. [any thread] */
int wrep_file_check_name(struct wrep_file *f, bool waits, struct wrep_op *op);
int wrep_dir_check_name(struct wrep_dir *d, enum wrep_subject what, bool waits, struct wrep_op *op);

/* Waits until `*counter` differs from `seen`, and for `within_ms` at most. `counter` may be NULL. The code that changes
 * it calls wrep_waits_look(). The attempts themselves look for signals, and give up. WREP_AGAIN. */
int wrep_wait_change(struct wrep_op *op, const _Atomic uint64_t *counter, uint64_t seen,
		     unsigned within_ms);
/* Has the parked requests check their conditions, one of which may have come true. [any thread] */
void wrep_waits_look(struct wrep *w);
/* Makes a request wait until this node has caught up. 0 if it has; else WREP_AGAIN, or -ENOTCONN when it stops. [any thread] */
int wrep_wait_ready(struct wrep *w, struct wrep_op *op);
/* As wrep_name_is_for_database(), with this node's globs. A wait for such a name must have a limit. [any thread] */
bool wrep_name_suits_database(const struct wrep *w, const char *path);
/* Notes whether the node has made progress in catching up. The host calls it now and then. [any thread] */
void wrep_note_progress(struct wrep *w);

#endif
