/* What `dqlitefs run` knows about its node, from the request "role" (daemon/app/runs.h). [main thread]
 *
 * A daemon that does not answer serves nothing. The other nodes replace a silent leader after one or two election timeouts, so
 * `run` does not wait much longer for a leader's answer.
 */
#ifndef COMMANDS_SUPERVISE_RUN_PLACE_H
#define COMMANDS_SUPERVISE_RUN_PLACE_H

#include "base/outdated.h"
#include "client/client.h"
#include "supervise/run/address_report.h"
#include "supervise/run/run.h"

enum fsd_run_place { FSD_RUN_DOWN, FSD_RUN_FOLLOWER, FSD_RUN_LEADER };

/* An order to stop the command. Somebody waits for that, so --settle does not apply. */
enum fsd_run_order {
	FSD_ORDER_NONE,
	FSD_ORDER_MAINTENANCE,
	FSD_ORDER_UNMOUNT, /* or, in the mode all, a drain or a drill */
	FSD_ORDER_MOVE,	   /* the node still leads */
};

/* What the daemon learns about the command. */
enum fsd_run_activity {
	FSD_RUN_IDLE,
	FSD_RUN_ACTIVE,
	FSD_RUN_STUCK, /* it may be running, and `run` could not stop it */
};

/* Begins as all zeros, except for the first group of fields. */
struct fsd_run_node {
	const struct fsd_run_options *options;
	struct fsd_query query;
	uint32_t id; /* of this `run` */

	/* As of the last fsd_run_node_ask(): */
	enum fsd_run_order order;
	const char *why_down; /* a constant */
	bool is_crash;	      /* the order is that of `drill --crash` */
	bool awaits_claim;    /* a move waits for a call of the --claim command */
	bool is_single;	      /* only the leader may write */
	bool rests;	      /* the node is idle, and can tell when that ends */
	uint64_t start_order, activity;
	char outdated
		[FSD_OUTDATED_SIZE]; /* empty during maintenance, when the list is unfinished */
	uint64_t led_term;	     /* the last one in which the node was seen to lead */
	uint64_t believe_from_ms;    /* after a late answer, the node counts as down until then */
	struct fsd_run_address address; /* if the command is `dqlitefs address` */

	const char *explained;	/* the `why_down` of the last fsd_run_node_explain(), or NULL */
	int alarm_fd;		/* fsd_run_node_alarm(); 0: none */
	uint64_t alarm_from_ms; /* no new one before */
};

/* Returns the node's place. Maintenance and an unmount are like a node that is down. So is, for the holder of
 * floating addresses, a leader that has the network of none of them. During maintenance, the daemon calls that node the
 * holder's leader where the addresses stay (daemon/app/address.h). */
enum fsd_run_place fsd_run_node_ask(struct fsd_run_node *n, enum fsd_run_activity activity);

/* Returns a descriptor that becomes readable when the node's rest or its daemon ends; it stays the node's. -1: the node does not
 * rest, so the caller has to ask often. Some faults end no rest, so a caller with the descriptor still asks once a second. */
int fsd_run_node_alarm(struct fsd_run_node *n);

/* Begins as all zeros for each stop of the command. */
struct fsd_run_fence {
	uint64_t deposed_ms; /* since when the node has not led; or 0 */
	bool is_planned;     /* the node led when the stop began */
	bool is_announced;
};

/* Must the stopping command `name` be killed now? Logs the first yes.
 *
 * Where only the leader writes, a deposed instance can save nothing, and some then refuse to end. If its node led again, that
 * instance would overwrite its successor's data. So it gets --grace at most, and no time once its node leads again.
 * If no other node can have led meanwhile, a planned stop goes on as usual. */
bool fsd_run_node_must_fence(struct fsd_run_node *n, struct fsd_run_fence *fence, const char *name);

/* Tells the daemon the command's activity, without asking for the node's place. */
void fsd_run_node_tell(struct fsd_run_node *n, enum fsd_run_activity activity);

/* Tells the daemon that this `run` ends, and closes the query. */
void fsd_run_node_close(struct fsd_run_node *n);

/* Logs why the command `name` does not run while the node is at `place`, unless the reason is `explained`. */
void fsd_run_node_explain(struct fsd_run_node *n, enum fsd_run_place place, const char *name);

#endif
