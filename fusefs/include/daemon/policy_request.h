/* The control request "policy": shows or changes the format hold, or voids the tokens (raftlog's policy.h).
 *
 *   {"command": "policy"}                 changes nothing
 *   {"command": "policy", "hold": 10}     holds the format level; 0 ends the hold
 *   {"command": "policy", "close": true}  voids all tokens
 *
 * The answer is {"error": "one line"}, or {"held": 10, "members": [...]} with "held" 0 for no hold. Each member has
 * "address" and the fields of struct rlog_profile under their own names.
 */
#ifndef FUSEFS_POLICY_REQUEST_H
#define FUSEFS_POLICY_REQUEST_H

#include <jansson.h>

struct fsd;

/* Answers the request "policy" with a new reference. [any thread that may wait] */
json_t *fsd_policy_answer(struct fsd *fs, const json_t *request);

#endif
