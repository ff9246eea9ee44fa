/* What this node has granted as the leader, in all its terms. It proves that nobody had a lock since its holder lost it.
 *
 * The history is in memory and has a fixed size. What it has forgotten, or cannot tell apart, proves nothing.
 * Pure: no thread, no lock, no clock.
 */
#ifndef WALREPL_LOCK_HISTORY_H
#define WALREPL_LOCK_HISTORY_H

#include <stdint.h>

#define WREP_HISTORY_BUCKETS 4093 /* a prime, so the flocks and range leases of a file are apart */
#define WREP_HISTORY_TERMS 16

/* A point in the history of the leader of `term`. A `serial` of 0 is the start of that term. */
struct wrep_history_point {
	uint64_t term, serial;
};

/* All zero is empty. */
struct wrep_history {
	uint64_t serial; /* grows with each term and each grant */
	struct wrep_led_term {
		struct wrep_history_point start;
		uint64_t previous;   /* no term between that one and this one has granted a lock */
	} terms[WREP_HISTORY_TERMS]; /* the latest first */
	struct {
		uint64_t any, exclusive;
	} last_grants[WREP_HISTORY_BUCKETS];
};

/* Notes that this node leads in `term`; may be repeated. `previous` is the term before it in the Raft log; 0: not known. */
void wrep_history_lead(struct wrep_history *h, uint64_t term, uint64_t previous);
void wrep_history_grant(struct wrep_history *h, uint64_t file, bool is_exclusive);

/* The record of `term`, or NULL if this node has not led in it or has forgotten it. */
const struct wrep_led_term *wrep_history_term(const struct wrep_history *h, uint64_t term);
/* Is it certain that this node has granted nothing after `since` that conflicts with such a lock? */
bool wrep_history_is_clear(const struct wrep_history *h, struct wrep_history_point since,
			   uint64_t file, bool is_exclusive);

#endif
