/* Could a member take the application over? `drill`, the daemon and the table of conditions ask here. Among the members that
 * could, `drill` and the daemon then ask fsd_conditions_is_last_resort(). [any thread] */
#ifndef FUSEFS_CONDITIONS_TAKEOVER_H
#define FUSEFS_CONDITIONS_TAKEOVER_H

#include <jansson.h>
#include <stdbool.h>

enum fsd_takeover {
	FSD_TAKEOVER_FAILOVER, /* the leader fails */
	FSD_TAKEOVER_DRILL, /* a planned move, which also needs a member that stands by, and is not drained */
	FSD_TAKEOVER_RETRY, /* a planned move that is to prove a repair, so earlier failures there do not count */
	FSD_TAKEOVER_HANDOVER, /* the daemon moves the application */
	FSD_TAKEOVER_LEADERSHIP, /* the daemon moves leadership and the floating address, so the member needs no `run` */
};

struct fsd_obstacle {
	const char
		*why; /* NULL: there is none. Otherwise a clause that follows the member's name. */
	const json_t *condition; /* the entry with the details and the remedy, or NULL */
	const char *lack;	 /* what the member's facts show to be missing there, or NULL */
	bool may_end_soon;	 /* a report that is due within seconds may remove it */
};

/* Returns the first reason why `member` of `status` could not take over now. The result borrows from `status`, which needs
 * "leader", "facts" and "application". If it is judged, its conditions count too. Only a status with "ask" shows a drained member
 * at once. */
struct fsd_obstacle fsd_takeover_obstacle(const json_t *status, const json_t *member,
					  enum fsd_takeover purpose);

/* Returns the first condition of the judged `status` that disables `member`, or NULL. */
const json_t *fsd_takeover_disability(const json_t *status, const json_t *member,
				      enum fsd_takeover purpose);

#endif
