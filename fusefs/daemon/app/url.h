/* Whether clients are served: judges the requests that this machine's `run` makes for the URL of `setup`.
 *
 * Some machines cannot reach their own name. So a failure counts only once the URL has answered this node that way. The setting
 * "url" remembers that as {"url": HASH, "resolved": HASH, NODE: WAY, ...}. Until the name has answered this node, a request that fails is
 * repeated through a floating address. The outcome is this node's fact "url", which conditions/url.h sums up:
 *
 *   "host"        of the URL; its login, path and query may be secret
 *   "state"       "answers", "fails", or "not-checked" if it has never answered this node
 *   "by_name"     false: the request went to a floating address
 *   "cause"       of a failure, or null
 *   "at"          the Unix time of the outcome
 *   "term"        Raft's term at that time
 *   "is_lasting"  it has failed for half a minute, and no start or move of the application explains that
 *   "has_answered_here"  it has answered since the application began to run on this leader
 */
#ifndef FUSEFS_DAEMON_APP_URL_H
#define FUSEFS_DAEMON_APP_URL_H

#include <jansson.h>
#include "mount/mount.h"

#define FSD_URL_SETTING "url"

/* Answers root's request {"command": "url", "url": TEXT without a login, "host": TEXT, "by_name": BOOL, "cause": TEXT or null,
 * "took_ms": N, "is_local": BOOL, "leads": BOOL, "resolved": a hash of the name's addresses, or null}.
 * Returns {"try": ADDRESS} if the caller should repeat its request there, and otherwise {"is_failing": BOOL}.
 * A leader's request gives no fact. It lets that node judge as soon as it is a standby, and gets {"is_known": BOOL} once it can.
 * [any thread that may wait] */
json_t *fsd_url_answer(struct fsd *fs, const json_t *request);

#endif
