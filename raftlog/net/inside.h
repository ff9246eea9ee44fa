/* The inside of the connections between nodes, for the files of this folder. Other code uses net.h.
 *
 * The functions follow in the order of their files: a file calls only those above it, and net.c comes last.
 */
#ifndef RAFTLOG_NET_INSIDE_H
#define RAFTLOG_NET_INSIDE_H

#include <sys/socket.h>
#include <sys/types.h>
#include "net/compressor.h"
#include "net/conn.h"
#include "net/net.h"
#include "wire/profile.h"

#define GREETING_MS 3000 /* from connect or accept to the end of the greeting */
#define SILENCE_ELECTIONS \
	4 /* election timeouts without an acknowledgement, after which the other side is gone */
#define SOME_CLUSTER 1 /* stands for this node's cluster ID in an answer to a stranger */

/* The outgoing side to one other node. */
struct rlog_link {
	SLIST_ENTRY(rlog_link) entry;
	struct rlog_net *net;
	uint64_t id;			/* 0: whichever node listens there; see links.c */
	char address[RLOG_ADDRESS_MAX]; /* as the members are listed */
	char listens[RLOG_ADDRESS_MAX]; /* the address that it reports; empty: unknown */
	struct rlog_conn *conn;		/* NULL: none now */
	bool up;			/* greeted: messages flow */
	bool lost;			/* it was up, and is not again */
	bool refused;			/* and its port has refused connections since */
	bool unknown_there;		/* it said that this node is no member */
	bool rejects;			/* its last answer: another cluster, node or version */
	bool is_recovered;		/* see split.c; it outlasts the node's silence */
	bool starved;			/* the owner was told that there is no room */
	bool resolving;
	bool dropped; /* to be freed */
	uint64_t dial_ms;
	uint64_t at_once_ms; /* when it was last dialled as soon as it broke */
	uint64_t one_way_ms; /* as in struct rlog_member */
	unsigned backoff_ms;
	unsigned hang_ups;	     /* greetings in a row that it closed without an answer */
	unsigned stalls;	     /* connections in a row that ended at a large packet */
	struct rlog_allowance lines; /* about failures to reach it */
	struct rlog_allowance answer_lines; /* about wrong answers */
};

#define PROFILES_MAX (RLOG_MEMBERS_MAX + 8)

/* The last profile of another node; see profiles.c. */
struct rlog_heard {
	uint64_t id; /* 0: the place is free */
	uint64_t at_ms;
	struct rlog_wire_profile told;
	unsigned reads, needs; /* levels */
	uint64_t member_ms;    /* when the node was last known as a member, or else `at_ms` */
};

struct rlog_net {
	struct rlog_net_config config;
	uint64_t now;
	SLIST_HEAD(, rlog_link) links;
	struct rlog_conns conns;
	struct rlog_compressor compressor;
	uint64_t revocation_ms; /* the next search for connections whose secret was retired */

	/* accepting */
	struct rlog_op accept_op, stop_op;
	bool accepting, stopping;
	uint64_t accept_ms; /* no connection is being accepted before; 0: one is */
	struct rlog_allowance shortage_lines;
	struct rlog_allowance lines; /* refusals of strangers */
	struct {
		uint64_t count; /* of connections */
		struct rlog_allowance lines;
	} refusals;
	struct rlog_tls_expiry expiry;	   /* at the last greeting without an answer */
	struct rlog_allowance older_lines; /* refusals of nodes of older versions, or of this one */

	/* see profiles.c */
	struct rlog_policy policy;
	bool owes_policy; /* it could not be stored */
	struct rlog_heard profiles[PROFILES_MAX];
	struct rlog_timeouts timeouts; /* as the owner knows them */
	uint64_t started_ms;

	/* see split.c */
	struct {
		bool had_leader;		 /* since this node's start */
		bool continues, is_contradicted; /* as in its profile */
		char predecessor[RLOG_ADDRESS_MAX];
		uint64_t predecessor_until_ms;
	} split;

	/* as last told */
	uint64_t members[RLOG_MEMBERS_MAX];
	unsigned member_count;
	bool removed; /* a leader said so of this node; it may have been added again since */
};

static inline bool rlog_net_is_member(const struct rlog_net *net, uint64_t id)
{
	for (unsigned i = 0; i < net->member_count; i++)
		if (net->members[i] == id)
			return true;
	return false;
}

/* ---- base.c ---- */

/* After how long a connection is given up if its peer acknowledges nothing, or keeps its receive window closed. */
unsigned rlog_net_silence_ms(const struct rlog_net *net);

/* Does the connected TCP socket `fd` lead to this very machine? */
bool rlog_net_is_here(int fd);

/* Log lines of the connections. */

void rlog_net_line(const struct rlog_net *net, char level, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* May a log line be written now? `lines` allows one a minute. */
bool rlog_net_may_log(const struct rlog_net *net, struct rlog_allowance *lines);
/* Counts that the connection `fd` is closed for the reason `why`, and logs at most one line a minute. `id` is the node that
 * it claimed to be, or 0. */
void rlog_net_refuse(struct rlog_net *net, int fd, uint64_t id, const char *why);
/* Like rlog_net_refuse() for the `error` of the callback `closed` in conn.h. Does nothing if that is 0. */
void rlog_net_refuse_content(struct rlog_net *net, int fd, uint64_t id, int error);

/* Puts the format levels that this node reads and needs into a message that it sends. */
void rlog_net_stamp(const struct rlog_net *net, struct rlog_message *m);
/* Can the sender of a greeting read the format level of this node's log? */
bool rlog_net_reads_enough(const struct rlog_net *net, const struct rlog_message *m);
/* Logs that the node at `address` is too old for this node's log. */
void rlog_net_line_older(struct rlog_net *net, uint64_t id, const char *address,
			 const struct rlog_message *m);
/* Logs that the node at `address` has refused this node as too old. */
void rlog_net_line_too_old(struct rlog_net *net, uint64_t id, const char *address,
			   const struct rlog_message *m);

/* ---- links.c ---- */

/* Dials the links that are due, and frees the dropped ones that nothing uses. */
void rlog_links_tick(struct rlog_net *net);
uint64_t rlog_links_deadline(const struct rlog_net *net);
/* Keeps a link to each other member and to `leader`, and drops the rest. */
void rlog_links_set_members(struct rlog_net *net, const struct rlog_member *members, unsigned count,
			    uint64_t leader);
/* Asks which nodes listen at the addresses, a list that ends with NULL. The list may be NULL. */
void rlog_links_ask_at(struct rlog_net *net, const char *const *addresses);
/* Notes that the greeting of node `id` names `address`, and dials it there unless it is connected. Returns whether that
 * address counts: not while the node answers at its listed one, or is connected in both directions. */
bool rlog_links_greeted(struct rlog_net *net, uint64_t id, const char *address);
/* Member `id` has reconnected, perhaps after a reboot. Checks the link to it, or dials it, at once. */
void rlog_links_revive(struct rlog_net *net, uint64_t id);
/* Notes that node `id` has greeted this node, so that its link no longer counts as lost. */
void rlog_links_lives(struct rlog_net *net, uint64_t id);
/* Reports that all connections which node `id` has made are closed. */
void rlog_links_silent(struct rlog_net *net, uint64_t id);
void rlog_links_drop_all(struct rlog_net *net);
void rlog_links_free(struct rlog_net *net);

/* ---- profiles.c ---- */

/* Sends this node's profile on a connection that it made. Call it before anything else is sent after the greeting.
 * Closes the connection when out of memory. */
void rlog_profiles_send(struct rlog_conn *c);
/* Sends this node's profile, after a change, on every connection that it has made. */
void rlog_profiles_spread(struct rlog_net *net);
/* Handles a message on a connection that a member made. Returns true if it was a profile, which nobody else needs. */
bool rlog_profiles_receive(struct rlog_conn *c, const struct rlog_message *m);
void rlog_profiles_members_changed(struct rlog_net *net);
/* Tells the owner if the range of the election timeouts has changed. */
void rlog_profiles_review_timeouts(struct rlog_net *net);

/* Notes, stores and spreads that a node has used a token. Returns 0, or the -errno of the file. */
int rlog_profiles_use_token(struct rlog_net *net, struct rlog_used_token token);

/* ---- split.c ---- */

/* Notes a greeting, if its sender takes this node for a member of another cluster. */
void rlog_split_greeted(struct rlog_net *net, const struct rlog_message *m);

/* ---- accept.c ---- */

/* Answers a JOIN, if the outcome of its change is known. */
void rlog_join_look(struct rlog_conn *c);

void rlog_accept_start(struct rlog_net *net);
void rlog_accept_stop(struct rlog_net *net);
/* Resumes accepting connections, if the pause after a lack of descriptors has ended. */
void rlog_accept_tick(struct rlog_net *net);
/* Disconnects nodes that are no longer members. They learn why when they greet again. */
void rlog_accept_members_changed(struct rlog_net *net);

#endif
