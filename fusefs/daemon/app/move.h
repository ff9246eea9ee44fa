/* A planned move: the application stops while this node still leads, so that it can save its state.
 *
 *              a target is ready            the commands have ended
 *   no move ---------------------> stopping -----------------------> handing over ---> another node leads
 *      ^                              |                                   |
 *      +------ no further call -------+------------ it has failed --------+
 *
 * The order to stop (runs.h) is a lease for one term. The caller renews it by repeating its call, so `run` starts the application
 * here again after a killed command. Without a `run --on-leader` on this node, a move is a plain transfer.
 */
#ifndef FUSEFS_DAEMON_APP_MOVE_H
#define FUSEFS_DAEMON_APP_MOVE_H

#include <jansson.h>
#include <stdint.h>

#define FSD_MOVE_LOOK_MS 10 /* a good pause between calls */

struct fsd;
struct rlog_member;
struct rlog_status;

/* Waits up to a second while this node leads and its application has no standby, and updates `status`. A leader learns only from
 * its heartbeats that a member can serve again, as after that member's start or 'drain --undo'. A node that is stopping
 * waits only for a member whose `run` accepts. [any thread that may wait] */
void fsd_move_await_standby(const struct fsd *fs, struct rlog_status *status);

/* Why an operator's move to `to`, or to any voter if that is NULL, would leave the application down: a new string, or NULL.
 * A node without `run` will do if the operator pins leadership there for a long `keep_ms`. [any thread] */
json_t *fsd_move_refusal(const struct fsd *fs, const struct rlog_status *status,
			 const struct rlog_member *to, uint64_t keep_ms);

/* Begins or continues a move to node `to`, or to any voter if that is 0. Returns as fsd_transfer(), or:
 *
 *   -EINPROGRESS  the claim is being tried, or the application is stopping: call again within a second
 *   -ENETUNREACH  the claim has failed, so clients would not follow (clients.h); nothing was changed
 *   -EAGAIN       the target is drained or catching up, or its disk is full or hangs; nothing was changed
 *
 * It waits for the members' answers and for the transfer, but not for the application. [any thread that may wait] */
int fsd_move(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why);

/* As fsd_move(), even if clients would not follow. */
int fsd_move_without_clients(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why);

/* Performs the call {"name": "claim"} (peer_calls.h): the trial with which a move begins, so that a drill does not count it as an
 * outage. With "to": NODE, an earlier failure refuses too: fsd_clients_doubt().
 * Returns {"is_pending": BOOL, "refusal": TEXT or null}. [any thread] */
json_t *fsd_move_try_claim(struct fsd *fs, const json_t *call);

/* The type of fsd_move(), for the files that it builds on. */
typedef int fsd_move_fn(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why);

/* Performs the call {"name": "halt", "ms": N} (peer_calls.h): the first half of a move, which keeps the application on this leader
 * stopped for so long, at most 20 s. 0 ends that. Returns {"is_stopped": BOOL}. [any thread] */
json_t *fsd_move_halt(struct fsd *fs, const json_t *call);

#endif
