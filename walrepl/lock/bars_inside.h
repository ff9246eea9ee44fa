/* What the two sides of a bar share. The mutex of the lock table guards all of it.
 *
 * Their notes may be lost, repeated and reordered.
 *
 *	0     1      2            10      18      26       34      42
 *	kind  flags  database ID  serial  number  version  sender  receiver
 */
#ifndef WALREPL_LOCK_BARS_INSIDE_H
#define WALREPL_LOCK_BARS_INSIDE_H

#include "lock/bars.h"

#define WREP_BAR_REPEAT_MS 20 /* until a call repeats its question */
#define WREP_SQLITE_RANGE ((struct wrep_bytes){WREP_PENDING_BYTE, WREP_SHARED_RANGE.last})

enum wrep_bar_kind {
	WREP_BAR_STATE = 0xa8, /* from the writer's node */
	WREP_BAR_CLEAR,	       /* no application reads, and none will begin to */
	WREP_BAR_READS,	       /* one has read for the patience, unless WREP_BAR_EARLY */
	WREP_BAR_QUERY,	       /* a reader waits, and asks for the state */
};

/* Flags of WREP_BAR_STATE. */
#define WREP_BAR_HELD 1U /* otherwise it is lifted, for good */
#define WREP_BAR_ASKS 2U /* a call waits for CLEAR or READS */
#define WREP_BAR_HASTY \
	4U /* ... and waits for no reader: in WAL mode, SHARED lasts until the close */
#define WREP_BAR_STAYS 8U /* answers a QUERY: the reader is to fail */
/* Of WREP_BAR_READS: the patience has not run out, so the real answer follows. The node is not to count as silent meanwhile. */
#define WREP_BAR_EARLY 16U

struct wrep_bar_note {
	enum wrep_bar_kind kind;
	uint8_t flags;
	uint64_t id;
	uint64_t serial;  /* rises with each bar of the writer's node */
	uint64_t number;  /* of a question, which its answer repeats */
	uint64_t version; /* STATE: readers that are let in should wait for this one */
	uint64_t node;	  /* the other one */
	bool by_leader; /* a copy goes through the leader, so that it precedes the leader's next verdict */
};

/* A member that this node's writers have asked. */
struct wrep_bar_peer {
	uint64_t node;
	unsigned silent_ms; /* for so long calls have waited for it since its last answer */
	uint64_t missed_ms; /* up to when that is counted */
	uint64_t waived_until_ms, waived_by; /* that leader grants it no read lease until then */
};

struct wrep_bars {
	uint64_t leader;
	uint64_t last_serial, last_number;
	LIST_HEAD(, wrep_own_bar) own;
	LIST_HEAD(, wrep_foreign_bar) foreign;
	struct wrep_bar_peer peers[RLOG_MEMBERS_MAX];
	/* The readers in the verdict that this node may be about to confirm. `id` 0: there is none. */
	struct {
		uint64_t id, nodes[RLOG_MEMBERS_MAX];
		unsigned count;
	} arriving;
};

static inline bool wrep_lock_is_sqlites(const struct wrep_lock *lock)
{
	return lock->bytes.first >= WREP_SQLITE_RANGE.first &&
	       lock->bytes.last <= WREP_SQLITE_RANGE.last;
}

void wrep_bar_post(struct wrep *w, const struct wrep_bar_note *note) REQUIRES(w->locks->lock);
bool wrep_bar_note_is_ours(const struct rlog_note *bytes);
/* Decodes such a note. False: it is for another node, and has been passed on. */
bool wrep_bar_receive(struct wrep *w, uint64_t from, const struct rlog_note *bytes,
		      struct wrep_bar_note *out);

/* The writer's side. No lock is held, unless the declaration says so. */
void wrep_own_bars_review(struct wrep *w, uint64_t number);
void wrep_own_bars_tick(struct wrep *w);
void wrep_own_bar_answered(struct wrep *w, const struct wrep_bar_note *note);
void wrep_own_bar_queried(struct wrep *w, const struct wrep_bar_note *note);
/* Bars the nodes in `arriving`, if their database has a bar. */
void wrep_own_bar_extend(struct wrep *w) REQUIRES(w->locks->lock);
struct wrep_bar_peer *wrep_bar_peer(struct wrep *w, uint64_t node) REQUIRES(w->locks->lock);
void wrep_own_bars_free(struct wrep_bars *all);

/* The reader's side, likewise. */
void wrep_foreign_bars_review(struct wrep *w, uint64_t number);
/* Forgets the bars that have lapsed by `now_ms`. */
void wrep_foreign_bars_forget(struct wrep_bars *all, uint64_t now_ms);
void wrep_foreign_bar_told(struct wrep *w, const struct wrep_bar_note *note);

#endif
