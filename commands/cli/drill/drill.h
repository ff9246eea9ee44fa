/* What the files of `dqlitefs drill` share. [main thread]
 *
 *   cmd_drill.c      the options, and a single drill
 *   drill_node.c     asks the node, and reads its answers
 *   drill_choice.c   decides whether the application may move, and where
 *   drill_move.c     moves it, and waits until it runs there with its floating addresses
 *   drill_reach.c    has other machines connect to it
 *   drill_name.c     requests the URL by its name, as clients do
 *   drill_visitor.c  does that in a child, which measures the clients' outage
 *   drill_visit.c    one stop of a tour: a move, and all checks
 *   drill_tour.c     the order of a tour's visits, and its result
 *   drill_rounds.c   the drill of the mode all, which moves no application
 *   drill_worker.c   lets a tour outlive its command
 *   drill_print.c    the output
 *
 * A function that returns false or NULL has appended the cause to the move's `reason`, unless its comment says otherwise.
 * A member, the leader and a report of `run` all have the keys "node" and "address", so each can stand for a `node`.
 */
#ifndef COMMANDS_CLI_DRILL_DRILL_H
#define COMMANDS_CLI_DRILL_DRILL_H

#include "address/floating.h"
#include "base/child.h"
#include "base/instance.h"
#include "base/parse.h"
#include "client/client.h"
#include "client/health.h"
#include "client/members.h"
#include "client/site.h"
#include "conditions/takeover.h"

#define FSD_DRILL_LOOK_MS 100 /* between two looks, where precision matters less than load */

enum fsd_drill_result {
	FSD_DRILL_PASSED,
	FSD_DRILL_REFUSED, /* nothing was changed */
	FSD_DRILL_FAILED,
	FSD_DRILL_SKIPPED, /* a machine that a tour may not visit, or a scheduled tour that is not due here */
};

/* What a request by the URL's name has shown so far. */
enum fsd_drill_name {
	FSD_NAME_UNTRIED,
	FSD_NAME_SILENT,  /* it did not answer before the first move */
	FSD_NAME_LOCAL,	  /* it was not asked: fsd_url_why_local() */
	FSD_NAME_STAYS,	  /* it did not follow a move, or it answers without the application */
	FSD_NAME_FOLLOWS, /* it has answered before and after each move */
	FSD_NAME_ONLY,	  /* the same, and no machine answers directly, as behind a tunnel */
};

/* One move of the application. It owns its JSON values, which may be NULL. */
struct fsd_drill_move {
	json_t *from, *to;	       /* members */
	uint64_t failures;	       /* of the application on `to`, before the move */
	uint64_t begun_ms;	       /* by rlog_clock_ms() */
	json_t *handover_ms, *down_ms; /* durations from `begun_ms`; NULL: it has not come so far */
	json_t *reached_ms;	       /* likewise, until it was reached; NULL: unknown */
	json_t *name_down_ms; /* the longest time between two answers by the URL's name; NULL: unknown */
	json_t *reached;      /* a boolean; NULL: not checked */
	json_t *left_behind; /* the message of the condition about that */
	json_t *depends_on; /* the instance's connections to other members, as an array of "HOST:PORT" */
	bool lacks_condition; /* the visit is skipped for a cause that no condition reports */
	bool had_balancer;    /* in the mode all: a load balancer has let the machine go */
	bool is_hurried;      /* the wait for the ports is shorter than `timeout_ms` */
	char reason[FSD_SHOWN_SIZE];
};

struct fsd_drill {
	/* The options: */
	const char *wanted;  /* --to, or NULL */
	uint64_t timeout_ms; /* of each move */
	bool has_timeout; /* otherwise `run` alone limits the application's stop and first start */
	bool prints_json, is_tour, is_scheduled, crashes;
	struct fsd_url url; /* --url, or that of setup */

	struct fsd_query query;
	json_t *status; /* the latest, or NULL */
	struct fsd_floating addresses[FSD_ADDRESSES_MAX];
	size_t address_count;
	json_t *targets, *unreached; /* see fsd_drill_find_targets() */
	enum fsd_drill_name name;
	struct fsd_child visitor; /* see drill_visitor.c; the next move ends it */
	bool has_checked_name; /* fsd_drill_halt_for_name() has stopped the application, or is not needed */
	bool doubts_home; /* the first leader has failed a visit, so ports reached on a standby count too */
	uint32_t lease; /* the ID of the tour's lease while it has one, or 0 */
	uint64_t lease_renewed_ms;
	uint64_t tour_begun_ms; /* by rlog_clock_ms() */
	uint64_t outage_ms;	/* of clients, in the whole tour so far */
	uint64_t
		stayed_ms; /* the name stays behind, and `outage_ms` covers the time until then; or 0 */
	bool kills;	   /* the next move kills the application */
	bool reports_progress; /* to the notifiers, with each renewal */
	bool may_be_cancelled; /* a wait ends early if fsd_drill_is_cancelled() */
	struct fsd_drill_move move;
};

/* The label of a member, for a reason or a complaint. */
#define FSD_DRILL_LABEL(d, node) FSD_MEMBER_LABEL((d)->status, node)

/* ---- drill_node.c ------------------------------------------------------------------------------- */

/* Appends to the move's reason. */
void fsd_drill_explain(struct fsd_drill *d, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
/* Appends where the application is now. */
void fsd_drill_explain_whereabouts(struct fsd_drill *d);
/* Appends where to read the output of `run`, for the node that was just named. */
void fsd_drill_explain_output(struct fsd_drill *d);

/* Consumes the request, and returns the answer. Also renews a tour's lease. */
json_t *fsd_drill_ask(struct fsd_drill *d, json_t *request);

/* Sends `call`, which is consumed, to the members (daemon/app/peer_calls.h). `filter` is "only" or "except", and refers to `node`; both
 * may be NULL. Returns a new object with the replies by node ID. */
json_t *fsd_drill_call(struct fsd_drill *d, json_t *call, const char *filter, const json_t *node);

/* Replaces `d->status` with the node's present status. */
bool fsd_drill_refresh(struct fsd_drill *d);
/* As fsd_drill_refresh(), but also asks the members, adds the "quorum", and judges the conditions. */
bool fsd_drill_survey(struct fsd_drill *d);
/* Has `setup` given this machine a --claim command? */
bool fsd_drill_has_claim(const struct fsd_drill *d);

/* Has all members repeat their proofs, and waits for that of `node`, or with NULL for all. Then refreshes the status. */
bool fsd_drill_renew_proofs(struct fsd_drill *d, const json_t *node);

/* Takes the lease (placement/leader.h). Returns 0, -EBUSY if another tour has it, or -EIO; both with a reason. */
int fsd_drill_take_lease(struct fsd_drill *d);
void fsd_drill_end_lease(struct fsd_drill *d);
/* Renews the tour's lease if that is due. Does not wait for the members, because one that hangs must not delay the tour. */
void fsd_drill_renew_lease(struct fsd_drill *d);

/* These return the leader, the report of a node's `run`, and its proof from `d->status`: borrowed, or NULL. */
json_t *fsd_drill_leader(const struct fsd_drill *d);
json_t *fsd_drill_report(const struct fsd_drill *d, const json_t *node);
json_t *fsd_drill_proof(const struct fsd_drill *d, const json_t *node);
bool fsd_drill_is_in_state(const struct fsd_drill *d, const json_t *node, const char *state);

/* How often the application has failed on the move's target since the move began. */
uint64_t fsd_drill_new_failures(const struct fsd_drill *d);

/* ---- drill_choice.c ----------------------------------------------------------------------------- */

/* Surveys the cluster until a move may begin, or until every missing report is overdue. With `chooses`, it also needs a target,
 * and aims the move at it. */
bool fsd_drill_await_start(struct fsd_drill *d, bool chooses);

/* Checks that this caller may move the application, and reads this machine's floating addresses and URL. */
bool fsd_drill_prepare(struct fsd_drill *d);

/* Warns if the cluster's check fails. A transfer needs no spare voter, but a real failover does. */
void fsd_drill_warn_of_risk(const struct fsd_drill *d);

/* Appends the member's name, and what keeps it from taking over. */
void fsd_drill_explain_obstacle(struct fsd_drill *d, const json_t *member,
				const struct fsd_obstacle *obstacle);

/* ---- drill_move.c ------------------------------------------------------------------------------- */

/* Ends the previous move, and prepares one from the leader to `to`. With NULL it only releases the previous one. */
void fsd_drill_aim(struct fsd_drill *d, json_t *to);

/* Has the leader try its --claim command. Would clients follow a move? True without such a command. */
bool fsd_drill_try_claim(struct fsd_drill *d);

/* Stops or kills the application, and hands leadership over. */
bool fsd_drill_transfer(struct fsd_drill *d);

/* Waits until the application runs on the target and nowhere else, the floating addresses have followed, and --claim has
 * succeeded. In a tour, the first failure there ends the wait. */
bool fsd_drill_await_arrival(struct fsd_drill *d);

/* By the latest status: does the application run on the target, without a failure since the move began? */
bool fsd_drill_still_runs(struct fsd_drill *d);

/* Watches the application for two seconds. Does fsd_drill_still_runs() hold all that time? */
bool fsd_drill_keeps_running(struct fsd_drill *d);

/* The time since the current move began. */
uint64_t fsd_drill_elapsed_ms(const struct fsd_drill *d);

/* ---- drill_reach.c ------------------------------------------------------------------------------ */

/* Between moves: finds the TCP ports of the leader's instance that another machine can reach. Sets `targets` to an array
 * of {"floating": ADDRESS or null, "port": N, "outcome": enum fsd_reach}. It is empty if there are none, and stays NULL if that
 * could not be found out. A target with "is_proxy" is the URL's port, or port 80 or 443 of a floating address, and another program
 * listens on it. If no other target is reached, or only a web server that may be a proxy, a tour sets `unreached` to such an array of
 * the instance's other ports.
 * If the URL answers neither directly nor by its name, it fails, and sets the move's `reached` to false. */
bool fsd_drill_find_targets(struct fsd_drill *d);

/* What the `targets` cover: "tour.last.reach" in docs/reference/formats.md. */
const char *fsd_drill_reach_word(const struct fsd_drill *d);

/* Before a move to a machine whose configuration differs: shortens the wait for its ports, and says so. A port that stays shut
 * there is more likely a missing site than a slow start. Does nothing with --timeout or --health, or without a URL. */
void fsd_drill_hurry(struct fsd_drill *d);

/* After a move: waits until the new instance listens on each of the `targets`, and another machine has reached them; or until
 * it listens on one of the `unreached`. Sets the move's `reached`, unless it has passed with only a proxy or no target, or the check itself has
 * failed. Renews the new leader's proof at least once. */
bool fsd_drill_await_reach(struct fsd_drill *d);

/* Does each connected member accept a new connection from each other one? A firewall spares those that are established. */
bool fsd_drill_members_connect(struct fsd_drill *d);

/* ---- drill_name.c ------------------------------------------------------------------------------- */

/* Does the URL answer by its name now? Adds no reason. */
bool fsd_drill_name_answers(struct fsd_drill *d);

enum fsd_drill_halt { FSD_HALT_PASSED, FSD_HALT_UNTRIED, FSD_HALT_ANSWERED, FSD_HALT_STAYS_DOWN };

/* Does the name lead to the application, and not to a cache or another server? Stops the application on the leader for one request,
 * which must fail, and waits until the name answers again. All outcomes but the first have a reason. */
enum fsd_drill_halt fsd_drill_halt_for_name(struct fsd_drill *d);

/* Ends a visit: calls fsd_drill_halt_for_name() once for a name that has followed, unless that stands for the floating addresses. A name
 * that answers without the application no longer counts as following. Fails only if the application does not come back. */
bool fsd_drill_doubt_name(struct fsd_drill *d);

/* After a move: waits so long for an answer by the name, if that has followed so far, and updates `d->name` and the move's
 * `name_down_ms`. A silent name is a failure only if it is the only way. */
bool fsd_drill_await_name(struct fsd_drill *d, uint64_t limit_ms);

/* ---- drill_visitor.c ---------------------------------------------------------------------------- */

/* Before a move: starts a visitor that keeps requesting the URL by its name, if that has followed so far. */
void fsd_drill_start_visitor(struct fsd_drill *d);
/* Ends that visitor, just after the name has answered. Returns its longest time without an answer, as a new number of
 * milliseconds; NULL if there was no visitor. Adds no reason. */
json_t *fsd_drill_longest_silence(struct fsd_drill *d);

/* Starts a visitor that makes one request, waits longer than usual, and exits with 0 after an answer. Adds no reason. */
bool fsd_drill_start_patient_visitor(struct fsd_drill *d);

/* ---- drill_visit.c ------------------------------------------------------------------------------ */

/* Moves the application to the standby, unless that would be wrong, and checks it there. Returns the visit as a new object: see
 * "visits" in docs/reference/formats.md. It also has the member's "node". */
json_t *fsd_drill_visit(struct fsd_drill *d, json_t *standby);

/* As fsd_drill_visit(), for a machine on which the application has worked in this tour. It is neither skipped nor cancelled. */
json_t *fsd_drill_return(struct fsd_drill *d, json_t *member);

/* Adds "last_lines" to a failed visit, if its machine can tell them. */
void fsd_drill_add_last_lines(struct fsd_drill *d, json_t *visit);

/* ---- drill_tour.c ------------------------------------------------------------------------------- */

/* What is wrong with a member of a degraded cluster, or NULL. It needs a survey. */
const char *fsd_drill_defect_of(const struct fsd_drill *d, const json_t *member);
bool fsd_drill_leads(struct fsd_drill *d);

/* Makes the tour, and prints its result. Returns the exit code. */
int fsd_drill_tour(struct fsd_drill *d);

/* ---- drill_rounds.c ----------------------------------------------------------------------------- */

/* Is the mode all, and has no member a `run --on-leader`? */
bool fsd_drill_makes_rounds(struct fsd_drill *d);

/* Makes that drill, and prints its result. Returns the exit code. */
int fsd_drill_rounds(struct fsd_drill *d);

/* ---- drill_worker.c ----------------------------------------------------------------------------- */

/* Calls `work` in a child that outlives this process, and returns its exit code. */
int fsd_drill_in_worker(int (*work)(struct fsd_drill *), struct fsd_drill *d);

/* In the worker: has the command been interrupted or killed? */
bool fsd_drill_is_cancelled(void);

/* ---- drill_print.c ------------------------------------------------------------------------------ */

/* Prints a line of progress at once, unless the output is JSON. */
void fsd_drill_say(const struct fsd_drill *d, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

/* The current move as a new object, with the keys of `drill --json`. */
json_t *fsd_drill_move_json(const struct fsd_drill *d, enum fsd_drill_result result);

/* Prints the result of a single drill. After a pass, the reason says why the application was not reached, or not checked. */
void fsd_drill_print_single(const struct fsd_drill *d, enum fsd_drill_result result);
void fsd_drill_print_visit(const struct fsd_drill *d, const json_t *visit);
/* Prints the result of a tour, whose reason is that of the move. `home` may be NULL. */
void fsd_drill_print_tour(const struct fsd_drill *d, enum fsd_drill_result result,
			  const json_t *home, json_t *visits);

/* In the mode all: prints one machine's visit, and returns it as a new object. */
json_t *fsd_drill_end_round(const struct fsd_drill *d, enum fsd_drill_result result);
void fsd_drill_print_rounds(const struct fsd_drill *d, enum fsd_drill_result result,
			    json_t *visits);

#endif
