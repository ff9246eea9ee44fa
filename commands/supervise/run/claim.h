/* Runs the command of `setup --claim`, which brings clients to this machine, as by a provider's address or a DNS record.
 *
 * A child of `dqlitefs run` makes the calls, for as long as the leader has an instance, so that none delays a start or a stop:
 *
 *   at once                    beside the application's start
 *   after a failure            with a pause that doubles from one second to 15
 *   for three minutes          every 5 to 15 seconds, because a call of the previous leader may arrive late
 *   while the URL fails        every 15 seconds
 *   before a planned move      which the daemon refuses if that call fails
 *   otherwise once an hour     which finds an expired token before a failover needs it
 *
 * The command may hold a token, so no command line or fact has it. The log gets only its output. A fact
 * gets only an output line that begins with "reason: ".
 * The outcome is this node's fact "claim":
 *
 *   "succeeded"     the last call for this instance has succeeded
 *   "ended_ms"      when that call ended, by this machine's rlog_clock_ms(); or 0
 *   "last_failure"  completes "the command ..." if it has failed; or null
 *   "failure"       the same, once the calls have failed for ten seconds or more
 *   "failing_ms"    for how long they have failed; or 0
 *   "failed_first"  the first call for this instance has failed
 *
 * [main thread]
 */
#ifndef COMMANDS_SUPERVISE_RUN_CLAIM_H
#define COMMANDS_SUPERVISE_RUN_CLAIM_H

#include "base/strv.h"
#include "supervise/run/process.h"

#define FSD_CLAIM_TIMEOUT_MS 20000
/* The words that run the command, which is their standard input. */
#define FSD_CLAIM_WORDS FSD_STRV("/bin/sh", "-c", "eval \"$(cat)\"")

/* Begins as all zeros. */
struct fsd_claim {
	uint64_t due_ms; /* of the next look at the record of `setup`, by rlog_clock_ms() */
};

/* Starts `child` if it does not run and `setup` has recorded a command. Never waits. Call it while the leader has an instance.
 * `is_awaited` makes a call due. */
void fsd_claim_advance(struct fsd_claim *c, struct fsd_run_child *child, const char *mountpoint,
		       bool is_awaited);

/* Tells `child` to kill its call and to end. Never waits. */
void fsd_claim_end(struct fsd_claim *c, const struct fsd_run_child *child);

#endif
