/* The work queue: what the applier has to do.
 *
 * Whoever has work embeds `struct wrep_work` in a struct of its own, beside what it needs to do it, and pushes
 * that. The queue knows no kind of work. A work may hold a database, an entry and the op of a request. The queue releases the
 * first two, and fails the op if the work is cancelled.
 *
 * Each work names what it is about: *lanes*. A lane is a database, known by its id, which is the index of the
 * entry that made it; all names together are one lane, 0. Within a lane one work is done after the other, as they
 * were pushed. A work in several lanes is a barrier for these: it begins when it is the first in each, and what is
 * behind it in any of them waits until it is done. A work may be about everything: it waits for all that is before
 * it, and all that is behind waits for it.
 *
 *	pushed:         1:A  2:B  3:A+B  4:C  5:all  6:A
 *	lane A          1 ── 3 ───────────────┐  ┌── 6
 *	lane B             2 ── 3 ────────────┤5 │
 *	lane C                       4 ───────┘  ┘
 *
 * A work that meets a lock, or a full disk, is *put off*: it keeps its places, is run again after a while, and holds
 * back its lanes alone. As long as none is, the works are done in the order of the pushes.
 *
 * A long work *yields* between its slices: the works that were pushed by then and may begin go first. In all else it counts as
 * running, so nothing overtakes it, and a sweep waits for it.
 *
 * A *sweep* is about all databases as they are when everything has been tried: it waits for what is before it, but not
 * for what is put off, nor for what stands behind that. It holds nothing back.
 *
 * A work that *grants a lock* runs only after all earlier works, because any of them may hold what the previous holder wrote.
 * It passes a database commit that waits for an application's SQLite lock, and what is behind that in its lanes: that
 * application may be the one that asks for the lock. It also passes the slices of a large file, if its holder cannot miss their
 * data: the work `is_visible` and no entry waits behind it, or it `keeps_out` the holder and only changes to that file do.
 *
 * After a work that *can wait*, the applier naps for WREP_NAP_MS. Further such works do not wake it, so a burst of them is
 * done in one go. Any other work ends the nap, and the order stays the same.
 */
#ifndef WALREPL_BASE_WORK_H
#define WALREPL_BASE_WORK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/types.h>

struct rlog_buf;
struct wrep;
struct wrep_db;
struct wrep_op;
struct wrep_work;
struct wrep_queue;

#define WREP_LANE_NAMES 0
#define WREP_NAP_MS 10

/* What can be done with a kind of work. No lock is held where it is not said otherwise. */
struct wrep_work_ops {
	const char *name;
	/* Do it, or what can be done of it now: then it calls wrep_work_put_off() before it returns. It may not push,
	 * nor take anything else from the queue, under a lock that a callback takes. */
	void (*run)(struct wrep *w, struct wrep_work *work);
	/* It is not going to be done, or not to its end, since the node stops, or is about to fetch: end whoever waits
	 * for it. The log has it. An `op` that is left gets -EIO. May be NULL. */
	void (*cancel)(struct wrep *w, struct wrep_work *work);
	/* After one of these, or instead: release what the kind has added to the struct. May be NULL. */
	void (*release)(struct wrep_work *work);
	/* May it be done now, while it waits for one that is put off? NULL: never. The queue's lock held. */
	bool (*overtakes)(const struct wrep_work *work);
	/* It has yielded. Would the process of thread `tid` (0: any) have to wait for it before it could use the file? NULL: no.
	 * The queue's lock held. */
	bool (*keeps_out)(const struct wrep_work *work, pid_t tid);
	/* It has waited for long: put what it needs of its entry where it outlives the process, and call
	 * wrep_queue_lighten(); or leave it as it is. NULL: it needs little. */
	void (*record)(struct wrep *w, struct wrep_work *work);
	/* It stands behind a work that lacks space: free now what it would free. True if it has freed anything. May be NULL. */
	bool (*free_room)(struct wrep *w, struct wrep_work *work);
	/* Its call has waited too long for space: end the call. It still runs later. NULL: `op` gets -EIO. */
	void (*give_up)(struct wrep *w, struct wrep_work *work);
	/* A fetch replaces everything: retire what this is about, beside `db`. May be NULL. The queue's lock held. */
	void (*retire)(struct wrep_work *work);
	/* It does what the log says, or counts on all of that being done: not while a fetch is due. */
	bool follows_log;
	bool finish_on_close; /* it is done even when the node stops */
	bool is_own_commit;   /* an application here waits for it */
	bool is_no_progress;  /* it does not count for wrep_queue_done_count() */
};

/* A work's place in a lane. The queue's own. */
struct wrep_place {
	uint64_t id;
	struct wrep_work *work;
	struct wrep_lane *lane;
	TAILQ_ENTRY(wrep_place) link;
};

/* What the queue does with the database of a work. db/ is a floor above it. */
struct wrep_work_db_ops {
	void (*retire)(struct wrep_db *db);
	void (*unref)(struct wrep_db *db);
};

/* Its owner makes it by wrep_work_make() or wrep_db_work_make(), says what it is about, and sets the fields up to
 * `can_wait`. The others are the queue's. */
struct wrep_work {
	const struct wrep_work_ops *ops;
	struct wrep_db *db; /* a reference, or NULL */
	const struct wrep_work_db_ops *db_ops;
	struct wrep_op *op; /* until wrep_work_end(); or NULL */
	struct rlog_buf
		*buf;	 /* the entry, a reference; NULL: there is none, or it is not in memory */
	uint64_t index;	 /* of the entry that it carries out; 0: none */
	bool is_awaited; /* by a request for which the kernel keeps a directory or a file locked */
	bool grants_lock; /* or makes a name that may serve as one */
	pid_t holder;	  /* the thread that gets that lock; 0: not known */
	bool can_wait;	 /* nobody waits for it */
	bool needs_log;	 /* it has an `index`, and is not recorded */
	size_t bytes;	 /* of `buf` */
	uint64_t sequence;
	enum { WREP_WORK_LANES, WREP_WORK_ALL, WREP_WORK_SWEEP } scope;
	enum {
		WREP_WORK_HELD,
		WREP_WORK_READY,
		WREP_WORK_RUNNING,
		WREP_WORK_PUT_OFF,
		WREP_WORK_YIELDED
	} state;
	bool amid; /* it runs before its turn */
	bool is_starved; /* its last run lacked space or descriptors */
	bool waits_for_sqlite; /* its last run met an application's lock on a database; set by `run` */
	bool is_visible; /* it yields, and programs on this node read its data already; set by `run` */
	unsigned again_ms;
	uint64_t again_at_ns;
	bool yields;
	uint64_t yields_to; /* the works up to this sequence; 0: it has never yielded */
	unsigned place_count, places_behind; /* the latter are not the first of their lanes */
	struct wrep_place *places;
	struct wrep_work *next_starving; /* see wrep_queue_starving() */
	TAILQ_ENTRY(wrep_work) link, state_link, scope_link, overtaking_link;
};
TAILQ_HEAD(wrep_works, wrep_work);

/* A zeroed struct of `size` bytes, of which a struct wrep_work is the first field. Never fails. */
void *wrep_work_make(size_t size, const struct wrep_work_ops *ops);
/* It carries out the entry at `index`. It takes a reference to `buf`, which may be NULL. */
void wrep_work_carries_out(struct wrep_work *work, uint64_t index, struct rlog_buf *buf);
/* Ends its op with `result`, if it has one. */
void wrep_work_end(struct wrep_work *work, int result);
/* Instead of `run`. */
void wrep_work_cancel(struct wrep *w, struct wrep_work *work);
/* It is about the database `id`, or WREP_LANE_NAMES, too; twice is once. Never fails. */
void wrep_work_is_about(struct wrep_work *work, uint64_t id);
void wrep_work_is_about_all(struct wrep_work *work);
void wrep_work_is_sweep(struct wrep_work *work);
/* Frees one that is in no queue, and has no op to end. NULL: nothing. */
void wrep_work_drop(struct wrep_work *work);
/* From its `run`: it could not be finished, and is to be run again in `ms` (not 0). */
void wrep_work_put_off(struct wrep_work *work, unsigned ms);
/* The same, for lack of space or descriptors. */
void wrep_work_starve(struct wrep_work *work, unsigned ms);
/* From its `run`: it has done a slice, and is to be run again after those that wait now. */
void wrep_work_yield(struct wrep_work *work);

/* `room`: something was done after wrep_queue_is_full() had said so; called without a lock. NULL: no memory. */
struct wrep_queue *wrep_queue_new(void (*room)(void *ctx), void *ctx);
void wrep_queue_free(struct wrep_queue *q); /* it is empty */

/* Append; takes `work`. Never fails, nor waits. [any thread] */
void wrep_queue_push(struct wrep_queue *q, struct wrep_work *work);
/* Somebody has begun to wait for a work that can wait: ends a nap. [any thread] */
void wrep_queue_hurry(struct wrep_queue *q);
/* The next that may begin; waits for one. NULL: none came for `timeout_ms` (negative: for ever), or the queue is
 * closed and holds none that may begin. It stays in its lanes until wrep_queue_done(). */
struct wrep_work *wrep_queue_next(struct wrep_queue *q, int timeout_ms);
/* It was run, or cancelled: unless it is put off or yields, it leaves its lanes, and is released. */
void wrep_queue_done(struct wrep_queue *q, struct wrep_work *work);
/* Retire what is queued. */
void wrep_queue_retire(struct wrep_queue *q);

/* More than so many bytes: who pushes is to wait until there is room. False once it is closed. */
#define WREP_QUEUE_BYTES_MAX (64u << 20)
bool wrep_queue_is_full(struct wrep_queue *q);
/* Nobody is waited for any more: what was put off is run at once. What is there, and what is pushed nevertheless, is
 * to be taken yet. */
void wrep_queue_close(struct wrep_queue *q);
bool wrep_queue_is_closed(struct wrep_queue *q);
bool wrep_queue_holds(struct wrep_queue *q,
		      const char *name);	      /* one of that kind that does not run? */
uint64_t wrep_queue_done_count(struct wrep_queue *q); /* works and slices, so far */
size_t wrep_queue_awaited_count(struct wrep_queue *q); /* works with `is_awaited` */
/* Has a slice been done in the last `ms` milliseconds? */
bool wrep_queue_has_sliced(struct wrep_queue *q, unsigned ms);
/* Is a work put off that does more than poll? One that polls is in no lane, and `is_no_progress`. */
bool wrep_queue_has_put_off(struct wrep_queue *q);
/* Is any work put off? False while a work that yields is under way: whoever waits may be waiting for that one. */
bool wrep_queue_is_stuck(struct wrep_queue *q);
/* The first entry that is not carried out and needs the log; 0: there is none. */
uint64_t wrep_queue_oldest_entry(struct wrep_queue *q);
/* The first entry that is not carried out, also if it is recorded; 0: there is none. Everything before it is in the
 * files. */
uint64_t wrep_queue_undone_entry(struct wrep_queue *q);
/* The same, among the entries of lane `id`. */
uint64_t wrep_queue_undone_entry_in(struct wrep_queue *q, uint64_t id);
/* The lowest lane above `after` in which an entry up to `index` is not carried out; UINT64_MAX: there is none.
 * WREP_LANE_NAMES if any such entry has no `record`, and so is not another node's transaction. */
uint64_t wrep_queue_undone_lane(struct wrep_queue *q, uint64_t index, uint64_t after);

/* ---- for who calls wrep_queue_next() ---- */

/* Should those that wait be recorded, since they fill the queue? */
bool wrep_queue_is_heavy(struct wrep_queue *q);
/* Call `record` of all that are put off, or stand behind one that is, in their order. From the `run` of a sweep. */
void wrep_queue_record(struct wrep_queue *q, struct wrep *w);
/* The work right behind `work`, if both are about the same single lane and no barrier or sweep comes before it; or NULL. */
struct wrep_work *wrep_queue_successor(struct wrep_queue *q, const struct wrep_work *work);
/* Is a work before this one put off for lack of space or descriptors? */
bool wrep_queue_starves_before(struct wrep_queue *q, const struct wrep_work *work);
/* Lists the works that starve and those that they hold back, by `next_starving`. The list lasts until wrep_queue_done(). */
struct wrep_work *wrep_queue_starving(struct wrep_queue *q);
/* Instead of `run`: if `work` grants a lock and an earlier work holds it back, this puts it off or lets it yield, and returns
 * true. It does not wait once an earlier work starves, so `run` must check wrep_queue_starves_before() and refuse the lock. */
bool wrep_queue_delay_lock(struct wrep_queue *q, struct wrep_work *work);
/* Has everything before it in that lane been done? It is about it. */
bool wrep_queue_is_first_in(struct wrep_queue *q, const struct wrep_work *work, uint64_t lane);
/* Does one that `is_awaited` or `is_own_commit` stand behind this work, in its lanes or in those of others that it holds back? */
bool wrep_queue_holds_up_request(struct wrep_queue *q, const struct wrep_work *work);
/* Does a work about names stand behind the first work of lane `id`, directly or through other lanes? */
bool wrep_queue_holds_up_names(struct wrep_queue *q, uint64_t id);
/* Is this work an entry without `record`, such as a change of names or attributes, or does one stand behind it? */
bool wrep_queue_holds_up_change(struct wrep_queue *q, const struct wrep_work *work);
/* It needs neither its entry in memory, which this releases, nor the log. */
void wrep_queue_lighten(struct wrep_queue *q, struct wrep_work *work);

#endif
