/* A cluster on a virtual clock, in which fusefs/placement decides where the application runs.
 *
 * Every decision is the product's. What carries a decision out is a model: elections and transfers, the daemon's task
 * (daemon.c), and the loop of `run` with its deadlines (run.c). faults.c disturbs the cluster, and check.c judges it.
 * Times are milliseconds.
 */
#ifndef TESTS_SIM_PLACEMENT_MODEL_H
#define TESTS_SIM_PLACEMENT_MODEL_H

#include "placement/leader.h"
#include "placement/turn.h"
#include "supervise/base/kind.h"

#define MEMBERS_MAX 5
#define TICK_MS 500
#define LATE_TICKS 16 /* a report is late by fewer ticks than this */
#define FAILOVER_AFTER 3
#define WATCHDOG_MS 45000 /* of packaging/dqlitefs-run@.service */
#define CRASH_MS 4000
#define ADDRESSES 2 /* of a cluster that has floating addresses */
#define NEVER (UINT64_MAX / 2)

/* What the application does on one machine. One that CRASHES looks healthy for CRASH_MS. One that HANGS also ignores its stop. */
enum behaviour { WORKS, EXITS, CRASHES, HANGS, BEHAVIOURS };

/* The states of supervise/run/run.c that the policy can tell apart. */
enum run_state { WAITING, FAILED, STOPPING, STARTING, RUNNING, PAUSED };

/* The memory of a `run`. */
struct run {
	enum run_state state;
	struct fsd_turn turn;
	struct fsd_backoff backoff;
	struct fsd_application_report report;
	uint64_t due_ms;    /* when its instance becomes healthy, fails, or has stopped */
	uint64_t proved_ms; /* when its first proof ends */
	bool has_failed;    /* and has not run since */
	enum fsd_claim_state claim;
	uint64_t claim_due_ms, claim_failing_since_ms, claim_works_since_ms;
};

/* A node's report, with the facts that travel beside it. */
struct note {
	uint64_t until_ms;
	bool is_unfit, has_failed;
	enum fsd_claim_state claim;
	unsigned lost_addresses;
	struct fsd_application_report report;
};

/* The memory of a daemon. */
struct daemon {
	struct fsd_placement placement;
	struct note own, peers[MEMBERS_MAX], sent[LATE_TICKS];
	uint64_t moves_until_ms; /* its order to stop the application */
};

struct member {
	uint64_t id; /* its index plus 1 */
	bool is_tiebreaker, is_non_voter;
	bool is_off, is_cut_off, is_full, lacks_run;
	bool is_drained, is_different, is_doubtful, has_failed_visit, is_unfit; /* ranks */
	bool is_replaced, is_unbound;						/* bans */
	enum behaviour behaviour;
	bool has_bad_token;	 /* so only its own claims fail */
	uint64_t lost_claim_ms;	 /* when it last began to hand over because of that; or 0 */
	bool has_missed_clients; /* its claim has failed since clients were last served */
	unsigned claim_turns;	 /* for another's failed claim, since faults ended or one worked */
	bool is_unclaimed;	 /* by the setting of daemon/app/clients.h */
	bool part_fails;	 /* while the rest works */
	unsigned lost_addresses; /* the floating addresses that it cannot hold */
	uint64_t
		gave_up_part_ms; /* when a failing part last made it hand over, by the memory of its `run`; or 0 */
	unsigned late_ticks;
	uint64_t frozen_until_ms; /* its `run`, which the watchdog then replaces; or 0 */
	bool has_processes;	  /* of the application */
	struct run run;
	struct daemon daemon;
};

/* Faults of the product that can be put back, to show that check.c finds them. */
enum plant {
	NO_PLANT,
	DRAINED_NEVER_TRIES,
	UNFIT_NEVER_TRIES,
	ANY_PACKAGE_BANS,
	REPLACED_VERSION_STARTS,
	START_WITHOUT_LIMIT,
	STOP_WITHOUT_LIMIT,
	NO_WATCHDOG,
	TURNS_FORGOTTEN,
	DOUBTS_NOT_SHARED,
	ADDRESSES_NOT_COMPARED,
	PART_FAILS_THE_WHOLE,
	READY_BY_RUN_ALONE,
	CLAIM_NOT_TRIED,
	CLIENTS_FORGOTTEN,
	NO_TURN_TO_CLAIM,
	CLAIMS_FORGOTTEN,
	PLANTS
};

struct cluster {
	uint64_t now_ms, random;
	struct member members[MEMBERS_MAX];
	unsigned count;
	struct member *leader; /* or NULL */
	uint64_t handed_by, leader_since_ms;
	uint64_t election_ms; /* when the next leader is elected; or 0 */
	bool is_in_maintenance;
	bool has_addresses, has_parts, has_health_check;
	bool has_provider, provider_fails;
	const struct member *reached; /* by clients, through the provider's address; or NULL */
	bool is_claim_doubted; /* one has failed away from there, and none has worked away from there since */
	uint64_t calm_ms; /* when the last fault has ended and every report has arrived */
	enum plant plant;
	bool is_traced;
	const char *finding; /* the first one, or NULL */
};

#define EACH_MEMBER(m, c) \
	for (struct member *m = (c)->members; (m) < (c)->members + (c)->count; (m)++)

/* main.c: prints one event of member `m`, which may be NULL, if the history is traced. */
void trace(const struct cluster *c, const struct member *m, const char *event);

/* daemon.c */
bool is_reachable(const struct member *m);
bool has_majority(struct cluster *c);
/* `from` has handed over; NULL after an election. */
void make_leader(struct cluster *c, struct member *m, const struct member *from);
void view_of(struct cluster *c, const struct member *m, struct fsd_placement_view *view);
/* Stores the report of the member's `run`, and returns the reply: does the node hand over? */
bool daemon_take_report(struct cluster *c, struct member *m);
/* One step of a planned move, with the results of fsd_move(). `is_forced`: it waits for no stop, and tries no claim. */
int daemon_move(struct cluster *c, struct member *from, struct member *to, bool is_forced);
/* Advances the whole cluster by TICK_MS. */
void tick(struct cluster *c);

/* run.c */
/* Calls the provider from a leader that has an instance. Returns whether that has succeeded. */
bool run_claim(struct cluster *c, struct member *m);
void run_restart(struct cluster *c, struct member *m);
void run_step(struct cluster *c, struct member *m);

/* faults.c */
/* A random number below `bound`. */
unsigned draw(struct cluster *c, unsigned bound);
/* Cuts the power of a member, or boots it. */
void switch_power(struct cluster *c, struct member *m);
/* Plays the random history of `c->random` on a new cluster. */
void play_history(struct cluster *c);
/* The number of states of three members, and a new cluster in the state with one of those numbers. */
uint64_t state_count(void);
void enter_state(struct cluster *c, uint64_t number);

/* check.c: each may set `c->finding`. */
void check_start(struct cluster *c, const struct member *m);
void check_handover(struct cluster *c, const struct member *from, const struct member *to);
/* `from` has handed over because its claim fails, and `to` does not have the clients either. */
void check_claim_turn(struct cluster *c, const struct member *from, struct member *to);
/* A planned move begins to stop the application. */
void check_planned_stop(struct cluster *c, const struct member *m);
/* Runs the cluster without further faults until it is at rest. Returns whether the application runs then. */
bool check_outcome(struct cluster *c);
/* After check_outcome(): if a failover counts as ready, makes the leader fail, and checks the outcome again. */
void check_readiness(struct cluster *c);

#endif
