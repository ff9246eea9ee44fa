/* The connections between nodes.
 *
 * Every node dials every other member, and sends on the connection it made; what others send
 * arrives on connections that they made. So between two nodes there are two, one per direction, and
 * no tie to break when both dial at once. A connection begins with HELLO (cluster, who, whom, where
 * the dialler listens) and WELCOME; then messages flow one way. It can also begin with JOIN (accept.c),
 * or with STREAM, which is answered like HELLO: the dialler says nothing before it has the answer, and
 * with that sent the socket is taken out of the ring and becomes the owner's.
 *
 * Nothing here knows Raft: who the members are is told by the owner, what comes from them goes to it. All of
 * it belongs to the loop thread.
 */
#ifndef RAFTLOG_NET_H
#define RAFTLOG_NET_H

#include <stdint.h>
#include "base/address.h"
#include "base/policy_file.h"
#include "raftlog.h"
#include "ring/helper.h"
#include "ring/ring.h"
#include "tls.h"
#include "wire/message.h"

/* This node, as it introduces itself. */
struct rlog_self {
	uint64_t cluster_id, id;
	char address[RLOG_ADDRESS_MAX];
	unsigned format_reads;		   /* a level (format.h) */
	struct rlog_tls *tls;		   /* NULL: its connections are plain */
	enum rlog_compression compression; /* of what it sends */
	char version[RLOG_VERSION_SIZE];   /* empty: it exchanges no profiles */
	bool is_tiebreaker;
	unsigned previous_timeout_ms; /* as in struct rlog_config */
};

/* The owner of the connections; all are called on the loop thread, from within the functions below and
 * rlog_ring_complete(). */
struct rlog_net_owner {
	void *ctx;
	/* A message of member `from`, which listens at `address`; what it owns is the callee's. */
	void (*receive)(void *ctx, uint64_t from, const char *address, struct rlog_message *m);
	/* A part of one has come. */
	void (*hears)(void *ctx, uint64_t from, const char *address);
	/* Member `id`, at `address`, says in its greeting that it reads up to this level. */
	void (*reads)(void *ctx, uint64_t id, const char *address, unsigned level);
	/* Member `id` says in its greeting that it listens at `address`. */
	void (*listens)(void *ctx, uint64_t id, const char *address);
	/* The process of node `id` has ended: the connections between it and this node, both, are closed, and its
	 * port takes no other. A connection that broke, or a port that never answered, says nothing. */
	void (*gone)(void *ctx, uint64_t id);
	/* The level that the log needs: nodes that read less are refused. */
	unsigned (*needs)(void *ctx);
	/* No entry may have a higher level than this, for the sake of a hold (policy.h). Called only if this node
	 * exchanges profiles. */
	void (*format_limit)(void *ctx, unsigned level);
	/* As in struct rlog_callbacks, but never NULL if the node tells its timeout. */
	void (*timeouts)(void *ctx, struct rlog_timeouts range);
	/* `id` can be sent more, or can be sent to at all. */
	void (*room)(void *ctx, uint64_t id);
	/* The socket of a member that asked for a stream. NULL: such are refused. */
	void (*stream)(void *ctx, int fd, uint64_t from);
	/* Who is connected has changed. */
	void (*changed)(void *ctx);
	void (*log)(void *ctx, char level, const char *line);
	/* As rlog_server_add(), rlog_server_outcome_of() and rlog_server_leader(): for a node that asks to join. */
	int (*add)(void *ctx, uint64_t id, const char *address, uint64_t *index, uint64_t *term);
	int (*outcome_of)(void *ctx, uint64_t index, uint64_t term);
	uint64_t (*leader)(void *ctx, const char **address);
	void (*banner)(void *ctx, char out[RLOG_BANNER_SIZE]); /* banner.h; NULL: there is none */
};

struct rlog_net;

struct rlog_net_config {
	struct rlog_self self;
	int listen_fd; /* bound and listening; stays the caller's */
	unsigned election_timeout_ms;
	/* A peer may read nothing for so much longer than an election timeout. */
	unsigned held_up_ms;
	const char *const *peers;  /* as of struct rlog_config; read by rlog_net_start() */
	const char *policy_file;   /* the same; must outlive the net */
	struct rlog_policy policy; /* what that file holds */
	struct rlog_net_owner owner;
	struct rlog_ring *ring;
	struct rlog_helper *helper; /* resolves names */
};

/* Creates the network of a node. Returns NULL when out of memory. */
struct rlog_net *rlog_net_new(const struct rlog_net_config *config);
/* Frees the network, once neither the kernel nor the helper thread has an operation of it. NULL is allowed. */
void rlog_net_free(struct rlog_net *net);

void rlog_net_start(struct rlog_net *net, uint64_t now_ms);
/* Close all connections, and begin none. */
void rlog_net_stop(struct rlog_net *net);
bool rlog_net_idle(const struct rlog_net *net); /* nothing in the kernel any more */

/* Sets the current time, from a clock that never goes back. */
void rlog_net_now(struct rlog_net *net, uint64_t now_ms);
/* When rlog_net_tick() wants to be called next. */
uint64_t rlog_net_deadline(const struct rlog_net *net);
void rlog_net_tick(struct rlog_net *net);
/* Put what is queued anywhere into the ring. */
void rlog_net_flush(struct rlog_net *net);
/* Answers the nodes that ask to join, if the outcome of their membership change is known. */
void rlog_net_answer_joiners(struct rlog_net *net);

/* ---- links to other nodes ---- */

/* Sets the nodes to which this one connects: the members, and `leader`, which a new node knows before any member (0: none). */
void rlog_net_set_members(struct rlog_net *net, const struct rlog_member *members, unsigned count,
			  uint64_t leader);
/* As io.room, io.send and io.connected of struct rlog_server_io. */
int64_t rlog_net_room(struct rlog_net *net, uint64_t id, const char *address);
void rlog_net_send(struct rlog_net *net, uint64_t id, const char *address,
		   const struct rlog_message *m);
bool rlog_net_connected(const struct rlog_net *net, uint64_t id);
/* Sets what the connections reveal of each member in `status`, such as `is_gone` and `is_heard`, and of refused handshakes. */
void rlog_net_describe_refusals(const struct rlog_net *net, struct rlog_status *status);
/* Takes the leader and `is_contradicted` from `status`, tells the members of a change, and sets `awaits_operator` and
 * `predecessor`. Call it whenever the status may have changed. */
void rlog_net_review_split(struct rlog_net *net, struct rlog_status *status);
/* rlog_net_awaits_operator() tells whether this node stays out of elections until an operator decides (split.c). The second
 * function ends that wait, as rlog_continue() does. */
bool rlog_net_awaits_operator(const struct rlog_net *net);
void rlog_net_continue(struct rlog_net *net);
/* Has a leader said that this node is no member, and has the node followed no leader since? */
bool rlog_net_removed(const struct rlog_net *net);
/* Connections that were closed for what they did, or for who made them. */
uint64_t rlog_net_refused(const struct rlog_net *net);

/* ---- profiles and the policy ---- */

/* The loop's parts of rlog_hold_format() and rlog_close_joining(), with their results. */
int rlog_net_hold_format(struct rlog_net *net, unsigned level);
int rlog_net_close_joining(struct rlog_net *net);
/* Sets the round of a new ticket, and the upper half of its serial. */
void rlog_net_date_ticket(const struct rlog_net *net, struct rlog_ticket *ticket);
/* Has this node a policy that its file must hold? */
bool rlog_net_has_stored_policy(const struct rlog_net *net);
/* Writes the policy's file again. Returns 0 or -errno. */
int rlog_net_store_policy(const struct rlog_net *net);
/* Adds the policy and the members' profiles to a status that lists the members. */
void rlog_net_describe(const struct rlog_net *net, struct rlog_status *status);

#endif
