/* The queue of parked requests. A request waits here for a condition, until a deadline, and then continues. A signal to
 * the calling thread ends the wait.
 *
 * One task checks and resumes all of them, one after the other, and holds no lock meanwhile.
 */
#ifndef FUSEFS_PARKING_H
#define FUSEFS_PARKING_H

#include "mount/mount.h"

struct fsd_parking;
struct fsd_pend;

/* One pass over the queue. */
struct fsd_round {
	uint64_t now_ms;
	bool is_last;	/* the daemon ends */
	bool has_asked; /* for leadership, which happens once in a round ... */
	bool is_denied; /* ... and it will not come soon */
};

/* A kind of wait. */
struct fsd_wait {
	int first_ms, every_ms; /* when a request is checked first, and how often then */
	/* WREP_PENDING: wait on; 0: the condition holds; -ETIMEDOUT: the deadline has passed. */
	int (*check)(struct fsd_pend *pend, struct fsd_round *round);
	/* Continue with that result, or with -EINTR. The request stays parked until fsd_unpark(). */
	void (*resume)(struct fsd_pend *pend, int result);
	/* Does only a fatal signal end the wait, as on a local disk? NULL: any signal does. */
	bool (*outlasts_signals)(const struct fsd_pend *pend);
};

/* NULL: out of memory. */
struct fsd_parking *fsd_parking_new(void);
/* Begin to check. End with a last round, after which nothing is parked any more. [main thread] */
void fsd_parking_start(struct fsd *fs);
void fsd_parking_stop(struct fsd *fs);

/* False: the queue has stopped. Another thread may resume the request before this returns. [any thread] */
bool fsd_park(struct fsd_pend *pend, const struct fsd_wait *wait);
/* A condition may hold now: check the requests at once. [any thread] */
void fsd_parking_look(struct fsd *fs);
/* How often that was called. [any thread] */
uint64_t fsd_parking_looks(const struct fsd *fs);
/* Does nothing to a request that is not parked. A check or resumption may still be under way. [any thread] */
void fsd_unpark(struct fsd_pend *pend);

/* The kernel has interrupted the request with this number. Sets `is_interrupted` of the request that has it as its `unique`,
 * if that is parked now or in a moment. [any thread] */
void fsd_op_interrupt(void *fs, uint64_t unique);

/* Note that the request has waited in vain. Its thread's next request soon after belongs to the same attempt, and is
 * not to wait as long once more: SQLite opens again, for reading only; a program closes the file that it could not
 * write. [any thread] */
void fsd_parking_give_up(const struct fsd_pend *pend, const struct fsd_wait *wait);
/* Has the request's thread given that wait up within the last second, and not before `since_ms`? [any thread] */
bool fsd_parking_gave_up(const struct fsd_pend *pend, const struct fsd_wait *wait,
			 uint64_t since_ms);

#endif
