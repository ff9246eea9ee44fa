/* The state machine of `dqlitefs run`, which starts and stops the command as its node changes (place.h).
 *
 *                         +---------------- STOPPING <--------------+
 *                         v                                         | stop
 *               +-------------------+   start   +-------------------+-------------+
 *   MISSING --> | WAITING <-- STUCK | --------> | STARTING <-> RUNNING <-> PAUSED |
 *      |        +-------------------+           +-------------------+-------------+
 *      |                ^   |                        ^              | failure
 *      |                |   v          start         |              |
 *      +--------------> FAILED ----------------------+              |
 *                         ^-----------------------------------------+
 *
 *   start     the node is in place and gives no order, and the back-off has ended
 *   stop      the node has left its place, gives an order, or has revoked the command's files; or `run` is to end
 *   failure   the command has exited, or its checks fail; a part that fails alone changes no state (parts.h)
 *
 * Each state in the right box can change to each other one there.
 * A stop or a failure ends the instance before the loop continues. Until then the daemon hears "active", and a planned move waits.
 *
 * With --health or --failover-after the command is a service: `run` restarts it after every failure, and reports its state.
 * A unit or a container is always a service, and its command is a proxy (proxy.h).
 * The calls of --on-change happen in WAITING, and only a signal to stop leads from there to STOPPING.
 */
#include "supervise/run/run.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include "base/identity.h"
#include "base/log.h"
#include "client/maintenance.h"
#include "placement/turn.h"
#include "supervise/family.h"
#include "supervise/run/claim.h"
#include "supervise/run/handles.h"
#include "supervise/run/place.h"
#include "supervise/run/prover.h"
#include "supervise/run/proxy.h"
#include "supervise/run/report.h"
#include "supervise/run/sweeps.h"
#include "supervise/run/url_watch.h"
#include "supervise/workload.h"

#define MUTE_MS 600000
#define UNSERVED_MS \
	10000 /* without a passed check, after which a failing part is the one that serves */
#define STEADY_MS 30000 /* for which a part has to stay up after repeated failures */

/* One line with the time. It shares its stream with the command, so it names the program. */
#define SAY(level, ...) fsd_log(level, "dqlitefs: " __VA_ARGS__)

/* Changes the state, and logs the reason. The level MINOR is 'I', but muted when it recurs, so that a cycle of restarts stays short. */
#define CHANGE(r, to, level, ...)                                                            \
	(enter(r, to, (level) == MINOR) ? SAY((level) == MINOR ? 'I' : (level), __VA_ARGS__) \
					: (void)0)
#define MINOR 'i'

enum state {
	MISSING,  /* this machine lacks the workload */
	WAITING,  /* until the node is in place and allows a start */
	STUCK,	  /* as WAITING, but the last stop has failed, so the workload may still run */
	FAILED,	  /* as WAITING, but after a failure, or because the version is outdated */
	STARTING, /* the manager is starting the instance, or no health check has passed yet */
	RUNNING,
	PAUSED, /* an operator has stopped the workload, and its proxy still watches it */
	STOPPING,
	STATES
};

#define TO(state) (1u << (state))
#define INSTANCE (TO(STARTING) | TO(RUNNING) | TO(PAUSED))

static const unsigned allowed[STATES] = {
	[MISSING] = TO(WAITING) | TO(FAILED),
	[WAITING] = TO(STARTING) | TO(RUNNING) | TO(FAILED) | TO(STOPPING), /* of --on-change */
	[STUCK] = TO(STARTING) | TO(WAITING) | TO(FAILED),
	[FAILED] = TO(STARTING) | TO(RUNNING) | TO(WAITING),
	[STARTING] = TO(RUNNING) | TO(PAUSED) | TO(STOPPING) | TO(FAILED),
	[RUNNING] = TO(STARTING) | TO(PAUSED) | TO(STOPPING) | TO(FAILED),
	[PAUSED] = TO(STARTING) | TO(RUNNING) | TO(STOPPING) | TO(FAILED),
	[STOPPING] = TO(WAITING) | TO(STUCK),
};

/* Times are by rlog_clock_ms(). */
struct run {
	const struct fsd_run_options *options;
	const char *name;
	enum fsd_run_place lowest_place; /* in which the command runs */
	bool is_service;
	enum state state;
	uint64_t muted_until_ms[STATES]; /* for MINOR changes */

	struct fsd_run_node node;
	enum fsd_run_place seen, told; /* the latter to the command of --on-change */
	uint64_t seen_since_ms;
	uint64_t start_order;  /* the last one of the node that needs no action */
	uint64_t waking_order; /* the last one that has ended the waits of `backoff` */

	struct fsd_run_processes processes;
	struct fsd_run_fence fence;
	struct fsd_run_handles handles;
	struct fsd_run_health health;
	struct fsd_backoff backoff;
	struct fsd_run_reporter reporter;
	struct fsd_application_report report;

	struct fsd_proxy_board *board; /* NULL without a workload */
	struct fsd_sweeps sweeps;
	struct fsd_prover prover;
	struct fsd_url_watch url_watch;
	struct fsd_claim claim;
	bool has_failed;    /* and has not run since */
	bool has_timed_out; /* its last start has, and it has not run since */
	uint64_t proved_instance;
	uint64_t instance; /* of the workload, to which `health` refers */
	struct parts_view {
		unsigned failures; /* of the board, as far as they are counted */
		uint64_t
			steady_ms; /* until then, a part that has failed repeatedly counts as failing */
		bool is_failing;
		uint64_t
			pausing_ms; /* the board's `stopped_ms`, if that stop makes the health check fail */
	} parts;
};

/* Sets the state for CHANGE(), and returns whether to log that. */
static bool enter(struct run *r, enum state to, bool is_minor)
{
	const bool is_muted = is_minor && rlog_clock_ms() < r->muted_until_ms[to];

	assert(allowed[r->state] & TO(to));
	r->state = to;
	if (is_minor && !is_muted)
		r->muted_until_ms[to] = rlog_clock_ms() + MUTE_MS;
	/* Outside a cycle of restarts, the log must not end with a start or a pause while the command runs. */
	if (!is_muted && !r->has_failed && to != RUNNING)
		r->muted_until_ms[RUNNING] = 0;
	return !is_muted;
}

static bool has_instance(const struct run *r)
{
	return TO(r->state) & INSTANCE;
}

/* ---- the node ----------------------------------------------------------------------------------- */

static enum fsd_run_activity activity_of(const struct run *r)
{
	if (r->processes.command.group || r->told != FSD_RUN_DOWN)
		return FSD_RUN_ACTIVE;
	return r->board && r->board->may_run ? FSD_RUN_STUCK : FSD_RUN_IDLE;
}

static enum fsd_run_place ask_place(struct run *r)
{
	return fsd_run_node_ask(&r->node, activity_of(r));
}

/* Must the stopping command be killed now? Also repeats a report that the daemon has missed. */
static bool must_fence(void *arg)
{
	struct run *r = arg;

	if (r->is_service && r->reporter.reply == FSD_RUN_NO_REPLY) /* the daemon was away */
		fsd_run_report(&r->reporter, &r->report, r->options->grace_ms);
	return fsd_run_node_must_fence(&r->node, &r->fence, r->name);
}

/* The fault of the node that explains a failure of the command, or NULL. A busy command often fails before `run` sees the fault. */
static const char *fault_of_node(struct run *r)
{
	const enum fsd_run_place place = ask_place(r);

	if (place == FSD_RUN_DOWN)
		return r->node.order == FSD_ORDER_MAINTENANCE
			       ? "it failed as maintenance began"
			       : "it failed while this node served no databases";
	if (place < r->lowest_place)
		return "it failed after this node lost leadership";
	return fsd_run_handles_are_of_previous_mount(&r->handles)
		       ? "it failed after the daemon was restarted"
		       : NULL;
}

/* ---- the reports -------------------------------------------------------------------------------- */

static bool is_paused(const struct run *r)
{
	return r->state == PAUSED && r->processes.command.pid;
}

static enum fsd_partial partial_of(const struct run *r)
{
	if (!r->parts.is_failing)
		return FSD_PARTIAL_NO;
	if (!r->options->health.argv || !r->health.passed_ms)
		return FSD_PARTIAL_UNCHECKED;
	return (r->health.has_passed && !r->health.misses) ||
			       rlog_clock_ms() <= r->health.passed_ms +
							  r->options->health.interval_ms +
							  UNSERVED_MS
		       ? FSD_PARTIAL_HEALTHY
		       : FSD_PARTIAL_UNSERVED;
}

/* The part that is down while the rest runs, as a new object for the fact; or NULL. */
static json_t *part_fact(const struct run *r)
{
	const struct fsd_parts_board *parts = r->board ? &r->board->parts : NULL;

	if (!parts || !has_instance(r) || is_paused(r) ||
	    (!r->parts.is_failing && !parts->has_stopped_part))
		return NULL;
	return json_pack("{s:o, s:b}", "name",
			 fsd_bytes_json(r->parts.is_failing ? parts->failed : parts->stopped),
			 "has_failed", (int)r->parts.is_failing);
}

/* What the policy needs to know. It looks at the mount only before a start, or after a failed proof: after `umount -l` the
 * daemon still answers, but the command would write beneath the mount. */
static struct fsd_turn turn_of(struct run *r)
{
	const bool is_in_place = r->seen >= r->lowest_place;
	const bool may_be_banned = r->prover.is_unfit || (is_in_place && !has_instance(r));

	return (struct fsd_turn){
		.now_ms = rlog_clock_ms(),
		.is_down = r->seen == FSD_RUN_DOWN,
		.is_in_place = is_in_place,
		.since_ms = r->seen_since_ms,
		.hands_over = r->reporter.reply == FSD_RUN_HANDS_OVER,
		.has_processes = r->processes.command.group,
		.is_stuck = r->state == STUCK,
		.is_paused = is_paused(r),
		.partial = partial_of(r),
		.is_missing = r->state == MISSING,
		.is_unbound = may_be_banned && !fsd_query_is_mounted(&r->node.query),
		.is_unfit = r->prover.is_unfit,
		.is_replaced = r->prover.is_banned,
		.awaits_proof = is_in_place ? may_be_banned && fsd_prover_forbids_start(&r->prover)
					    : json_is_false(fsd_at(r->prover.fact, "checked"))};
}

/* The state that `status` shows. A start that is due counts as starting, and a planned move as stopping. */
static enum fsd_application_state shown_state(const struct run *r)
{
	if (r->state == FAILED || r->state == PAUSED)
		return FSD_APP_FAILED;
	if (has_instance(r))
		return r->state == RUNNING ? FSD_APP_RUNNING : FSD_APP_STARTING;
	if (r->seen >= r->lowest_place)
		return r->node.order == FSD_ORDER_MOVE ? FSD_APP_STOPPING : FSD_APP_STARTING;
	return r->state == STUCK ? FSD_APP_STOPPING : FSD_APP_STANDBY;
}

/* Reports the state. If even SIGKILL does not end the command, the report expires, and the daemon hands leadership over. */
static void report(struct run *r, enum fsd_application_state state)
{
	const struct fsd_turn turn = turn_of(r);
	const bool is_stopping = r->processes.command.group && !is_paused(r) &&
				 (state == FSD_APP_STOPPING || state == FSD_APP_FAILED);
	struct fsd_application_report sent;

	if (!r->is_service)
		return;
	fsd_turn_report(&turn, &r->backoff, state, &r->report);
	r->has_failed &= state != FSD_APP_RUNNING || r->parts.is_failing;
	r->has_timed_out &= state != FSD_APP_RUNNING;
	json_object_del(r->prover.fact, "part");
	json_object_set_new(r->prover.fact, "part", part_fact(r));
	json_object_set_new(r->prover.fact, "has_failed", json_boolean(r->has_failed));
	json_object_set_new(r->prover.fact, "has_timed_out", json_boolean(r->has_timed_out));
	json_object_set_new(r->prover.fact, "stop_timed_out",
			    json_boolean(r->board && r->board->stop_has_timed_out));
	sent = r->report;
	if (is_paused(r))
		snprintf(sent.cause, sizeof(sent.cause), "an operator has stopped it");
	else if (state == FSD_APP_FAILED && sent.hindrance == FSD_HINDRANCE_REPLACED)
		snprintf(sent.cause, sizeof(sent.cause), "its version may be outdated");
	fsd_run_report(&r->reporter, &sent, is_stopping ? r->options->grace_ms : 0);
}

/* ---- a workload --------------------------------------------------------------------------------- */

static void sweep_if_due(struct run *r)
{
	if (r->board && !r->processes.command.group && !r->processes.sweep.pid &&
	    fsd_sweep_is_due(&r->sweeps, r->options->workload->kind->is_container,
			     r->board->may_run))
		fsd_proxy_sweep(r->options->workload, r->board, &r->processes.sweep);
}

/* Starts or collects a proof. A new instance makes one due, because it may be a new version. */
static void prove_if_due(struct run *r)
{
	if (!r->prover.board)
		return;
	if (r->state == RUNNING && r->proved_instance != r->instance) {
		r->proved_instance = r->instance;
		fsd_prover_hurry(&r->prover);
	}
	if (!fsd_prover_advance(&r->prover, &r->processes.proof,
				r->seen == FSD_RUN_DOWN && r->node.order != FSD_ORDER_MAINTENANCE,
				r->reporter.ticket))
		return;
	r->reporter.next_ms = 0;
	r->sweeps.repeats |= r->prover.needs_sweep;
}

/* Reports a MISSING workload, until it is there or a signal to stop arrives. */
static void await_workload(struct run *r)
{
	while (r->state == MISSING && !r->processes.stop_signal) {
		const bool is_wanted = fsd_run_node_ask(&r->node, FSD_RUN_IDLE) >= r->lowest_place;

		snprintf(r->report.cause, sizeof(r->report.cause), "%s",
			 is_wanted ? "it could not start" : "");
		report(r, is_wanted ? FSD_APP_FAILED : FSD_APP_STANDBY);
		fsd_run_wait(&r->processes, FSD_RUN_LOOK_MS);
		if (!fsd_prover_advance(&r->prover, &r->processes.proof, false,
					r->reporter.ticket) ||
		    !r->prover.is_found)
			continue;
		if (!fsd_workload_find(r->options->workload))
			CHANGE(r, is_wanted ? FAILED : WAITING, 'I', "%s is here now", r->name);
		fsd_prover_hurry(&r->prover);
	}
}

/* Fences a stopping workload, and keeps reporting, because its own time limit may be longer than --grace. */
static void watch_stop(void *arg)
{
	struct run *r = arg;
	struct fsd_workload *w = r->options->workload;

	fsd_proxy_observe(r->board, r->node.activity);
	if (r->board->may_run && must_fence(r) && fsd_workload_is_running(w) > 0)
		w->kind->kill(w);
	if (rlog_clock_ms() >= r->reporter.next_ms) {
		report(r, r->report.state);
		fsd_run_node_tell(&r->node, activity_of(r));
	}
}

/* ---- the command -------------------------------------------------------------------------------- */

/* Ends all processes of the command, and waits for that. Returns an exit code. */
static int end_processes(struct run *r)
{
	r->fence = (struct fsd_run_fence){0};
	fsd_claim_end(&r->claim, &r->processes.claim);
	if (r->board)
		return fsd_proxy_stop(r->options->workload, r->board, &r->processes, watch_stop, r);
	return fsd_run_stop(&r->processes, must_fence, r);
}

/* Stops the command, and returns an exit code. `restarts`: it will start again as soon as the node allows. */
static int stop(struct run *r, bool restarts, const char *why)
{
	const char level = restarts ? MINOR : 'I';
	int code;

	CHANGE(r, STOPPING, restarts ? 'W' : 'I', "%s %s: %s", restarts ? "restarting" : "stopping",
	       r->name, why);
	report(r, FSD_APP_STOPPING);
	if (r->board)
		r->board->stop_is_planned = !restarts;
	code = end_processes(r);
	if (!r->board)
		CHANGE(r, WAITING, level, "%s has stopped with code %d", r->name,
		       r->processes.command.code);
	else if (code)
		CHANGE(r, STUCK, 'E', "%s may still be running", r->name);
	else
		CHANGE(r, WAITING, level, "%s has stopped", r->name);
	return code;
}

static void note_failure(struct run *r, const char *cause)
{
	r->report.failures++;
	r->has_failed = true;
	snprintf(r->report.cause, sizeof(r->report.cause), "%s", cause);
}

/* Counts a failure, and stops the command. The report comes first, so that the daemon can begin a move. */
static void fail(struct run *r, const char *cause)
{
	r->has_timed_out = r->board && r->board->is_overdue;
	if (r->has_timed_out)
		fsd_backoff_time_out(&r->backoff, rlog_clock_ms());
	else
		fsd_backoff_fail(&r->backoff, rlog_clock_ms());
	fsd_prover_hurry(&r->prover);
	note_failure(r, cause);
	r->parts.is_failing = false;
	report(r, FSD_APP_FAILED);
	if (r->reporter.reply == FSD_RUN_HANDS_OVER)
		CHANGE(r, FAILED, 'W', "moving %s to another node: %s", r->name, cause);
	else if (r->report.failover == FSD_FAILOVER_YIELDS)
		CHANGE(r, FAILED, 'W', "restarting %s: %s, and no other node can take over now",
		       r->name, cause);
	else
		CHANGE(r, FAILED, 'W', "restarting %s: %s", r->name, cause);
	end_processes(r);
}

/* Starts the command, unless it has to wait for the back-off, a handover, a proof or the mount. */
static void start(struct run *r)
{
	const struct fsd_turn turn = turn_of(r);

	if (r->report.failover == FSD_FAILOVER_YIELDS && !r->reporter.next_ms)
		return; /* the next reply tells whether another node takes over */
	if (!fsd_turn_may_start(&turn, &r->backoff))
		return;
	fsd_run_handles_begin(&r->handles);
	r->health = fsd_run_health_begin(&r->options->health);
	r->start_order = r->node.start_order;
	r->instance = 0;
	r->parts = (struct parts_view){0};
	r->backoff.part_failures = 0;
	CHANGE(r, r->board || r->options->health.argv ? STARTING : RUNNING, 'I',
	       "starting %s: this node %s", r->name,
	       r->lowest_place == FSD_RUN_LEADER ? "is the leader" : "serves databases");
	if (r->node.is_single && r->lowest_place != FSD_RUN_LEADER)
		SAY('W',
		    "with --mode=single only the leader can write, but %s runs on any node: add --on-leader, unless it only reads",
		    r->name);
	if (r->board ? fsd_proxy_start(r->options->workload, r->board, &r->processes.command)
		     : fsd_run_spawn(&r->processes, &r->processes.command, r->options->command))
		return;
	if (r->is_service)
		fail(r, "it could not start");
	else
		CHANGE(r, FAILED, MINOR, "%s could not start, and is tried again", r->name);
}

/* Calls the command of --on-change with the node's place, unless the previous call still runs. */
static void tell_place(struct run *r)
{
	static const char *const words[] = {"down", "follower", "leader"};
	struct fsd_run_child *command = &r->processes.command;

	r->options->command[r->options->words] = (char *)words[r->seen];
	if (!command->pid && fsd_run_spawn(&r->processes, command, r->options->command))
		r->told = r->seen;
}

/* Does the node's place call for a start, a stop, or a call of --on-change? */
static bool needs_action(const struct run *r)
{
	if (r->options->on_change)
		return r->told != r->seen;
	return has_instance(r) != (r->seen >= r->lowest_place);
}

/* Asks for the node's place and orders, and starts or stops the command to match them. */
static void follow_node(struct run *r)
{
	const enum fsd_run_place now = ask_place(r);

	fsd_prover_exclude(&r->prover, r->node.outdated, r->node.led_term);
	if (now != r->seen) {
		r->seen = now;
		r->seen_since_ms = rlog_clock_ms();
		r->node.explained = NULL;
		r->reporter.next_ms = 0;
	}
	if (now != FSD_RUN_LEADER)
		fsd_backoff_stand_by(&r->backoff);
	r->parts.is_failing &= now >= r->lowest_place;
	if (r->waking_order != r->node.start_order)
		fsd_backoff_wake(&r->backoff);
	r->waking_order = r->node.start_order;
	if ((r->node.order == FSD_ORDER_MOVE || r->node.is_crash) && has_instance(r)) {
		if (r->board)
			r->board->crashes = r->node.is_crash;
		else if (r->node.is_crash)
			fsd_family_crash(NULL, r->processes.command.pid);
		/* If the move fails, it starts again. */
		stop(r, false,
		     r->node.is_crash ? "'dqlitefs drill --crash' kills it"
				      : "it moves to another node");
		fsd_run_node_tell(&r->node, activity_of(r));
	} else if (r->node.order != FSD_ORDER_MOVE && needs_action(r) &&
		   (r->node.order || rlog_clock_ms() - r->seen_since_ms >= r->options->settle_ms)) {
		if (r->options->on_change)
			tell_place(r);
		else if (!has_instance(r))
			start(r);
		else
			stop(r, false,
			     now == FSD_RUN_DOWN ? r->node.why_down
						 : "this node is no longer the leader");
	}
	if (!r->processes.command.pid &&
	    now < (r->options->on_change ? FSD_RUN_FOLLOWER : r->lowest_place))
		fsd_run_node_explain(&r->node, now, r->name);
}

/* Changes between STARTING, RUNNING and PAUSED, as the proxy and the health checks say. */
static void follow_instance(struct run *r)
{
	const bool is_paused_by_part = r->board && r->parts.pausing_ms &&
				       r->parts.pausing_ms == r->board->parts.stopped_ms;
	const enum fsd_proxy_state proxy = is_paused_by_part ? FSD_PROXY_PAUSED
					   : r->board	     ? r->board->state
							     : FSD_PROXY_UP;
	const bool runs = proxy == FSD_PROXY_UP && r->health.has_passed;

	if (proxy == FSD_PROXY_PAUSED && r->state != PAUSED)
		CHANGE(r, PAUSED, 'W',
		       "an operator has stopped %s: it stays stopped until it is started again, as by 'dqlitefs app start', or leadership moves",
		       r->name);
	else if (runs && r->state != RUNNING)
		CHANGE(r, RUNNING, MINOR, "%s %s", r->name,
		       r->options->health.argv ? "has passed its health check" : "has started");
	else if (!runs && proxy != FSD_PROXY_PAUSED && r->state != STARTING)
		CHANGE(r, STARTING, MINOR, "%s is being stopped or started from outside", r->name);
}

/* Makes the changes that need no start or stop. While the node is in place, only a start ends FAILED. */
static void update_state(struct run *r)
{
	const struct fsd_turn turn = turn_of(r);
	const char *refusal = fsd_turn_refusal(&turn, &r->backoff);

	if (has_instance(r))
		follow_instance(r);
	else if (r->state != FAILED && refusal)
		CHANGE(r, FAILED, MINOR, "this node cannot take %s: %s", r->name, refusal);
	else if (r->state == FAILED && !turn.is_in_place && !refusal)
		CHANGE(r, WAITING, MINOR, "%s waits for its next turn on this node", r->name);
	else if (r->state == STUCK && !r->board->may_run)
		CHANGE(r, WAITING, MINOR, "%s has stopped", r->name);
}

/* Handles the command's failure, and returns whether it will start again. A fault of the node does not count against it. */
static bool recover(struct run *r, const char *cause)
{
	const char *fault = fault_of_node(r);

	if (fault)
		stop(r, true, fault);
	else if (r->is_service)
		fail(r, cause);
	return fault || r->is_service;
}

/* Handles a command that has ended by itself. Returns whether `run` continues. */
static bool survives_exit(struct run *r)
{
	const int code = r->processes.command.code;
	const bool was_signalled = !r->board && rlog_clock_ms() < r->processes.may_stop_until_ms;
	char cause[FSD_APP_CAUSE_SIZE];

	if (r->options->on_change) {
		r->processes.command.group = 0;
		return true;
	}
	snprintf(cause, sizeof(cause), "it exited with code %d", code);
	if (!r->processes.stop_signal && (code || (r->is_service && !was_signalled)) &&
	    recover(r, r->board ? r->board->cause : cause))
		return true;
	if (was_signalled) {
		report(r, FSD_APP_STOPPING);
		end_processes(r);
	}
	return r->board; /* the loop ends, and makes sure that the workload has */
}

/* Should health checks run now? Until the manager has started the workload, a check matters only if its failure would count. */
static bool needs_checks(const struct run *r)
{
	return r->state != PAUSED &&
	       (!r->board || r->instance || rlog_clock_ms() >= r->health.counts_from_ms);
}

/* Discards the running health check, and begins a new start period. */
static void reset_health(struct run *r)
{
	const uint64_t passed_ms = r->health.passed_ms;

	fsd_run_kill_check(&r->processes);
	r->health = fsd_run_health_begin(&r->options->health);
	r->health.passed_ms = passed_ms;
}

/* Has `app start` just ended an operator's stop of the whole? The proxy may not have reported that stop yet. It also gets the
 * order, for the parts. */
static bool is_ordered_to_start(struct run *r)
{
	struct fsd_instance_state observed;

	if (!r->board || r->start_order == r->node.start_order)
		return false;
	r->start_order = r->node.start_order;
	if (r->board->instance && !fsd_workload_look(r->options->workload, &observed) &&
	    observed.phase >= FSD_PHASE_STOPPING)
		return true;
	r->parts.steady_ms = 0;
	fsd_proxy_start_parts(r->board, &r->processes.command);
	return false;
}

/* Counts the new failures of parts. Returns the fault of the node that explains one, or NULL. */
static const char *follow_parts(struct run *r)
{
	const struct fsd_parts_board *parts = &r->board->parts;
	const uint64_t now_ms = rlog_clock_ms();
	const bool is_new = r->parts.failures != parts->failures;
	const char *fault = is_new ? fault_of_node(r) : NULL;
	char cause[FSD_APP_CAUSE_SIZE];

	if (is_new && !fault) {
		r->parts.failures = parts->failures;
		fsd_backoff_fail_part(&r->backoff, parts->is_overdue, now_ms);
		snprintf(cause, sizeof(cause), "%.25s failed", parts->failed);
		note_failure(r, cause);
		if (!r->parts.is_failing)
			SAY('W', "%s has failed, and restarts while the rest of %s runs",
			    parts->failed, r->name);
	}
	if ((is_new || (parts->has_failed_part && r->parts.steady_ms)) &&
	    (r->backoff.part_failures > 1 || fsd_backoff_part_is_at_limit(&r->backoff)))
		r->parts.steady_ms = now_ms + STEADY_MS;
	r->parts.is_failing = is_new || parts->has_failed_part || now_ms < r->parts.steady_ms;
	return fault;
}

/* Gives a new instance its start period. */
static void follow_restart(struct run *r)
{
	const uint64_t instance = r->board->instance;

	if (r->state == PAUSED ||
	    (instance != r->instance && !(r->instance && r->board->is_partly_new)))
		reset_health(r);
	else if (instance != r->instance)
		fsd_run_health_excuse(&r->health, !r->board->was_restarted);
	r->instance = instance;
}

/* Has the workload's start used up its time? */
static bool is_overdue(struct run *r)
{
	json_auto_t *status = NULL;

	if (!fsd_proxy_start_has_stalled(r->options->workload, r->board, &r->health))
		return false;
	status = fsd_query_ask(&r->node.query, fsd_client_brief_status());
	r->board->is_overdue = !fsd_proxy_extend_start(r->options->workload, r->board, status);
	SAY('W',
	    "the start of %s is slow, and %s: if it needs that long, give a longer --health-start-period",
	    r->name,
	    r->board->is_overdue ? "is given up"
				 : "goes on because no other machine would do better");
	return r->board->is_overdue;
}

/* Runs the health checks, and restarts the instance if they fail, if its files are revoked, or on an operator's order. */
static void watch_command(struct run *r)
{
	const char *why;

	if (is_ordered_to_start(r)) {
		stop(r, true, "an operator has run 'dqlitefs app start'");
		return;
	}
	fsd_run_health_observe(&r->health, r->node.activity);
	if (r->board) {
		follow_restart(r);
		why = follow_parts(r);
		if (why) {
			stop(r, true, why);
			return;
		}
	}
	follow_instance(r);
	if (r->board && is_overdue(r)) {
		recover(r, "its start makes no progress");
		return;
	}
	why = needs_checks(r) ? fsd_run_health_advance(&r->health, &r->processes) : NULL;
	if (!why) {
		why = fsd_run_handles_look(&r->handles, r->processes.command.pid);
		if (why)
			stop(r, true, why);
	} else if (r->board && r->health.passed_ms < r->board->parts.stopped_ms) {
		r->parts.pausing_ms = r->board->parts.stopped_ms;
		follow_instance(r);
	} else if (r->instance && fsd_workload_is_replacing(r->options->workload, r->instance)) {
		reset_health(r); /* the proxy has not yet seen an operator's stop or restart */
	} else {
		if (!r->health.has_passed)
			SAY('W',
			    "%s was never healthy: if its start needs more time, raise --health-start-period",
			    r->name);
		recover(r, why);
	}
}

static bool is_watched(const struct run *r)
{
	return has_instance(r) && r->seen != FSD_RUN_DOWN && !r->processes.stop_signal;
}

/* The time until the command needs attention; UINT64_MAX if nothing is scheduled. */
static uint64_t wait_ms(const struct run *r)
{
	if (!is_watched(r))
		return UINT64_MAX;
	if (r->is_service && r->report.state != shown_state(r))
		return 0;
	return needs_checks(r) ? fsd_run_health_wait_ms(&r->health, &r->processes)
			       : FSD_RUN_LOOK_MS;
}

/* Is the command where it belongs, with nothing in progress but children, whose end is a signal? */
static bool is_steady(const struct run *r)
{
	if (r->seen == FSD_RUN_DOWN || needs_action(r) || r->node.order ||
	    fsd_run_handles_are_suspect(&r->handles))
		return false;
	return !r->is_service ||
	       (r->reporter.reply == FSD_RUN_NOTED &&
		(r->report.state == FSD_APP_RUNNING || r->report.state == FSD_APP_STANDBY));
}

/* Waits FSD_RUN_LOOK_MS at most. While the node rests and the command is steady, it sleeps until the next report instead. */
static void await_event(struct run *r)
{
	const uint64_t now_ms = rlog_clock_ms();
	const uint64_t due_ms = r->is_service ? r->reporter.next_ms : now_ms + FSD_APP_REPORT_MS;
	const int alarm_fd = is_steady(r) && due_ms > now_ms ? fsd_run_node_alarm(&r->node) : -1;

	if (alarm_fd < 0)
		fsd_run_wait(&r->processes, wait_ms(r));
	else
		fsd_run_sleep(&r->processes, MIN(wait_ms(r), due_ms - now_ms), alarm_fd);
}

/* The leader of an application brings the clients to itself, and each standby tries their way. */
static void look_after_clients(struct run *r)
{
	const char *mountpoint = r->node.query.mount.mountpoint;
	const bool moves = r->prover.board && r->options->on_leader;
	enum fsd_url_role role = FSD_URL_IDLE;

	if (moves && r->board && r->seen == FSD_RUN_LEADER && has_instance(r))
		fsd_claim_advance(&r->claim, &r->processes.claim, mountpoint, r->node.awaits_claim);
	if (moves && r->seen == FSD_RUN_FOLLOWER)
		role = FSD_URL_STANDS_BY;
	else if (moves && r->seen == FSD_RUN_LEADER && r->state == RUNNING)
		role = FSD_URL_LEADS;
	fsd_url_watch_advance(&r->url_watch, &r->processes.request, mountpoint, role);
}

/* The main loop. It reports first: if the reply no longer announces a handover, the role read next shows its outcome. */
static int supervise(struct run *r)
{
	const struct fsd_run_child *command = &r->processes.command;
	bool may_be_refused;

	if (r->is_service) { /* else the first report says "standby", but declines to take over */
		r->seen = ask_place(r);
		r->seen_since_ms = rlog_clock_ms();
	}
	/* Only a mistake in the command line ends `run`. A node that has not caught up may not know its owner yet. */
	may_be_refused = r->options->failover_after && r->seen != FSD_RUN_DOWN;
	while (!r->processes.stop_signal) {
		update_state(r);
		report(r, shown_state(r));
		if (may_be_refused && r->reporter.reply == FSD_RUN_DENIED)
			return FSD_EXIT_FAILED;
		may_be_refused = false;
		follow_node(r);
		sweep_if_due(r);
		prove_if_due(r);
		look_after_clients(r);
		await_event(r);
		if (command->group && !command->pid && !survives_exit(r)) {
			SAY('I', "%s has ended with code %d", r->name, command->code);
			return command->code;
		}
		if (is_watched(r))
			watch_command(r);
	}
	return command->group ? stop(r, false, "'dqlitefs run' got a signal to stop")
			      : end_processes(r);
}

int fsd_run(const struct fsd_run_options *options)
{
	struct fsd_workload *w = options->workload;
	const uint32_t id = fsd_identity_random32();
	struct run r = {.options = options,
			.name = w ? w->id : options->command[0],
			.lowest_place = options->on_leader ? FSD_RUN_LEADER : FSD_RUN_FOLLOWER,
			.is_service = w || options->health.argv || options->failover_after,
			.state = w && !w->is_found ? MISSING : WAITING,
			.processes.grace_ms = options->grace_ms,
			.handles.query = &r.node.query,
			.prover = {.mountpoint = r.node.query.mount.mountpoint,
				   .command = &r.processes.command},
			.backoff.limit = options->failover_after,
			.node = {.options = options, .id = id},
			.reporter = {.query = &r.node.query, .id = id, .proof = &r.prover.fact}};
	int code;

	if ((w && !(r.board = fsd_proxy_board_new())) ||
	    ((w || (r.is_service && options->on_leader && !options->on_change)) &&
	     !fsd_prover_open(&r.prover, options))) {
		fsd_complain("out of memory");
		return FSD_EXIT_FAILED;
	}
	if (fsd_query_open_or_wait(&r.node.query, options->mountpoint))
		return FSD_EXIT_FAILED;
	if (w && !w->mountpoint[0])
		snprintf(w->mountpoint, PATH_MAX, "%s", r.node.query.mount.mountpoint);
	setenv(FSD_UNDER_RUN, "1", 1);
	setenv(FSD_RUN_MOUNTPOINT, r.node.query.mount.mountpoint, 1);
	if (!fsd_run_prepare(&r.processes,
			     options->on_change ? NULL : r.node.query.mount.mountpoint))
		return FSD_EXIT_FAILED;
	r.processes.has_subreapers = r.is_service;
	await_workload(&r);
	code = r.state == MISSING ? 0 : supervise(&r);
	fsd_run_kill_check(&r.processes);
	report(&r, FSD_APP_STOPPED);
	fsd_run_node_close(&r.node);
	json_decref(r.prover.fact);
	json_decref(r.handles.searched);
	return code;
}
