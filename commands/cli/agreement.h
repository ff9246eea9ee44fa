/* Changes the cluster's policy through one daemon, and waits for the other members to store it.
 * daemon/policy_request.h describes requests and answers. */
#ifndef COMMANDS_AGREEMENT_H
#define COMMANDS_AGREEMENT_H

#include <jansson.h>

/* Sends `request`, which is consumed, to the daemon that serves `data`. Then waits a few seconds at most until every
 * member has stored the policy. Returns the last answer, or NULL after an error message. */
json_t *fsd_agreement_reach(const char *data, json_t *request);

/* Returns the answer that shows every member's version, after the same wait at most; NULL after an error message. */
json_t *fsd_agreement_survey(const char *data);

/* Has this member of an answer told its version since the daemon was started? */
bool fsd_agreement_was_heard(const json_t *member);
/* Complains of each member that has not stored the policy. Returns false if there is one. */
bool fsd_agreement_is_complete(json_t *answer);

#endif
