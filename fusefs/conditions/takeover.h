/* Could a member take the application over? `drill`, the daemon and the table of conditions ask here. [any thread] */
#ifndef FUSEFS_CONDITIONS_TAKEOVER_H
#define FUSEFS_CONDITIONS_TAKEOVER_H

#include <jansson.h>
#include <stdbool.h>

enum fsd_takeover {
	FSD_TAKEOVER_FAILOVER, /* the leader fails */
	FSD_TAKEOVER_DRILL, /* a planned move, which also needs a member that stands by, and is not drained */
	FSD_TAKEOVER_RETRY, /* a planned move that is to prove a repair, so earlier failures there do not count */
};

struct fsd_obstacle {
	const char
		*why; /* NULL: there is none. Otherwise a clause that follows the member's name. */
	const json_t *condition; /* the entry with the details and the remedy, or NULL */
	bool may_end_soon;	 /* a report that is due within seconds may remove it */
};

/* What a member lacks by its own facts (daemon/facts.h), as a clause that may borrow from them; or NULL. Either argument may be
 * NULL. The daemon hands over to no such member. */
const char *fsd_takeover_lack(const json_t *facts, const json_t *of_leader);

/* The first condition of the judged `status` that disables `member`, or NULL. */
const json_t *fsd_takeover_disability(const json_t *status, const json_t *member,
				      enum fsd_takeover purpose);

/* The first reason why `member` of the judged `status` could not take over now. The result borrows from `status`. Only a status
 * with "ask" tells of a drained member at once. */
struct fsd_obstacle fsd_takeover_obstacle(const json_t *status, const json_t *member,
					  enum fsd_takeover purpose);

#endif
