/* Reports facts about this machine to its node, which passes them to all members: daemon/facts.h. */
#ifndef COMMANDS_CLIENT_FACTS_H
#define COMMANDS_CLIENT_FACTS_H

#include "client/client.h"

/* Sets `topic` to the object `value` for `valid_ms`, or removes it for NULL. Repeat it sooner, also because a restarted daemon
 * has forgotten it. Returns false, without a line, if the daemon is away, or the caller is not root. */
bool fsd_facts_report(struct fsd_query *q, const char *topic, json_t *value, uint64_t valid_ms);

/* The last value of `topic` that the node has heard from each other node, connected or not, as a new object by node ID; or NULL. */
json_t *fsd_facts_recall(struct fsd_query *q, const char *topic);

#endif
