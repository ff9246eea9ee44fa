/* Leadership requests, which only clusters below format level 6 send. When does the leader hand over to a node that wants to
 * write? These are the rules, without a thread, a clock or a lock. daemon/wish.c asks, and daemon/follow.c carries them out.
 *
 *	                       ┌ it leads for a program that has not tried again yet: until that is due
 *	somebody asks ─→ keeps ┤ applications here write: 50 to 250 ms from the tenure's beginning, so that a move pays
 *	                       │ somebody has pinned it, or a transaction did not end: until then
 *	                       ├ the asking program has tried once, while applications here write: until it retries
 *	                       └ the program sleeps for a second or so, while applications here write: until it wakes
 *	                 else it hands over to the node that has waited longest
 *
 * A node that asked once, and not again, is forgotten when its program should have tried again.
 */
#ifndef FUSEFS_DAEMON_LEADERSHIP_H
#define FUSEFS_DAEMON_LEADERSHIP_H

#include "raftlog.h"

#define FSD_WAITS UINT32_MAX /* it does not try again, but waits for the lock */
#define FSD_NEVER UINT64_MAX
/* A program is expected again within the time that it slept before and a quarter of that, but no more than this later. */
#define FSD_LATER_MS 250u

/* What a node that asks is told. On the wire: only append. */
enum fsd_answer {
	FSD_ANSWER_NONE,
	FSD_ANSWER_GIVES,
	FSD_ANSWER_PINNED,
	FSD_ANSWER_IN_USE,
	FSD_ANSWER_TRANSACTION, /* one is open on the leader */
	FSD_ANSWER_CANNOT_SERVE,
	FSD_ANSWER_OFF,
	FSD_ANSWER_DRAINED,   /* nobody was asked: this node is drained */
	FSD_ANSWER_NO_VOTE,   /* nobody was asked: this node is a non-voter */
	FSD_ANSWER_NO_LEADER, /* there is nobody to ask */
	FSD_ANSWER_UNMOUNTED, /* nobody was asked: this node is unmounted (umount -l) */
	FSD_ANSWERS
};

/* A node that asks for leadership. */
struct fsd_asker {
	uint64_t node;
	uint64_t since_ms;	/* when a program there was first refused */
	uint64_t asked_ms;	/* when the node last asked */
	unsigned pause_ms;	/* the program tries again within this time of `asked_ms` */
	unsigned attempts;	/* so far; or FSD_WAITS */
	uint64_t not_before_ms; /* after it has failed to take over: its next chance; or 0 */
	enum fsd_answer told;	/* the last answer */
};

/* A node's time as the leader. All times by one clock; 0: never. */
struct fsd_tenure {
	uint64_t since_ms;	   /* since when the node may write */
	uint64_t expects_until_ms; /* a program here is to try again by then */
	uint64_t wrote_ms;	   /* when applications here last changed something */
	uint64_t pinned_until_ms;
	/* After a failed handover: the time of the next attempt, and the answer until then. */
	uint64_t not_before_ms;
	enum fsd_answer why_not;
	unsigned move_ms; /* how long the last handover took */
};

struct fsd_verdict {
	const struct fsd_asker *to; /* the node that gets leadership, or NULL */
	enum fsd_answer answer;	    /* for the other nodes that ask */
	uint64_t until_ms;	    /* when to judge again; FSD_NEVER: when something changes */
};

/* Zeros at first. Only the functions below change it. */
struct fsd_leadership {
	struct fsd_tenure tenure;
	struct fsd_asker askers[RLOG_MEMBERS_MAX];
	unsigned asker_count;
	uint64_t busy_since_ms; /* attempts have failed since then; 0: none has */
};

/* Forgets the requests, because this node begins or ceases to lead. A program here that has asked for leadership will have
 * tried again by `expects_ms`; 0: there is none. */
void fsd_leadership_restart(struct fsd_leadership *l, uint64_t expects_ms, uint64_t now_ms);
/* Adds or renews a node's request for leadership. Returns whether to judge again. */
bool fsd_leadership_add(struct fsd_leadership *l, struct fsd_asker asker);
/* Allows the next handover at once, when the transaction that was in its way has ended. Returns whether to judge again. */
bool fsd_leadership_retry(struct fsd_leadership *l);
/* Drops the lapsed requests, and decides who gets leadership now, if anybody. `is_on`: --follow-writer. */
struct fsd_verdict fsd_leadership_judge(struct fsd_leadership *l, bool is_on, uint64_t wrote_ms,
					uint64_t pinned_until_ms, uint64_t now_ms);
/* Refuses all requests with `answer`. Fills `out` with the nodes whose answer has changed, and returns their number. */
unsigned fsd_leadership_refuse(struct fsd_leadership *l, enum fsd_answer answer, uint64_t now_ms,
			       struct fsd_asker out[RLOG_MEMBERS_MAX]);
/* Notes that an attempt to hand over begins. Returns the milliseconds that transactions get to end. */
unsigned fsd_leadership_begin(struct fsd_leadership *l, uint64_t now_ms);
/* Notes the result of an attempt to hand over to `node`, and when to try again. `result` is 0; -EBUSY: a transaction did not
 * end; -EROFS, -EALREADY: this node cannot hand over now; else `node` has failed. */
void fsd_leadership_end(struct fsd_leadership *l, uint64_t node, int result, uint64_t begun_ms,
			uint64_t now_ms);

/* Removes the requests that were not repeated in time, and returns how many are left. */
unsigned fsd_askers_prune(struct fsd_asker *askers, unsigned count, uint64_t now_ms);

/* Decides which of the `askers` gets leadership now, if any, by the rules at the top of this file. */
struct fsd_verdict fsd_tenure_judge(const struct fsd_tenure *t, const struct fsd_asker *askers,
				    unsigned count, uint64_t now_ms);

/* Postpones the next handover, because a transaction did not end in time. `since_ms`: when the first attempt began. */
void fsd_tenure_busy(struct fsd_tenure *t, uint64_t since_ms, uint64_t now_ms);
/* The milliseconds that an attempt gives transactions to end. They grow with the time since the first attempt, `since_ms`. */
unsigned fsd_tenure_patience(uint64_t since_ms, uint64_t now_ms);

/* The answer as a clause for people. */
const char *fsd_answer_words(enum fsd_answer answer);

#endif
