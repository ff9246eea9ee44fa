/* Translates between a node's status and the policy. The notifiers talk through the facts' topic "notify":
 *
 *   {"running": BOOL,     false after an orderly stop
 *    "away": BOOL,        the node is drained, or the notifier was stopped, as in a shutdown
 *    "error": TEXT|null,  how the command failed last time; never its output, which may show a password
 *    "tested": N,         the ID of the last finished test, which the topic "notify-test" had asked for as {"id": N}
 *    "turn": N, "level": N, "told": {"serial": N, "age_ms": N, "level": N, "keys": [N]}}     see policy.h
 *
 * Each `status` may be NULL, if the daemon does not answer.
 */
#ifndef COMMANDS_NOTIFY_CLUSTER_STATE_H
#define COMMANDS_NOTIFY_CLUSTER_STATE_H

#include <jansson.h>
#include "notify/policy.h"

#define FSD_NOTIFY_TOPIC "notify"
#define FSD_NOTIFY_TEST_TOPIC "notify-test"

/* A topic of the node's own facts, borrowed; or NULL. */
json_t *fsd_notify_own_fact(const json_t *status, const char *topic);

/* The conditions for a message from this machine, worst first, as a new array. It is empty only if all is known to be well. */
json_t *fsd_notify_conditions(const json_t *status, const char *mountpoint);

/* The worst of these conditions, for the key "level". */
enum fsd_notify_level fsd_notify_level(const json_t *conditions);

/* Fills `out` with the problems and the other notifiers' state. `last` has the last "notify" fact of each other node, by
 * node ID, and may be NULL. */
void fsd_notify_see(const json_t *status, const json_t *conditions, const json_t *last,
		    struct fsd_notify_cluster_state *out);

/* The value of "told", as a new object. */
json_t *fsd_notify_told_json(const struct fsd_notify_told *told);

#endif
