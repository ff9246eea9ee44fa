/* The `dqlitefs run` commands of this node: what each may do now, and whose command may be running.
 *
 * A `run` sends the request "role" ten times a second, or once a second while the node rests (rest.h). The answer orders its command to stop for maintenance, an unmount or a
 * planned move, which then wait until the request says that it has. They wait only for root and the mount point's owner, and only
 * while that `run` is connected.
 *
 * No function waits for a peer or a disk. Any thread may call.
 */
#ifndef FUSEFS_DAEMON_APP_RUNS_H
#define FUSEFS_DAEMON_APP_RUNS_H

#include <jansson.h>
#include "daemon/server.h"
#include "mount/mount.h"

/* Which commands a node stops because it goes out of service (leaving.h). The function must not wait. */
enum fsd_stop_order { FSD_STOPS_NOTHING, FSD_STOPS_INSTANCE, FSD_KILLS_INSTANCE, FSD_STOPS_ALL };
typedef enum fsd_stop_order fsd_stop_order_fn(const struct fsd *fs);

/* Answers the request "role". Returns a new object, or NULL when out of memory. All keys of the request are optional:
 *
 *   "run"        the ID of that `run`
 *   "on_leader"  its command runs on the leader only
 *   "last"       its command holds the floating address, and so stops after all others. During maintenance, "leads" tells it
 *                whether the address stays here (address.h), and only otherwise does it get that order.
 *   "address"    with "last": see address.h
 *   "active"     its command may be running
 *   "stuck"      but `run` has given up stopping it, so a move need not wait
 *   "busy_ms"    by how much its next request may be late
 *   "ends"       there is no next request
 *   "of_node"    "serves" and "leads" should ignore maintenance
 *   "await_waking"  on the control socket, instead of all others: the answer is empty, and comes when "rests" ends. It may come early.
 *
 * "maintenance", "leaving" and "moving" in the answer are the orders to stop. They also clear "leads", and the first two clear
 * "serves". "aside": "leaving" concerns only the instance (leaving.h). "crash" turns an order into a kill.
 * "start_order" changes with each `app start`, and "activity" while
 * programs write to the mount. "led_term" ignores all orders: it is the term in which this node leads, or 0. "deposed": the node
 * waits until a command of an earlier term is killed (deposed.h). "rests": the node is idle; an order or a change of leader ends that.
 * "claim": a move waits for a call of the --claim command (clients.h). */
json_t *fsd_runs_answer(struct fsd *fs, const json_t *request, const struct fsd_caller *caller,
			fsd_stop_order_fn *stop_order);

/* Forgets the `run` of a connection to the status socket, which has ended. */
void fsd_runs_hung_up(const struct fsd_caller *caller);

/* Gives the order "moving" for so long, while this node leads in `term`. It replaces an earlier one; term 0 ends that. */
void fsd_runs_order_move(uint64_t term, unsigned lasts_ms);
bool fsd_runs_are_moving(uint64_t term);

/* Performs the call {"name": "crash", "armed": BOOL} (peer_calls.h). If armed, a move in the next ten seconds kills the application.
 * Returns {"can_crash": true}. */
json_t *fsd_runs_arm_crash(const json_t *call);

struct fsd_runs_state {
	bool has_run;
	bool runs_unawaited_command; /* of another user, a moment ago */
	bool runs_command;	     /* or it has the permission to start one */
	bool runs_application; /* the same, but the holder of the floating address does not count */
	bool runs_moving_command; /* the same for a command that moves with leadership */
	bool runs_everywhere;	  /* the same for a command that runs on followers too */
	bool has_leaders_run;	  /* one with --on-leader */
};

/* What this node's `run`s may be doing now. A caller that has given an order misses no permission that preceded the order. */
struct fsd_runs_state fsd_runs_state(void);

/* As `runs_moving_command`, but a `run` that hangs counts until its process or its connection ends. */
bool fsd_runs_may_have_instance(void);

#endif
