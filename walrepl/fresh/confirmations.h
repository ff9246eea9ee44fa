/* The rules by which a writer's node waits for the nodes that read what it has changed.
 *
 * For each subject (note.h), each reader owes a confirmation of the last committed version. A wait ends when every
 * reader has confirmed, or is late:
 *
 *	         no confirmation within the patience, or disconnected
 *	timely ───────────────────────────────────────────────────────→ late
 *	       ←───────────────────────────────────────────────────────
 *	         confirms the last version, or any version within the patience
 *
 * A reader is late for one subject at a time. Usually the cause is the node's: it is paused, or its disk is full. So
 * until it has made up for the subjects that it *missed*, it is late at once for every other one, and delays the writer
 * only once. A subject that is merely locked by an application there (WREP_FRESH_LOCKED) does not count as missed.
 *
 * With read leases (stale.h), being late is not enough. The wait ends only while this node has a *waiver*: the leader's word
 * that the reader has no lease, and so knows that it is stale. If no leader answers, the wait is *abandoned* after a limit.
 * A reader that has lost its lease already is waived before it is late, so it does not cost every writer the patience.
 *
 * Pure: no thread, no lock and no clock. Times are in milliseconds of one clock. One caller at a time.
 */
#ifndef WALREPL_FRESH_CONFIRMATIONS_H
#define WALREPL_FRESH_CONFIRMATIONS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include "fresh/note.h"
#include "raftlog.h"

#define WREP_CONFIRM_AGAIN_MS 100U	 /* until an unanswered question is repeated */
#define WREP_CONFIRM_LATE_AGAIN_MS 1000U /* the same for a late reader */

struct wrep_confirmations;

/* One wait. The caller provides the memory, until `release`. The fields are private. */
struct wrep_confirmation_wait {
	uint64_t version;
	unsigned unwaived_ms; /* for so long it has lacked nothing but waivers */
	LIST_ENTRY(wrep_confirmation_wait) link;
};

/* What the rules decide. None of these may call back. */
struct wrep_confirmation_effects {
	void (*send)(void *ctx, uint64_t node, const struct wrep_fresh_note *note);
	/* Never called by the two functions that take a struct wrep_notice. */
	void (*release)(void *ctx, struct wrep_confirmation_wait *wait);
	/* The node has become late for a first subject, or is late for none any more. */
	void (*changed)(void *ctx, uint64_t node, bool is_late);
	/* These three are called only after wrep_confirmations_need_waivers(). */
	/* Unless the node `is_late`, the leader is to grant it only if the node has no lease anyway. */
	void (*ask_for_waiver)(void *ctx, uint64_t node, bool is_late);
	void (*abandoned)(void *ctx); /* a wait is about to be released without a waiver */
	/* False: the node has turned out to be no reader of a subject whose readers were a guess. */
	bool (*may_read)(void *ctx, uint64_t subject, uint64_t node);
	void *ctx;
};

/* A change, and the nodes that read it. */
struct wrep_notice {
	uint64_t subject, version;
	bool is_guess; /* the readers are not known, so all members are listed */
	unsigned count;
	struct rlog_contact readers[RLOG_MEMBERS_MAX];
};

struct wrep_confirmation_counts {
	uint64_t waits;	   /* changes that have waited for a reader */
	uint64_t timeouts; /* how often a reader has used up the patience */
	unsigned late_count;
	uint64_t late[RLOG_MEMBERS_MAX]; /* IDs of nodes */
};

/* NULL: out of memory. The other functions abort then, like wrep_work_make(). */
struct wrep_confirmations *wrep_confirmations_new(unsigned patience_ms,
						  const struct wrep_confirmation_effects *effects);
/* Releases all waits. Accepts NULL. */
void wrep_confirmations_free(struct wrep_confirmations *c);

/* From now on a late reader holds up a wait until there is a waiver, for at most `limit_ms`, which is not 0. */
void wrep_confirmations_need_waivers(struct wrep_confirmations *c, unsigned limit_ms);
/* A waiver has arrived, which is valid before `until_ms`. */
void wrep_confirmations_waived(struct wrep_confirmations *c, uint64_t node, uint64_t until_ms,
			       uint64_t now_ms);
void wrep_confirmations_forget_waivers(struct wrep_confirmations *c);

/* The change is submitted. Asking now saves a message's delay after the commit. */
void wrep_confirmations_ask(struct wrep_confirmations *c, const struct wrep_notice *notice,
			    uint64_t now_ms);
/* The change is committed. True: `wait` will be released; false: there is nothing to wait for. */
bool wrep_confirmations_await(struct wrep_confirmations *c, const struct wrep_notice *notice,
			      struct wrep_confirmation_wait *wait, uint64_t now_ms);
/* A reader's message has arrived. */
void wrep_confirmations_heard(struct wrep_confirmations *c, uint64_t node,
			      const struct wrep_fresh_note *note, uint64_t now_ms);
/* To be called every RLOG_TICK_MS, with all members. */
void wrep_confirmations_tick(struct wrep_confirmations *c, const struct rlog_contact *members,
			     unsigned count, uint64_t now_ms);

void wrep_confirmations_count(const struct wrep_confirmations *c,
			      struct wrep_confirmation_counts *out);

#endif
