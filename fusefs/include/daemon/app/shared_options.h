/* Which of setup's shared options are the cluster's current ones, and which this machine has.
 *
 * Only digests travel: an option may hold a secret, and is often a command for root. The daemon reads setup's record beside its
 * configuration file, DIR/setup/NAME.json for DIR/NAME.conf, and reports it as the facts' topic "options":
 *
 *   {"digest": HEX, "revision": N, "finished": BOOL, "notifies": BOOL}     not finished: setup has yet to apply them all
 *
 * If setup there passes options on through ssh, "reaches" lists the addresses of those members.
 *
 * "drill" is null, or on a server with --drill {"schedule": TEXT, "since": UNIX_SECONDS, "within_s": N}: a tour is overdue N seconds
 * after the last one, or after "since" if that is later.
 * "url" is whether the machine has --url. "claim" is the same for --claim.
 *
 * The setting "options" has the digest and the revision of the latest setup that has succeeded, and its node.
 * Without it, or if no machine has those options any more, the highest revision that a member reports is current.
 *
 * [any thread that may wait]
 */
#ifndef FUSEFS_DAEMON_APP_SHARED_OPTIONS_H
#define FUSEFS_DAEMON_APP_SHARED_OPTIONS_H

#include <jansson.h>

struct fsd;
struct rlog_status;

/* The digest of a record or of an invitation's plan (setup/base/plan.h), as a new string; NULL without memory. It covers the options that
 * are set and can change. The plan's random ID, which only root knows, keeps others from guessing a value. */
json_t *fsd_shared_options_digest(const json_t *plan);

void fsd_shared_options_start(struct fsd *fs);
void fsd_shared_options_stop(void);

/* Adds "current": {"digest": HEX, "revision": N, "node": ID, "recorded": BOOL} to this node's topic in the result of
 * fsd_facts_json(), if any options are current. "recorded": by the setting. Waits for nothing. */
void fsd_shared_options_add_current(const struct fsd *fs, const struct rlog_status *status,
				    json_t *facts);

/* Answers root's request {"command": "options"}, after reading the record again. With "revision": N, this machine's options first
 * become current. Returns {"has_setting": BOOL, "can_record": BOOL, "highest_revision": N,
 * "current": as above or null}, or an error. */
json_t *fsd_shared_options_answer(struct fsd *fs, const json_t *request);

#endif
