/* The application's state on every node, and the failover that its failures cause.
 *
 * `dqlitefs run` with --health or --failover-after reports to its daemon, and each daemon tells all members. Nothing is stored,
 * and reports expire. A leader hands over if its `run` yields, or if it has no `run --failover-after`. It hands over only to a
 * node whose `run` accepts, so a cluster without that option is not affected. `run` decides on back-off: cli/run_backoff.h.
 *
 * No function waits for a peer or a disk. Any thread may call, unless a comment names one.
 */
#ifndef FUSEFS_DAEMON_APPLICATION_H
#define FUSEFS_DAEMON_APPLICATION_H

#include <jansson.h>
#include "daemon/notes.h"
#include "mount/mount.h"

/* Stopping waits for a transfer under way. [main thread] */
void fsd_application_start(struct fsd *fs);
void fsd_application_stop(void);

/* Answers the request "application" of user `uid`. It has the fields of struct fsd_application_report, the "id" of that `run`,
 * and "busy_ms", by which the next report may be late. Returns {"hands_over": B}, or {"error": "...", "denied": B}.
 *
 * Only root and the owner of the mount's top directory may report. That owner can take the application's files away anyway. */
json_t *fsd_application_answer(struct fsd *fs, const json_t *request, uid_t uid);

/* Takes the FSD_NOTE_APPLICATION of node `from`. */
void fsd_application_told(uint64_t from, const struct fsd_note *note);

/* No failover before that time of rlog_clock_ms(). [under any lock] */
void fsd_application_pin(uint64_t until_ms);

/* False if any node has `run --failover-after`, and `node` would not take over the application, or has given it up and not
 * run it well since. [under any lock] */
bool fsd_application_may_move_to(uint64_t node);

/* The status' "application", as a new reference. */
json_t *fsd_application_json(const struct fsd *fs, const struct rlog_status *status);

#endif
