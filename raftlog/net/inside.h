/* The connections between nodes, as the files of this folder see them; nobody else includes this. */
#ifndef RAFTLOG_NET_INSIDE_H
#define RAFTLOG_NET_INSIDE_H

#include "net/compressor.h"
#include "net/conn.h"
#include "net/net.h"
#include "wire/profile.h"

#define GREETING_MS 3000 /* from connect or accept to the end of the greeting */
#define SILENCE_ELECTIONS \
	4	       /* timeouts without an acknowledgement, after which the other side is gone */
#define SOME_CLUSTER 1 /* the id of this node's cluster, to who does not know it */

/* The outgoing side to one other node. */
struct rlog_link {
	SLIST_ENTRY(rlog_link) entry;
	struct rlog_net *net;
	uint64_t id;			/* 0: of whoever listens there; see links.c */
	char address[RLOG_ADDRESS_MAX]; /* as the members are listed */
	char listens[RLOG_ADDRESS_MAX]; /* where it says itself that it does; empty: not known */
	struct rlog_conn *conn;		/* NULL: none now */
	bool up;			/* greeted: messages flow */
	bool lost;			/* it was up, and is not again */
	bool refused;			/* and its port took no connection since */
	bool unknown_there;		/* it said that this node is no member */
	bool starved;			/* the owner was told that there is no room */
	bool resolving;
	bool dropped; /* to be freed */
	uint64_t dial_ms;
	uint64_t at_once_ms; /* when it was last dialled as soon as it broke */
	unsigned backoff_ms;
	unsigned hang_ups;	   /* greetings in a row that it closed without an answer */
	struct rlog_allowance lines;	    /* that it cannot be reached */
	struct rlog_allowance answer_lines; /* that it answers, and is not the member that it was */
};

#define PROFILES_MAX (RLOG_MEMBERS_MAX + 8)

/* The last profile of another node; see profiles.c. */
struct rlog_heard {
	uint64_t id; /* 0: the place is free */
	uint64_t at_ms;
	struct rlog_wire_profile told;
	unsigned reads, needs; /* levels */
	bool knows_policy;
	bool is_guess;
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
		uint64_t count, untold; /* connections; of them those that no line tells of yet */
		struct rlog_allowance lines;
	} refusals;
	struct rlog_allowance older_lines; /* refusals of nodes of older versions, or of this one */

	/* hosts that `peers` name */
	struct sockaddr_storage named[RLOG_MEMBERS_MAX];
	unsigned named_count;

	/* see profiles.c */
	struct rlog_policy policy;
	bool owes_policy; /* it could not be stored */
	struct rlog_heard profiles[PROFILES_MAX];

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

#endif
