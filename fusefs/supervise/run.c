/* The loop of `dqlitefs run`, which starts and stops the command as its node changes.
 *
 * It is a process of its own, so what it starts has the rights of whoever called it, not those of the daemon. It waits for a
 * node that is not mounted yet, and outlasts any number of mounts. Its node's place and orders come from place.h.
 *
 *   standby --> starting --> running        starting, running --> stopping --> standby, starting
 *                                           starting, running --> failed ----> standby, starting
 *
 *   to starting   the node is in place and gives no order, and the back-off has ended
 *   to running    a health check has passed
 *   to stopping   the node has left its place, gives an order, or has revoked the command's files
 *   to failed     the command has exited, its checks fail, or an operator has stopped it
 *
 * state_of() derives the state from the processes.
 *
 * With --health or --failover-after the command is a service: `run` restarts it after every failure, and reports its state.
 * A unit or a container is always a service. Its command is a proxy (proxy.h), so the same rules hold for it.
 */
#include "supervise/run.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include "client/maintenance.h"
#include "node/identity.h"
#include "node/log.h"
#include "node/paths.h"
#include "scope.h"
#include "supervise/backoff.h"
#include "supervise/handles.h"
#include "supervise/place.h"
#include "supervise/prover.h"
#include "supervise/proxy.h"
#include "supervise/report.h"
#include "supervise/sweeps.h"

#define HANDOVER_MS 5000 /* the longest that a restart waits for a handover */

/* One line with the time. It shares its stream with the command, so it names the program. */
#define SAY(level, ...) fsd_log(level, "dqlitefs: " __VA_ARGS__)

/* Times are by rlog_clock_ms(). */
struct run {
	const struct fsd_run_options *options;
	const char *name;
	enum fsd_run_place lowest_place; /* in which the command runs */
	bool is_service;

	struct fsd_run_node node;
	enum fsd_run_place seen, acted;
	uint64_t seen_since_ms;
	const char *explained; /* the `why_down` of the last line about the wait, or NULL */
	uint64_t start_order;  /* the last one of the node that needs no action */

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
	bool has_failed; /* and has not run since */
	uint64_t proved_instance;
	uint64_t instance; /* of the workload, to which `health` refers */
};

/* ---- the node ----------------------------------------------------------------------------------- */

static enum fsd_run_activity activity_of(const struct run *r)
{
	if (r->processes.command.group || (r->options->on_change && r->acted != FSD_RUN_DOWN))
		return FSD_RUN_ACTIVE;
	return r->board && r->board->may_run ? FSD_RUN_STUCK : FSD_RUN_IDLE;
}

static enum fsd_run_place ask_place(struct run *r)
{
	return fsd_run_node_ask(&r->node, activity_of(r));
}

static bool must_fence(void *arg)
{
	struct run *r = arg;

	if (r->is_service && r->reporter.reply == FSD_RUN_NO_REPLY) /* the daemon was away */
		fsd_run_report(&r->reporter, &r->report, r->options->grace_ms);
	if (!fsd_run_node_must_fence(&r->node, &r->fence))
		return false;
	if (!r->fence.is_announced)
		SAY('W',
		    "killing %s: it has not ended since this node lost leadership, and its state is outdated",
		    r->name);
	r->fence.is_announced = true;
	return true;
}

/* A busy command often fails from a fault of its node before `run` has noticed that. Returns the fault; NULL: there is none. */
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

/* ---- the service's state ------------------------------------------------------------------------ */

static bool is_paused(const struct run *r)
{
	return r->board && r->processes.command.pid && r->board->state == FSD_PROXY_PAUSED;
}

static bool is_barred(const struct run *r)
{
	return r->prover.is_unfit && fsd_prover_forbids_start(&r->prover);
}

static enum fsd_application_state state_of(const struct run *r)
{
	if (r->board && r->processes.command.pid && r->board->state != FSD_PROXY_UP)
		return is_paused(r) ? FSD_APP_FAILED : FSD_APP_STARTING;
	if (r->processes.command.pid)
		return r->health.has_passed ? FSD_APP_RUNNING : FSD_APP_STARTING;
	if (r->seen >= r->lowest_place && (r->report.state == FSD_APP_FAILED || is_barred(r)))
		return FSD_APP_FAILED;
	if (r->seen >= r->lowest_place)
		return r->node.order == FSD_ORDER_MOVE ? FSD_APP_STOPPING : FSD_APP_STARTING;
	if (rlog_clock_ms() < r->backoff.declines_until_ms)
		return FSD_APP_FAILED;
	if (r->report.state == FSD_APP_STOPPING && activity_of(r) == FSD_RUN_STUCK)
		return FSD_APP_STOPPING;
	return FSD_APP_STANDBY;
}

static enum fsd_failover failover_of(const struct run *r, enum fsd_application_state state)
{
	if (!r->options->failover_after)
		return FSD_FAILOVER_OFF;
	if (is_paused(r))
		return FSD_FAILOVER_DECLINES;
	/* If no other node takes over, a start is still tried: the proof may be outdated. */
	if (r->prover.is_unfit && state != FSD_APP_STOPPING &&
	    (state == FSD_APP_FAILED || !r->processes.command.group))
		return FSD_FAILOVER_YIELDS;
	/* An election can choose a node that declines. */
	if (state == FSD_APP_FAILED && (fsd_backoff_is_at_limit(&r->backoff) ||
					rlog_clock_ms() < r->backoff.declines_until_ms))
		return FSD_FAILOVER_YIELDS;
	return state == FSD_APP_STANDBY && r->seen == FSD_RUN_FOLLOWER ? FSD_FAILOVER_ACCEPTS
								       : FSD_FAILOVER_DECLINES;
}

/* Reports the state. If even SIGKILL does not end the command, the report expires, and the daemon hands leadership over. */
static void report(struct run *r, enum fsd_application_state state)
{
	const uint64_t now_ms = rlog_clock_ms();
	uint64_t yielded_ms = r->backoff.yielded_ms;
	const bool is_stopping = r->processes.command.group && !is_paused(r) &&
				 (state == FSD_APP_STOPPING || state == FSD_APP_FAILED);
	struct fsd_application_report sent;

	if (!r->is_service)
		return;
	fsd_backoff_observe(&r->backoff, state == FSD_APP_RUNNING || state == FSD_APP_STANDBY,
			    now_ms);
	if (state == FSD_APP_RUNNING) /* only a healthy run proves a repair, standing by does not */
		r->backoff.declines_until_ms = yielded_ms = 0;
	r->backoff.yielded_ms = yielded_ms;
	r->has_failed &= state != FSD_APP_RUNNING;
	json_object_set_new(r->prover.fact, "has_failed", json_boolean(r->has_failed));
	r->report.state = state;
	r->report.failover = failover_of(r, state);
	r->report.yielded_ago_s =
		yielded_ms ? (uint32_t)((now_ms - yielded_ms) / 1000) : UINT32_MAX;
	sent = r->report;
	if (is_paused(r))
		snprintf(sent.cause, sizeof(sent.cause), FSD_APP_CAUSE_OPERATOR);
	else if (state == FSD_APP_FAILED && is_barred(r))
		snprintf(sent.cause, sizeof(sent.cause), "its version may be outdated");
	fsd_run_report(&r->reporter, &sent, is_stopping ? r->options->grace_ms : 0);
}

/* ---- a workload's proxies ----------------------------------------------------------------------- */

static bool fork_proxy(struct run *r, struct fsd_run_child *child,
		       int (*life)(struct fsd_workload *, struct fsd_proxy_board *))
{
	const pid_t pid = fsd_run_fork(child);

	if (!pid)
		_exit(life(r->options->workload, r->board));
	return pid > 0;
}

static void sweep_if_due(struct run *r)
{
	if (r->board && !r->processes.command.group && !r->processes.sweep.pid &&
	    fsd_sweep_is_due(&r->sweeps, r->options->workload->kind->is_container,
			     r->board->may_run))
		fork_proxy(r, &r->processes.sweep, fsd_proxy_sweep);
}

/* Starts or collects a proof. A new instance makes one due, because it may be a new version. */
static void prove_if_due(struct run *r)
{
	if (!r->prover.board)
		return;
	if (r->report.state == FSD_APP_RUNNING && r->proved_instance != r->instance) {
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

/* Reports a workload that this machine lacks, until it is there. False: a signal to stop came first. */
static bool await_workload(struct run *r)
{
	struct fsd_workload *w = r->options->workload;

	while (w && !w->is_found && !r->processes.stop_signal) {
		const bool is_wanted = fsd_run_node_ask(&r->node, FSD_RUN_IDLE) >= r->lowest_place;

		snprintf(r->report.cause, sizeof(r->report.cause), "%s",
			 is_wanted ? "it could not start" : "");
		report(r, is_wanted ? FSD_APP_FAILED : FSD_APP_STANDBY);
		fsd_run_wait(&r->processes, FSD_RUN_LOOK_MS);
		if (fsd_prover_advance(&r->prover, &r->processes.proof, false,
				       r->reporter.ticket) &&
		    r->prover.is_found) {
			fsd_workload_find(w);
			fsd_prover_hurry(&r->prover);
		}
	}
	return !w || w->is_found;
}

/* Waits for the proxy's end, and keeps reporting meanwhile, because a workload's own time limit may be longer than --grace. */
static void await_proxy(struct run *r, const struct fsd_run_child *proxy)
{
	struct fsd_workload *w = r->options->workload;

	while (proxy->pid) {
		if (r->board->may_run && must_fence(r) && fsd_workload_is_running(w) > 0)
			w->kind->kill(w);
		fsd_run_wait(&r->processes, FSD_RUN_LOOK_MS);
		if (proxy->pid && rlog_clock_ms() >= r->reporter.next_ms) {
			report(r, r->report.state);
			fsd_run_node_tell(&r->node, activity_of(r));
		}
	}
}

/* Stops the workload through its proxy, or through a sweep if that was killed. Returns an exit code. */
static int stop_workload(struct run *r)
{
	struct fsd_run_processes *p = &r->processes;

	fsd_run_kill_check(p);
	if (!p->command.group && !p->stop_signal)
		return 0;
	if (p->command.pid)
		kill(p->command.pid, SIGTERM);
	if (p->sweep.pid) /* that ends only its wait for the lock */
		kill(p->sweep.pid, SIGTERM);
	await_proxy(r, &p->command);
	await_proxy(r, &p->sweep);
	if (r->board->may_run && fork_proxy(r, &p->sweep, fsd_proxy_sweep))
		await_proxy(r, &p->sweep);
	p->command.group = 0;
	return r->board->may_run ? FSD_EXIT_FAILED : 0;
}

/* Is an operator stopping or restarting the workload? Checks fail then too. Until the proxy sees it, only the manager knows. */
static bool is_being_replaced(struct run *r)
{
	struct fsd_instance_state observed;

	if (!r->board || !r->instance || fsd_workload_look(r->options->workload, &observed))
		return false;
	return observed.phase == FSD_PHASE_STOPPING || observed.phase == FSD_PHASE_STOPPED ||
	       observed.instance != r->instance;
}

/* ---- the command -------------------------------------------------------------------------------- */

static bool spawn(struct run *r)
{
	if (!r->board)
		return fsd_run_spawn(&r->processes, &r->processes.command, r->options->command);
	r->board->state = FSD_PROXY_STARTING;
	r->board->instance = r->instance = 0;
	snprintf(r->board->cause, sizeof(r->board->cause), "its supervisor was killed");
	return fork_proxy(r, &r->processes.command, fsd_proxy_run);
}

static int stop_unreported(struct run *r)
{
	r->fence = (struct fsd_run_fence){0};
	return r->board ? stop_workload(r) : fsd_run_stop(&r->processes, must_fence, r);
}

static int stop(struct run *r)
{
	if (r->processes.command.group)
		report(r, FSD_APP_STOPPING);
	return stop_unreported(r);
}

static int stop_because(struct run *r, const char *why)
{
	const bool was_running = r->processes.command.pid;
	int code;

	if (was_running)
		SAY('I', "stopping %s: %s", r->name, why);
	code = stop(r);
	if (was_running && !r->board)
		SAY('I', "%s has stopped with code %d", r->name, code);
	else if (was_running)
		SAY(code ? 'E' : 'I', "%s %s", r->name,
		    code ? "may still be running" : "has stopped");
	return code;
}

static void restart(struct run *r, const char *why)
{
	SAY('W', "restarting %s: %s", r->name, why);
	stop(r);
	r->acted = FSD_RUN_DOWN;
}

/* Counts a failure, and stops the command. The report comes first, so that the daemon can begin a move. */
static void fail(struct run *r, const char *cause)
{
	fsd_backoff_fail(&r->backoff, rlog_clock_ms());
	fsd_prover_hurry(&r->prover);
	r->report.failures++;
	r->has_failed = true;
	snprintf(r->report.cause, sizeof(r->report.cause), "%s", cause);
	report(r, FSD_APP_FAILED);
	if (r->reporter.reply == FSD_RUN_HANDS_OVER)
		SAY('W', "moving %s to another node: %s", r->name, cause);
	else if (r->report.failover == FSD_FAILOVER_YIELDS)
		SAY('W', "restarting %s: %s, and no other node can take over now", r->name, cause);
	else
		SAY('W', "restarting %s: %s", r->name, cause);
	stop_unreported(r);
	r->acted = FSD_RUN_DOWN;
}

/* Starts the command. False if it must wait, or could not start. */
static bool start(struct run *r)
{
	const uint64_t handover_ms = r->reporter.reply == FSD_RUN_HANDS_OVER ? HANDOVER_MS : 0;

	if (r->report.failover == FSD_FAILOVER_YIELDS && !r->reporter.next_ms)
		return false; /* the next reply tells whether another node takes over */
	if (rlog_clock_ms() < r->backoff.restart_ms + handover_ms ||
	    rlog_clock_ms() < r->seen_since_ms + handover_ms)
		return false;
	if (fsd_prover_forbids_start(&r->prover))
		return false;
	/* After `umount -l` the daemon still answers, but the command would write beneath the mount. */
	if (!fsd_query_is_mounted(&r->node.query))
		return false;
	fsd_run_handles_begin(&r->handles);
	r->health = fsd_run_health_begin(&r->options->health);
	r->start_order = r->node.start_order;
	SAY('I', "starting %s: this node %s", r->name,
	    r->lowest_place == FSD_RUN_LEADER ? "is the leader" : "serves databases");
	if (r->node.is_single && r->lowest_place != FSD_RUN_LEADER)
		SAY('W',
		    "with --mode=single only the leader can write, but %s runs on any node: add --on-leader, unless it only reads",
		    r->name);
	if (spawn(r))
		return true;
	if (r->is_service)
		fail(r, "it could not start");
	return false;
}

/* Starts or stops the command to match the node's place, or calls that of --on-change. False: try again later. */
static bool start_or_stop(struct run *r)
{
	static const char *const words[] = {"down", "follower", "leader"};
	struct fsd_run_child *command = &r->processes.command;

	if (r->options->on_change) { /* one call after the other */
		r->options->command[r->options->words] = (char *)words[r->seen];
		return !command->pid && fsd_run_spawn(&r->processes, command, r->options->command);
	}
	if (r->seen >= r->lowest_place)
		return command->pid || start(r);
	stop_because(r, r->seen == FSD_RUN_FOLLOWER ? "this node is no longer the leader"
						    : r->node.why_down);
	return true;
}

/* Stops the command for a planned move. If the move fails, the node still leads, and the command starts again. */
static void stop_for_move(struct run *r)
{
	r->acted = FSD_RUN_DOWN;
	if (!r->processes.command.group)
		return;
	stop_because(r, "it moves to another node");
	fsd_run_node_tell(&r->node, activity_of(r));
}

static void follow_node(struct run *r)
{
	const enum fsd_run_place now = ask_place(r);

	fsd_prover_exclude(&r->prover, r->node.outdated);
	if (now != r->seen) {
		r->seen = now;
		r->seen_since_ms = rlog_clock_ms();
		r->explained = NULL;
		r->reporter.next_ms = 0;
	}
	if (now != FSD_RUN_LEADER)
		fsd_backoff_stand_by(&r->backoff);
	if (r->node.order == FSD_ORDER_MOVE)
		stop_for_move(r);
	else if (now != r->acted &&
		 (r->node.order || rlog_clock_ms() - r->seen_since_ms >= r->options->settle_ms) &&
		 start_or_stop(r))
		r->acted = now;
	if (r->explained != r->node.why_down && !r->processes.command.pid &&
	    now < (r->options->on_change ? FSD_RUN_FOLLOWER : r->lowest_place)) {
		fsd_run_node_explain(&r->node, now, r->name);
		r->explained = r->node.why_down;
	}
}

/* Handles the command's failure, and returns whether it will start again. A fault of the node does not count against it. */
static bool recover(struct run *r, const char *cause)
{
	const char *fault = fault_of_node(r);

	if (fault)
		restart(r, fault);
	else if (r->is_service)
		fail(r, cause);
	return fault || r->is_service;
}

/* The command has ended by itself. Returns whether `run` continues. */
static bool survives_exit(struct run *r)
{
	const int code = r->processes.command.code;
	const bool was_signalled = !r->board && rlog_clock_ms() < r->processes.may_stop_until_ms;
	char cause[FSD_APP_CAUSE_SIZE];

	if (r->options->on_change) {
		r->processes.command.group = 0;
		return true;
	}
	if (r->board)
		snprintf(cause, sizeof(cause), "%s", r->board->cause);
	else
		snprintf(cause, sizeof(cause), "it exited with code %d", code);
	if (!r->processes.stop_signal && (code || (r->is_service && !was_signalled)) &&
	    recover(r, cause))
		return true;
	if (was_signalled)
		stop(r);
	return r->board; /* the loop ends, and makes sure that the workload has */
}

/* Should health checks run now? Until the manager has started the workload, a check matters only if its failure would count. */
static bool needs_checks(const struct run *r)
{
	return !r->board ||
	       (!is_paused(r) && (r->instance || rlog_clock_ms() >= r->health.counts_from_ms));
}

static void check_anew(struct run *r)
{
	fsd_run_kill_check(&r->processes);
	r->health = fsd_run_health_begin(&r->options->health);
}

/* Has `app start` just ended an operator's stop? The proxy may not have reported that stop yet. */
static bool is_ordered_to_start(struct run *r)
{
	struct fsd_instance_state observed;

	if (!r->board || r->start_order == r->node.start_order)
		return false;
	r->start_order = r->node.start_order;
	return r->board->instance && !fsd_workload_look(r->options->workload, &observed) &&
	       observed.phase >= FSD_PHASE_STOPPING;
}

static void watch_command(struct run *r)
{
	const char *why;

	if (is_ordered_to_start(r)) {
		restart(r, "an operator has run 'dqlitefs app start'");
		return;
	}
	fsd_run_health_observe(&r->health, r->node.activity);
	if (r->board && (is_paused(r) || r->board->instance != r->instance)) {
		r->instance = r->board->instance;
		check_anew(r);
	}
	why = needs_checks(r) ? fsd_run_health_advance(&r->health, &r->processes) : NULL;
	if (why && is_being_replaced(r)) {
		check_anew(r);
		return;
	}
	if (why && !r->health.has_passed)
		SAY('W',
		    "%s was never healthy: if its start needs more time, raise --health-start-period",
		    r->name);
	if (why) {
		recover(r, why);
		return;
	}
	why = fsd_run_handles_look(&r->handles, r->processes.command.pid);
	if (why)
		restart(r, why);
}

static bool is_watched(const struct run *r)
{
	return r->processes.command.pid && !r->options->on_change && r->seen != FSD_RUN_DOWN &&
	       !r->processes.stop_signal;
}

/* The time until the command needs attention; UINT64_MAX if nothing is scheduled. */
static uint64_t wait_ms(const struct run *r)
{
	if (!is_watched(r))
		return UINT64_MAX;
	if (r->is_service && r->report.state != state_of(r))
		return 0;
	return needs_checks(r) ? fsd_run_health_wait_ms(&r->health, &r->processes)
			       : FSD_RUN_LOOK_MS;
}

/* Is the command where it belongs, with nothing in progress but children, whose end is a signal? */
static bool is_steady(const struct run *r)
{
	if (r->seen == FSD_RUN_DOWN || r->seen != r->acted || r->node.order ||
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
		report(r, state_of(r));
		if (may_be_refused && r->reporter.reply == FSD_RUN_DENIED)
			return FSD_EXIT_FAILED;
		may_be_refused = false;
		follow_node(r);
		sweep_if_due(r);
		prove_if_due(r);
		await_event(r);
		if (command->group && !command->pid && !survives_exit(r)) {
			SAY('I', "%s has ended with code %d", r->name, command->code);
			return command->code;
		}
		if (is_watched(r))
			watch_command(r);
	}
	return stop_because(r, "'dqlitefs run' got a signal to stop");
}

/* The working directory, to be freed, if it lies in `mountpoint`; else NULL. */
static char *directory_within(const char *mountpoint)
{
	AUTO_FREE char *directory = getcwd(NULL, 0);

	return directory && fsd_path_within(directory, mountpoint) ? TAKE_POINTER(directory) : NULL;
}

int fsd_run(const struct fsd_run_options *options)
{
	const uint32_t id = fsd_identity_random32();
	struct run r = {.options = options,
			.name = options->workload ? options->workload->id : options->command[0],
			.lowest_place = options->on_leader ? FSD_RUN_LEADER : FSD_RUN_FOLLOWER,
			.is_service = options->workload || options->health.argv ||
				      options->failover_after,
			.handles.query = &r.node.query,
			.prover = {.mountpoint = r.node.query.mount.mountpoint,
				   .command = &r.processes.command},
			.backoff.limit = options->failover_after,
			.node = {.options = options, .id = id},
			.reporter = {.query = &r.node.query, .id = id, .proof = &r.prover.fact}};
	AUTO_FREE char *directory = NULL;
	int code;

	if ((options->workload && !(r.board = fsd_proxy_board_new())) ||
	    ((options->workload || (r.is_service && options->on_leader && !options->on_change)) &&
	     !fsd_prover_open(&r.prover, options))) {
		fsd_complain("out of memory");
		return FSD_EXIT_FAILED;
	}
	if (fsd_query_open_or_wait(&r.node.query, options->mountpoint))
		return FSD_EXIT_FAILED;
	if (options->workload && !options->workload->mountpoint[0])
		snprintf(options->workload->mountpoint, PATH_MAX, "%s",
			 r.node.query.mount.mountpoint);
	setenv(FSD_UNDER_RUN, "1", 1);
	fsd_run_prepare(&r.processes);
	if (!options->on_change)
		directory = directory_within(r.node.query.mount.mountpoint);
	/* Only the command may keep the mount busy. */
	if (directory && chdir("/"))
		return FSD_EXIT_FAILED;
	r.processes.directory = directory;
	r.processes.has_keepers = r.is_service;
	r.processes.grace_ms = options->grace_ms;
	code = await_workload(&r) ? supervise(&r) : 0;
	fsd_run_kill_check(&r.processes);
	report(&r, FSD_APP_STOPPED);
	fsd_run_node_close(&r.node);
	json_decref(r.prover.fact);
	json_decref(r.handles.searched);
	return code;
}
