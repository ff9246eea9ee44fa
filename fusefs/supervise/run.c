/* The loop of `dqlitefs run`, which starts and stops the command as its node changes.
 *
 * It is a process of its own, so what it starts has the rights of whoever called it, not those of the daemon. It asks the
 * daemon ten times a second; one that does not answer serves nothing. The other nodes replace a silent leader after one or
 * two election timeouts, so `run` does not wait much longer for a leader's answer.
 *
 * It waits for a node that is not mounted yet, and outlasts any number of mounts. Maintenance is like a node that is down.
 *
 * With --health or --failover-after the command is a service: `run` restarts it after every failure, and reports its state.
 * A unit or a container is always a service. Its command is a proxy (proxy.h), so the same rules hold for it.
 */
#include "supervise/run.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include "client/health.h"
#include "client/maintenance.h"
#include "node/identity.h"
#include "node/log.h"
#include "node/paths.h"
#include "scope.h"
#include "supervise/backoff.h"
#include "supervise/handles.h"
#include "supervise/proxy.h"
#include "supervise/report.h"
#include "supervise/sweeps.h"

#define SILENT_ELECTIONS 2
#define SILENT_MIN_MS 2000
#define SILENT_MS 30000	 /* where leadership does not matter */
#define RESUME_MS 1000	 /* for a daemon that was silent, to learn that it leads no longer */
#define HANDOVER_MS 5000 /* the longest that a restart waits for a handover */

/* One line with the time. It shares its stream with the command, so it names the program. */
#define SAY(level, ...) fsd_log(level, "dqlitefs: " __VA_ARGS__)

enum place { PLACE_DOWN, PLACE_FOLLOWER, PLACE_LEADER };

/* Times are by rlog_clock_ms(). */
struct run {
	const struct fsd_run_options *options;
	const char *name;
	enum place from; /* the command runs there, and above */
	bool is_service;
	bool is_ending;

	struct fsd_query query;
	enum place seen, acted;
	uint64_t seen_since_ms, believe_from_ms;
	const char *why_down;  /* at the last look; a constant */
	const char *explained; /* the `why_down` of the last line about the wait, or NULL */
	bool is_in_maintenance;
	bool is_single;	      /* only the leader may write */
	bool is_ordered_down; /* by a command that waits for the stop, so --settle does not apply */

	struct fsd_run_processes processes;
	struct fsd_run_handles handles;
	struct fsd_run_health health;
	struct fsd_backoff backoff;
	struct fsd_run_reporter reporter;
	struct fsd_application_report report;

	struct fsd_proxy_board *board; /* NULL without a workload */
	struct fsd_sweeps sweeps;
	uint64_t instance; /* of the workload, to which `health` refers */
};

/* ---- the node ----------------------------------------------------------------------------------- */

/* `role` is the answer of a daemon at `place`. That of an older daemon lacks the election timeout. */
static unsigned patience_ms(const struct run *r, enum place place, const json_t *role)
{
	const uint64_t ms = SILENT_ELECTIONS * fsd_client_number(role, "election_timeout_ms");

	if (place != PLACE_LEADER || (r->from != PLACE_LEADER && !r->options->on_change) ||
	    ms > SILENT_MS)
		return SILENT_MS;
	return ms > SILENT_MIN_MS ? (unsigned)ms : SILENT_MIN_MS;
}

static const char not_serving[] = "this node serves no databases";

/* The request also tells whether maintenance has to wait for this `run`: daemon/maintenance.h. */
static json_t *ask_role(struct run *r)
{
	const bool is_active = r->processes.command.group || (r->board && r->board->may_run) ||
			       (r->options->on_change && r->acted != PLACE_DOWN);

	return fsd_query_ask(&r->query,
			     json_pack("{s:s, s:o, s:b, s:b, s:o, s:b}", "command", "role", "run",
				       fsd_number_json(r->reporter.id), "on_leader",
				       (int)(r->from == PLACE_LEADER), "active", (int)is_active,
				       "busy_ms", fsd_number_json(r->options->grace_ms), "ends",
				       (int)r->is_ending));
}

static enum place look(struct run *r)
{
	json_auto_t *answer = NULL;
	enum place place;

	if (!r->query.is_unmounted || fsd_query_is_mounted(&r->query))
		answer = ask_role(r);
	place = fsd_client_flag(answer, "leads")    ? PLACE_LEADER
		: fsd_client_flag(answer, "serves") ? PLACE_FOLLOWER
						    : PLACE_DOWN;
	r->is_in_maintenance = json_is_string(json_object_get(answer, "maintenance"));
	r->is_single = fsd_client_flag(answer, "single");
	r->is_ordered_down = r->is_in_maintenance || fsd_client_flag(answer, "leaving");
	if (answer)
		fsd_query_set_patience(&r->query, patience_ms(r, place, answer));
	else if (!r->query.is_unmounted)
		fsd_query_is_mounted(&r->query);
	if (!answer)
		r->why_down = fsd_query_why_silent(&r->query);
	else if (fsd_client_says(answer, "maintenance", "restore"))
		r->why_down =
			"a restore or an import is running or did not finish; see 'dqlitefs status'";
	else if (r->is_in_maintenance)
		r->why_down = "the cluster is in maintenance, which 'dqlitefs app start' ends";
	else if (fsd_client_flag(answer, "leaving"))
		r->why_down = "the node is being unmounted";
	else if (rlog_clock_ms() >= r->believe_from_ms)
		r->why_down = not_serving;
	if (fsd_query_is_overdue(&r->query))
		r->believe_from_ms = rlog_clock_ms() + RESUME_MS;
	return rlog_clock_ms() < r->believe_from_ms ? PLACE_DOWN : place;
}

/* Prints why the command does not run while the node is at `place`. */
static void explain_wait(struct run *r, enum place place)
{
	char why[FSD_SHOWN_SIZE];
	json_auto_t *status = NULL;

	if (place == PLACE_FOLLOWER) {
		SAY('I', "%s starts when this node becomes the leader", r->name);
		return;
	}
	if (r->is_in_maintenance) {
		SAY('I', "%s stays stopped: %s", r->name, r->why_down);
		return;
	}
	if (r->why_down == not_serving)
		status = fsd_query_ask(&r->query,
				       json_pack("{s:s, s:b}", "command", "status", "partial", 1));
	if (!status)
		snprintf(why, sizeof(why), "%s", r->why_down);
	else if (fsd_health_of(status, why) == FSD_HEALTHY)
		snprintf(why, sizeof(why), "the node is almost ready");
	SAY('I', "%s starts when %s serves databases: %s", r->name,
	    r->query.is_unmounted ? r->query.mount.mountpoint : "this node", why);
}

/* A busy command often fails from a fault of its node before `run` has noticed that. Returns the fault; NULL: there is none. */
static const char *fault_of_node(struct run *r)
{
	const enum place place = look(r);

	if (place == PLACE_DOWN)
		return r->is_in_maintenance ? "it failed as maintenance began"
					    : "it failed while this node served no databases";
	if (place < r->from)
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

static enum fsd_application_state state_of(const struct run *r)
{
	if (r->board && r->processes.command.pid && r->board->state != FSD_PROXY_UP)
		return is_paused(r) ? FSD_APP_FAILED : FSD_APP_STARTING;
	if (r->processes.command.pid)
		return r->health.has_passed ? FSD_APP_RUNNING : FSD_APP_STARTING;
	if (r->seen >= r->from)
		return r->report.state == FSD_APP_FAILED ? FSD_APP_FAILED : FSD_APP_STARTING;
	return rlog_clock_ms() < r->backoff.declines_until_ms ? FSD_APP_FAILED : FSD_APP_STANDBY;
}

static enum fsd_failover failover_of(const struct run *r, enum fsd_application_state state)
{
	if (!r->options->failover_after)
		return FSD_FAILOVER_OFF;
	if (is_paused(r))
		return FSD_FAILOVER_DECLINES;
	/* An election can choose a node that declines. */
	if (state == FSD_APP_FAILED && (fsd_backoff_is_at_limit(&r->backoff) ||
					rlog_clock_ms() < r->backoff.declines_until_ms))
		return FSD_FAILOVER_YIELDS;
	return state == FSD_APP_STANDBY && r->seen == PLACE_FOLLOWER ? FSD_FAILOVER_ACCEPTS
								     : FSD_FAILOVER_DECLINES;
}

/* If even SIGKILL does not end the command, the report before its stop expires, and the daemon hands leadership over. */
static void report(struct run *r, enum fsd_application_state state)
{
	const uint64_t now_ms = rlog_clock_ms(), yielded_ms = r->backoff.yielded_ms;
	const bool is_stopping = r->processes.command.group && !is_paused(r) &&
				 (state == FSD_APP_STOPPING || state == FSD_APP_FAILED);
	struct fsd_application_report sent;

	if (!r->is_service)
		return;
	fsd_backoff_observe(&r->backoff, state == FSD_APP_RUNNING || state == FSD_APP_STANDBY,
			    now_ms);
	if (state != FSD_APP_RUNNING) /* standing by is no evidence of a repair */
		r->backoff.yielded_ms = yielded_ms;
	r->report.state = state;
	r->report.failover = failover_of(r, state);
	r->report.yielded_ago_s =
		yielded_ms ? (uint32_t)((now_ms - yielded_ms) / 1000) : UINT32_MAX;
	sent = r->report;
	if (is_paused(r))
		snprintf(sent.cause, sizeof(sent.cause), "an operator has stopped it");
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

/* A workload's own time limit may be longer than --grace, so the daemon keeps hearing that it still runs. */
static void await_proxy(struct run *r, const struct fsd_run_child *proxy)
{
	while (proxy->pid) {
		fsd_run_wait(&r->processes, FSD_RUN_LOOK_MS);
		if (proxy->pid && rlog_clock_ms() >= r->reporter.next_ms) {
			report(r, r->report.state);
			json_decref(ask_role(r));
		}
	}
}

/* A proxy that was killed has left its workload running. Returns an exit code. */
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

/* Checks also fail while an operator restarts the workload. If the proxy has not seen that yet, only the manager knows. */
static bool is_being_replaced(struct run *r)
{
	struct fsd_sight sight;

	if (!r->board || !r->instance || fsd_workload_look(r->options->workload, &sight))
		return false;
	return sight.phase == FSD_PHASE_STOPPING || sight.phase == FSD_PHASE_STOPPED ||
	       sight.instance != r->instance;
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

static int end(struct run *r)
{
	return r->board ? stop_workload(r) : fsd_run_stop(&r->processes);
}

static int stop(struct run *r)
{
	if (r->processes.command.group)
		report(r, FSD_APP_STOPPING);
	return end(r);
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
	r->acted = PLACE_DOWN;
}

/* The report comes first, so that a failover does not wait for a hung command to end. */
static void fail(struct run *r, const char *cause)
{
	fsd_backoff_fail(&r->backoff, rlog_clock_ms());
	r->report.failures++;
	snprintf(r->report.cause, sizeof(r->report.cause), "%s", cause);
	report(r, FSD_APP_FAILED);
	if (r->reporter.reply == FSD_RUN_HANDS_OVER)
		SAY('W', "moving %s to another node: %s", r->name, cause);
	else if (r->report.failover == FSD_FAILOVER_YIELDS)
		SAY('W', "restarting %s: %s, and no other node can take over now", r->name, cause);
	else
		SAY('W', "restarting %s: %s", r->name, cause);
	end(r);
	r->acted = PLACE_DOWN;
}

/* False: not now. */
static bool start(struct run *r)
{
	const uint64_t handover_ms = r->reporter.reply == FSD_RUN_HANDS_OVER ? HANDOVER_MS : 0;

	if (r->report.failover == FSD_FAILOVER_YIELDS && !r->reporter.next_ms)
		return false; /* the next reply tells whether another node takes over */
	if (rlog_clock_ms() < r->backoff.restart_ms + handover_ms ||
	    rlog_clock_ms() < r->seen_since_ms + handover_ms)
		return false;
	/* After `umount -l` the daemon still answers, but the command would write beneath the mount. */
	if (!fsd_query_is_mounted(&r->query))
		return false;
	fsd_run_handles_begin(&r->handles);
	r->health = fsd_run_health_begin(&r->options->health);
	SAY('I', "starting %s: this node %s", r->name,
	    r->from == PLACE_LEADER ? "is the leader" : "serves databases");
	if (r->is_single && r->from != PLACE_LEADER)
		SAY('W',
		    "with --mode=single only the leader can write, but %s runs on any node: add --on-leader, unless it only reads",
		    r->name);
	if (spawn(r))
		return true;
	if (r->is_service)
		fail(r, "it could not start");
	return false;
}

/* False: not now. */
static bool act(struct run *r)
{
	static const char *const words[] = {"down", "follower", "leader"};
	struct fsd_run_child *command = &r->processes.command;

	if (r->options->on_change) { /* one call after the other */
		r->options->command[r->options->words] = (char *)words[r->seen];
		return !command->pid && fsd_run_spawn(&r->processes, command, r->options->command);
	}
	if (r->seen >= r->from)
		return command->pid || start(r);
	stop_because(r,
		     r->seen == PLACE_FOLLOWER ? "this node is no longer the leader" : r->why_down);
	return true;
}

static void follow_node(struct run *r)
{
	const enum place now = look(r);

	if (now != r->seen) {
		r->seen = now;
		r->seen_since_ms = rlog_clock_ms();
		r->explained = NULL;
		r->reporter.next_ms = 0;
	}
	if (now != PLACE_LEADER)
		fsd_backoff_stand_by(&r->backoff);
	if (now != r->acted &&
	    (r->is_ordered_down || rlog_clock_ms() - r->seen_since_ms >= r->options->settle_ms) &&
	    act(r))
		r->acted = now;
	if (r->explained != r->why_down && !r->processes.command.pid &&
	    now < (r->options->on_change ? PLACE_FOLLOWER : r->from)) {
		explain_wait(r, now);
		r->explained = r->why_down;
	}
}

/* A fault of the node does not count against the command. Returns whether the command will start again. */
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

/* Until the manager has started the workload, a check matters only if its failure would count. */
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

static void watch_command(struct run *r)
{
	const char *why;

	if (r->board && (is_paused(r) || r->board->instance != r->instance)) {
		r->instance = r->board->instance;
		check_anew(r);
	}
	why = needs_checks(r) ? fsd_run_health_advance(&r->health, &r->processes) : NULL;
	if (why && is_being_replaced(r)) {
		check_anew(r);
		return;
	}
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
	return r->processes.command.pid && !r->options->on_change && r->seen != PLACE_DOWN &&
	       !r->processes.stop_signal;
}

static uint64_t wait_ms(const struct run *r)
{
	if (!is_watched(r))
		return FSD_RUN_LOOK_MS;
	if (r->is_service && r->report.state != state_of(r))
		return 0;
	return needs_checks(r) ? fsd_run_health_wait_ms(&r->health, &r->processes)
			       : FSD_RUN_LOOK_MS;
}

/* The report precedes the look at the node: once the daemon announces a handover no longer, that look sees its result. */
static int supervise(struct run *r)
{
	const struct fsd_run_child *command = &r->processes.command;
	bool may_be_refused;

	if (r->is_service) { /* else the first report says "standby", but declines to take over */
		r->seen = look(r);
		r->seen_since_ms = rlog_clock_ms();
	}
	/* Only a mistake in the command line ends `run`. A node that has not caught up may not know its owner yet. */
	may_be_refused = r->options->failover_after && r->seen != PLACE_DOWN;
	while (!r->processes.stop_signal) {
		report(r, state_of(r));
		if (may_be_refused && r->reporter.reply == FSD_RUN_DENIED)
			return FSD_EXIT_FAILED;
		may_be_refused = false;
		follow_node(r);
		sweep_if_due(r);
		fsd_run_wait(&r->processes, wait_ms(r));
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
	struct run r = {.options = options,
			.name = options->workload ? options->workload->id : options->command[0],
			.from = options->on_leader ? PLACE_LEADER : PLACE_FOLLOWER,
			.is_service = options->workload || options->health.argv ||
				      options->failover_after,
			.handles.query = &r.query,
			.backoff.limit = options->failover_after,
			.why_down = not_serving,
			.reporter = {.query = &r.query, .id = fsd_identity_random32()}};
	AUTO_FREE char *directory = NULL;
	int code;

	if (options->workload && !(r.board = fsd_proxy_board_new())) {
		fsd_complain("out of memory");
		return FSD_EXIT_FAILED;
	}
	if (fsd_query_open_or_wait(&r.query, options->mountpoint))
		return FSD_EXIT_FAILED;
	setenv(FSD_UNDER_RUN, "1", 1);
	fsd_run_prepare(&r.processes);
	if (!options->on_change)
		directory = directory_within(r.query.mount.mountpoint);
	/* Only the command may keep the mount busy. */
	if (directory && chdir("/"))
		return FSD_EXIT_FAILED;
	r.processes.directory = directory;
	r.processes.has_keepers = r.is_service;
	r.processes.grace_ms = options->grace_ms;
	code = supervise(&r);
	fsd_run_kill_check(&r.processes);
	report(&r, FSD_APP_STOPPED);
	r.is_ending = true;
	fsd_query_set_patience(&r.query, SILENT_MIN_MS);
	json_decref(ask_role(&r));
	json_decref(r.handles.searched);
	fsd_query_close(&r.query);
	return code;
}
