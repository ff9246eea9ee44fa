/* When a node asks for a file's delegation, and how long it keeps one that is recalled.
 *
 * A refused SQLite sleeps before it tries again, and the node sees only the attempts. So it predicts the next attempt from
 * the last pause. It wants the delegation until then, and keeps it until then, because otherwise the writer would never
 * find the fence open. These times decide only who writes next, never what is committed.
 *
 * Pure. Times are milliseconds of one monotonic clock, which is never 0.
 */
#ifndef WALREPL_DELEGATION_TURN_H
#define WALREPL_DELEGATION_TURN_H

#include <stdbool.h>
#include <stdint.h>

/* The kind of writer that waits. */
enum wrep_wish {
	WREP_WISH_REQUEST, /* a request, which is repeated at the grant */
	WREP_WISH_RETRIES, /* SQLite, which sleeps and tries again */
	WREP_WISH_BLOCKS,  /* SQLite, which waits in the lock call */
};

/* All zero at first. */
struct wrep_turn {
	enum wrep_wish wish;
	uint64_t since_ms, tried_ms; /* the first and the last attempt of the waiting writers */
	unsigned attempts;
	uint64_t next_ms;   /* the earliest time of the next one */
	uint64_t wakes_ms;  /* a writer that sleeps for long is not expected before */
	uint64_t until_ms;  /* the next attempt is expected by then */
	uint64_t held_ms;   /* when the node got the delegation */
	uint64_t wrote_ms;  /* its last commit */
	uint64_t began_ms;  /* its first commit since `held_ms`; until then that time */
	unsigned trip_ms;   /* as of the last recall */
	uint64_t needed_ms; /* a release before this time would leave the file idle */
};

/* A writer was refused. */
void wrep_turn_wish(struct wrep_turn *t, enum wrep_wish wish, uint64_t now_ms);
/* The last application has closed the file, so no SQLite waits. */
void wrep_turn_forget_sqlite(struct wrep_turn *t);
/* The node has got the delegation. */
void wrep_turn_begin(struct wrep_turn *t, uint64_t now_ms);

void wrep_turn_committed(struct wrep_turn *t, uint64_t now_ms);
/* The leader recalls it for a writer that wakes in `wake_ms`, at a distance of `trip_ms`. */
void wrep_turn_recalled(struct wrep_turn *t, unsigned wake_ms, unsigned trip_ms, uint64_t now_ms);

/* In how many milliseconds the waiting writer tries again; 0: very soon, or it is not known. */
uint16_t wrep_turn_wake_ms(const struct wrep_turn *t, uint64_t now_ms);
/* Should the node ask for the delegation now? */
bool wrep_turn_is_wanted(const struct wrep_turn *t, uint64_t now_ms);
/* When that answer changes by itself; 0: never. */
uint64_t wrep_turn_next_change(const struct wrep_turn *t, uint64_t now_ms);
/* How long a writer has waited, at least 1; 0: none waits. */
unsigned wrep_turn_waits_ms(const struct wrep_turn *t, uint64_t now_ms);

/* The delegation is recalled. 0: release it; otherwise ask again after so many milliseconds, or after a commit. */
unsigned wrep_turn_keeps_ms(const struct wrep_turn *t, bool is_writing, uint64_t now_ms);

#endif
