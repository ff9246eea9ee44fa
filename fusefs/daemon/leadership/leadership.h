/* Leadership requests, which only clusters below format level 6 send. When does the leader hand over to a node that wants to
 * write? These are the rules, without a thread, a clock or a lock. daemon/wish.c asks, and daemon/follow.c carries them out.
 *
 *	                       ┌ it got the lead for a program that has not tried again yet: until it may have
 *	somebody asks ─→ keeps ┤ applications here write: 50 to 250 ms from its beginning on, so that a move pays
 *	                       │ somebody has pinned it, or a transaction did not end: until then
 *	                       ├ one attempt only, while applications here write: until the next one
 *	                       └ the program sleeps for a second or so, while applications here write: until it wakes
 *	                 else gives it to who has waited longest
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
	FSD_ANSWER_NO_VOTE,   /* nor here: it stands by */
	FSD_ANSWER_NO_LEADER, /* there is nobody to ask */
	FSD_ANSWER_UNMOUNTED, /* nobody was asked: nobody sees this mount any more (umount -l) */
	FSD_ANSWERS
};

/* A node that asks for the lead. */
struct fsd_asker {
	uint64_t node;
	uint64_t since_ms;	/* a program there was refused first */
	uint64_t asked_ms;	/* it said so last */
	unsigned pause_ms;	/* so long after that the program tries again, at most */
	unsigned attempts;	/* so far; or FSD_WAITS */
	uint64_t not_before_ms; /* it did not take over: others get it until then; 0: never tried */
	enum fsd_answer told;	/* the last answer */
};

/* A node's time as the leader. All times by one clock; 0: never. */
struct fsd_tenure {
	uint64_t since_ms;	   /* it may write since then */
	uint64_t expects_until_ms; /* a program here is to try again by then */
	uint64_t wrote_ms;	   /* applications here last changed something */
	uint64_t pinned_until_ms;
	/* Attempts to give it away failed; no other before. */
	uint64_t not_before_ms;
	enum fsd_answer why_not;
	unsigned move_ms; /* the last move took so long */
};

struct fsd_verdict {
	const struct fsd_asker *to; /* it gets the lead; NULL: nobody does */
	enum fsd_answer answer;	    /* for those who do not */
	uint64_t until_ms;	    /* ask again then; FSD_NEVER: when something changes */
};

/* Zeros at first. Only the functions below change it. */
struct fsd_leadership {
	struct fsd_tenure tenure;
	struct fsd_asker askers[RLOG_MEMBERS_MAX];
	unsigned asker_count;
	uint64_t busy_since_ms; /* attempts have failed since then; 0: none has */
};

/* The node begins or ceases to lead. */
void fsd_leadership_restart(struct fsd_leadership *l, uint64_t expects_ms, uint64_t now_ms);
/* A node asks; and the transaction that was in the way ends. Both return whether to judge again. */
bool fsd_leadership_add(struct fsd_leadership *l, struct fsd_asker asker);
bool fsd_leadership_retry(struct fsd_leadership *l);
/* `is_on`: --follow-writer. */
struct fsd_verdict fsd_leadership_judge(struct fsd_leadership *l, bool is_on, uint64_t wrote_ms,
					uint64_t pinned_until_ms, uint64_t now_ms);
/* Nobody gets leadership. Fills `out` with the nodes whose answer has changed, and returns their number. */
unsigned fsd_leadership_refuse(struct fsd_leadership *l, enum fsd_answer answer, uint64_t now_ms,
			       struct fsd_asker out[RLOG_MEMBERS_MAX]);
/* An attempt to hand over begins. Returns the milliseconds that transactions get to end. */
unsigned fsd_leadership_begin(struct fsd_leadership *l, uint64_t now_ms);
/* `result`: 0; -EBUSY: a transaction did not end; -EROFS, -EALREADY: this node cannot hand over now; else `node` has failed. */
void fsd_leadership_end(struct fsd_leadership *l, uint64_t node, int result, uint64_t begun_ms,
			uint64_t now_ms);

/* Take out of the list who does not ask any more; how many are left. */
unsigned fsd_askers_prune(struct fsd_asker *askers, unsigned count, uint64_t now_ms);

struct fsd_verdict fsd_tenure_judge(const struct fsd_tenure *t, const struct fsd_asker *askers,
				    unsigned count, uint64_t now_ms);

/* A transaction did not end within the time that was given to it: how long to wait until the next attempt, and how much time
 * to give then. `since_ms`: the first attempt. */
void fsd_tenure_busy(struct fsd_tenure *t, uint64_t since_ms, uint64_t now_ms);
unsigned fsd_tenure_patience(uint64_t since_ms, uint64_t now_ms);

/* For people. */
const char *fsd_answer_words(enum fsd_answer answer);

#endif
