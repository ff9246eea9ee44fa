/* The application's state on every node, and the failover that its failures cause.
 *
 * `dqlitefs run` with --health or --failover-after reports to its daemon, and each daemon tells all members. Reports expire, and
 * the cluster remembers only that an application is expected. A task shows the reports and the members' facts to the placement
 * policy (placement/leader.h), and carries out its handovers.
 *
 * This folder has all that the daemon does for the application. One failover goes through it in this order:
 *
 *   1. Each `run` holds a connection to its node, which tells it whether it may run its command (runs.h).
 *   2. The application fails on the leader, whose `run` gives up and reports that (this file).
 *   3. The policy ranks the others, by their proofs (fitness.h), versions (outdated.h), addresses (address.h) and visits of
 *      tours (tours.h). In maintenance, nothing moves (maintenance.h). While claims fail, it follows the clients (clients.h).
 *   4. The leader lets its instance stop, and then transfers leadership (move.h). If the machine is lost instead, an election
 *      takes the place of steps 2 to 4, and the old instance can never write again (deposed.h).
 *   5. The new leader's `run` starts the application and its jobs (timers.h). The cluster notes that it ran there (run_history.h).
 *
 * No function waits for a peer or a disk. Any thread may call, unless a comment names one.
 */
#ifndef FUSEFS_DAEMON_APP_APPLICATION_H
#define FUSEFS_DAEMON_APP_APPLICATION_H

#include <jansson.h>
#include "daemon/app/move.h"
#include "daemon/notes.h"
#include "mount/mount.h"
#include "placement/leader.h"

struct fsd_follow;
typedef void fsd_pin_fn(struct fsd_follow *f, unsigned ms); /* as fsd_follow_pin() */

/* Start and stop the task that watches the application. Stopping waits for a transfer under way. [main thread] */
void fsd_application_start(struct fsd *fs, fsd_move_fn *move, fsd_pin_fn *pin);
void fsd_application_stop(void);

/* Since when the application has run on the current leader, by rlog_clock_ms() and as far as this node knows; or 0. */
uint64_t fsd_application_running_since_ms(void);

/* May user `uid` report on the application, stop it, forget it, and delay its moves? Only root and the owner of the mount's top
 * directory may. That owner can take the application's files away anyway. */
bool fsd_application_admits(const struct fsd *fs, uid_t uid);

/* NULL if fsd_application_admits() the user; else the answer {"error": "...", "denied": true}. */
json_t *fsd_application_denial(const struct fsd *fs, uid_t uid);

/* Answers the request "application". It has the fields of struct fsd_application_report, the "id" of that `run`, and "busy_ms",
 * by which the next report may be late, and perhaps a "proof". Returns {"hands_over": B, "ticket": N}, or {"error": "...", "denied": B}. */
json_t *fsd_application_answer(struct fsd *fs, const json_t *request);

/* Has any node had a `run` that reports, since the last fsd_application_forget()? */
bool fsd_application_is_expected(const struct fsd *fs);

/* Answers the request "forget_application" with {} or {"error": "..."}. It refuses while a `run` reports, and waits for the
 * commit. [any thread that may wait] */
json_t *fsd_application_forget(struct fsd *fs);

/* Wakes the task that decides on failovers. Call it when the cluster's settings or this node's drain may have changed.
 * [under any lock] */
void fsd_application_review(void);

/* Does a valid report of a `run` of this node name a command that has not ended? The command of a killed `run` may still be
 * stopping. */
bool fsd_application_runs_here(void);

/* The `run` with this ID is gone, so the "busy_ms" of its last report no longer counts. [under any lock] */
void fsd_application_disconnected(uint64_t id);

/* Takes the FSD_NOTE_APPLICATION of node `from`. */
void fsd_application_told(uint64_t from, const struct fsd_note *note);

/* Suspends the application's failovers until that time of rlog_clock_ms(). [under any lock] */
void fsd_application_pin(uint64_t until_ms);

/* Notes a change of Raft's view, and wakes the task if the leader is new. [under any lock] */
void fsd_application_viewed(const struct rlog_view *view);

/* Performs the call {"name": "lease", "tour": ID, "ms": N} (peer_calls.h) by fsd_placement_lease(). Returns {"granted": B}. */
json_t *fsd_application_lease(const json_t *call);

/* As fsd_placement_suits(), with the members' facts as of the task's last run. [under any lock] */
bool fsd_application_may_move_to(uint64_t node);

/* Returns the current parts of the status that fsd_takeover_candidate() reads, as a new object. Its "members" are in the order of
 * `status`. */
json_t *fsd_application_candidates(const struct fsd *fs, const struct rlog_status *status);

/* Fills `out` for the placement policy. It has the members' facts only if this node leads or is drained. */
void fsd_application_view(const struct fsd *fs, const struct rlog_status *status,
			  struct fsd_placement_view *out);

/* Does the application run on the leader with --failover-after, while this connected voter is known to have no `run`? */
bool fsd_application_needs_run_on(const struct fsd *fs, const struct rlog_status *status,
				  const struct rlog_member *member);

/* The status' "application", as a new reference. */
json_t *fsd_application_json(const struct fsd *fs, const struct rlog_status *status);

#endif
