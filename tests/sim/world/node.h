/* The life of each node's daemon. A daemon that has ended is started again, as by a service manager. */
#ifndef TESTS_SIM_NODE_H
#define TESTS_SIM_NODE_H

#include "world/machine.h"

enum sim_daemon_state { SIM_DOWN, SIM_STARTING, SIM_UP, SIM_STOPPING };

struct sim_daemon {
	enum sim_daemon_state state;
	struct rlog_view view;
	uint64_t cluster_id; /* 0: it has not joined */
	char address[RLOG_ADDRESS_MAX];
	uint16_t port;
	bool stands_by;
	bool held;	     /* it is not started again until sim_node_release() */
	bool must_stop;	     /* asked to, or it has failed */
	bool log_is_damaged; /* by the operator; then it may refuse to run */
	bool refuses_log;    /* and it has */
	bool disk_has_hung;  /* in this life */
	unsigned visitors;   /* fibers inside sim_node_visit() */
	unsigned whole_life; /* the last life in which it served, and reached all members */
	unsigned
		outrun_life; /* the last in which it then fell behind the leader's whole Raft log */
	uint64_t installed_ns; /* when it last installed a snapshot; SIM_NEVER while it does */
	struct sim_timer restart;
};

extern struct sim_daemon sim_daemons[SIM_NODES_MAX];

/* Chooses the cluster's settings, and starts all nodes. */
void sim_nodes_begin(void);
uint64_t sim_election_ns(void); /* the election timeout of all nodes */
/* The size of the log's segments in this run. */
size_t sim_segment_bytes(void);

/* Asks a daemon that is up to stop in order. Does not wait. */
void sim_node_stop(struct sim_node *node);
/* As sim_node_crash(), at any time. */
void sim_node_end(struct sim_node *node, enum sim_crash how);
/* Keeps the node down once it has ended, or lets it start again. */
void sim_node_hold(struct sim_node *node);
void sim_node_release(struct sim_node *node);
/* Gives a node that is down an empty disk and a new id. */
void sim_node_wipe(struct sim_node *node);
/* Gives a node that is down another port. */
void sim_node_move(struct sim_node *node);

/* Runs `visit` in a fiber of the node, and waits for it. An orderly stop waits for it too. Returns false if the daemon is
 * not up, or crashes meanwhile. */
bool sim_node_visit(struct sim_node *node, void (*visit)(struct sim_node *node, void *arg),
		    void *arg);
/* Returns false as sim_node_visit() does. */
bool sim_node_status(struct sim_node *node, struct rlog_status *out);
/* Is the daemon up, and has it caught up? */
bool sim_node_serves(struct sim_node *node);

#endif
