/* Reads from a status what the placement policy needs to rank a member, and puts its obstacle into words. [any thread] */
#ifndef FUSEFS_CONDITIONS_TAKEOVER_H
#define FUSEFS_CONDITIONS_TAKEOVER_H

#include <jansson.h>
#include "placement/rank.h"

/* Returns `member` of `status` for the policy, without its `id`. `status` need not be judged, and needs only
 * "leader", "members", "facts", "application" and "tour.machines". */
struct fsd_candidate fsd_takeover_candidate(const json_t *status, const json_t *member);

/* Returns what the member's facts show to be missing there, with a remedy, borrowed from `status`; or NULL. */
const char *fsd_takeover_lack(const json_t *status, const json_t *member);

struct fsd_obstacle {
	const char
		*why; /* NULL: there is none. Otherwise a clause that follows the member's name. */
	const json_t *condition; /* the entry with the details and the remedy, or NULL */
	bool may_end_soon;	 /* a report that is due within seconds may remove it */
};

/* Returns the first condition of the judged `status` that explains an obstacle of `member`, or NULL. */
const json_t *fsd_takeover_cause(const json_t *status, const json_t *member,
				 enum fsd_takeover purpose);

/* Returns fsd_rank_obstacle() of `member` in words, borrowed from the judged `status`. Only a status with "ask" shows a drained
 * member at once. */
struct fsd_obstacle fsd_takeover_obstacle(const json_t *status, const json_t *member,
					  enum fsd_takeover purpose);

#endif
