/* How well each member suits the application. The daemon acts on this one ranking, and `drill` and the views report it.
 *
 * The folder holds the whole placement policy: leader.h decides on handovers, and turn.h on starts. docs/internals/invariants.md
 * states what they add up to. Nothing here reads a clock, takes a lock or parses JSON. Times are milliseconds of one clock, above 0.
 */
#ifndef FUSEFS_PLACEMENT_RANK_H
#define FUSEFS_PLACEMENT_RANK_H

#include "base/application.h"

/* What a node knows of one member, which may be itself. */
struct fsd_candidate {
	uint64_t id;
	bool is_leader, is_voter, is_tiebreaker, is_connected;
	bool cannot_serve; /* it catches up, or its disk is full or hangs */
	bool is_behind; /* `app exec` has replaced a package that is no part of the application */
	bool is_different; /* in its version, settings or configuration files, from the leader */
	bool has_failed_visit; /* of a tour */
	bool is_doubtful;      /* it lacks a port or a path, or its node has a fault */
	bool has_failed;       /* the application has not run there since it failed there */
	bool is_unfit;	       /* its proof has failed */
	bool is_incomplete; /* it lacks one of the leader's units, or cannot hold the floating address */
	bool has_address;		      /* it is set up for the floating address */
	bool has_clients;		      /* the last successful claim has brought them there */
	struct fsd_application_report report; /* all zeros if it reports nothing */
};

/* The best comes first. A member has the last rank that applies to it. */
enum fsd_rank {
	/* These get a turn while the application is down. */
	FSD_RANK_READY,
	FSD_RANK_BEHIND,
	FSD_RANK_DIFFERENT,
	FSD_RANK_UNPROVEN,
	FSD_RANK_DOUBTFUL,
	FSD_RANK_GAVE_UP, /* or has failed, and the application has not been healthy there since */
	FSD_RANK_DRAINED,
	FSD_RANK_UNFIT,
	FSD_RANK_RESTING, /* after its rest, or at once if the leader cannot try at all */
	/* These cannot run the application. */
	FSD_RANK_INCOMPLETE,
	FSD_RANK_NO_RUN,
	FSD_RANK_UNAVAILABLE, /* its `run` finds no serving node, or gives an unknown reason */
	/* These are banned. Maintenance and an unfinished restore ban all members, whatever their rank. */
	FSD_RANK_PREVIOUS_INSTANCE,
	FSD_RANK_UNBOUND,
	FSD_RANK_REPLACED,
	FSD_RANK_OPERATOR_STOP,
	/* These cannot lead. */
	FSD_RANK_CANNOT_SERVE,
	FSD_RANK_NON_VOTER,
	FSD_RANK_AWAY,
	FSD_RANK_TIEBREAKER,
	FSD_RANKS,
};

enum fsd_rank fsd_rank_of(const struct fsd_candidate *c);

/* Does FSD_RANK_DOUBTFUL apply to the member, whatever later rank it has? */
bool fsd_rank_has_doubts(const struct fsd_candidate *c);

/* Could the member lead now, with or without the application? */
bool fsd_rank_can_lead(const struct fsd_candidate *c);

/* May a healthy application move to this member although no operator has asked for that? */
bool fsd_rank_is_sound(const struct fsd_candidate *c);

/* May `drain` or `transfer` choose this follower? It needs a `run` and must lack nothing. Earlier failures do not count. */
bool fsd_rank_takes_planned_move(const struct fsd_candidate *c);

/* Does `c` make `other` incomplete if it can hold more floating addresses? Only if the application is not worse off there.
 * Ignores `is_incomplete`. */
bool fsd_rank_claims_addresses(const struct fsd_candidate *c, const struct fsd_candidate *other);

enum fsd_takeover {
	FSD_TAKEOVER_FAILOVER, /* the leader fails */
	FSD_TAKEOVER_DRILL, /* a planned move, which also needs a member that stands by, and is not drained */
	FSD_TAKEOVER_RETRY, /* a planned move that is to prove a repair, so earlier failures there do not count */
};

/* The rank for which this follower does not count as ready for `purpose`, or FSD_RANK_READY. A member with an obstacle may
 * still get a turn. A failed visit is none, because `tour-failed` reports it, and only another visit ends it. */
enum fsd_rank fsd_rank_obstacle(const struct fsd_candidate *c, enum fsd_takeover purpose);

/* Does the turn of `a` come strictly before that of `b`? Members that have not given up within the last `trouble_s` seconds go
 * first, by rank. The others follow in the order in which they gave up, so each gets a turn before any gets a second one. */
bool fsd_rank_precedes(const struct fsd_candidate *a, const struct fsd_candidate *b,
		       uint32_t trouble_s);

#endif
