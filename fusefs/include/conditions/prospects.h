/* Why the application is down, machine by machine: each member's rank (placement/rank.h) in words. [any thread] */
#ifndef FUSEFS_CONDITIONS_PROSPECTS_H
#define FUSEFS_CONDITIONS_PROSPECTS_H

#include "conditions/inquiry.h"

/* Returns a new array with {"node": ID, "banned": BOOL, "message": CLAUSE} for each member. The clause names the machine, and
 * then its ban or obstacle with the remedy, or when it will try. */
json_t *fsd_prospects_json(const struct fsd_inquiry *q);

#endif
