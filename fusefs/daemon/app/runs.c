/* See runs.h. */
#include "daemon/app/runs.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include "base/application.h"
#include "base/json.h"
#include "base/parse.h"
#include "base/process.h"
#include "base/stop.h"
#include "base/values.h"
#include "core/activity.h"
#include "daemon/app/address.h"
#include "daemon/app/application.h"
#include "daemon/app/clients.h"
#include "daemon/app/deposed.h"
#include "daemon/app/maintenance.h"
#include "daemon/app/outdated.h"
#include "daemon/daemon.h"
#include "guarded.h"
#include "rest.h"
#include "scope.h"
#include "silence.h"

#define ARMED_MS 10000
#define RUNS_MAX 256
#define SLEEPERS_MAX 4 /* each occupies a worker of the control socket */
#define SLEEPER_LOOK_MS 1000

/* It counts as silent from `until_ms` on. The control socket may end a connection after each request, so there the process counts. */
struct run {
	uint64_t id, until_ms;
	int fd;	   /* its connection to the status socket, or -1 */
	pid_t pid; /* 0: it has such a connection, or is in another PID namespace */
	bool may_run, moves, is_last, is_on_leader;
};

struct place {
	uint64_t led_term;
	bool is_in_place; /* the command may start, unless there is an order */
};

struct orders {
	const char *maintenance;
	bool is_leaving, is_aside, is_moving, is_crash;
};

/* This lock is taken before those of walrepl and application.c. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct run runs[RUNS_MAX] GUARDED_BY(lock);
static uint64_t others_until_ms GUARDED_BY(lock); /* an ordinary user's command may run */
static uint64_t move_term GUARDED_BY(lock), move_until_ms GUARDED_BY(lock);
static uint64_t armed_until_ms GUARDED_BY(lock); /* a move kills the application */

void fsd_runs_order_move(uint64_t term, unsigned lasts_ms)
{
	LOCK_SCOPE(lock);

	move_term = term;
	move_until_ms = rlog_clock_ms() + lasts_ms;
}

static bool is_moving(uint64_t term) REQUIRES(lock)
{
	return term && term == move_term && rlog_clock_ms() < move_until_ms;
}

bool fsd_runs_are_moving(uint64_t term)
{
	LOCK_SCOPE(lock);

	return is_moving(term);
}

static void forget(struct run *r) REQUIRES(lock)
{
	r->until_ms = 0;
	fsd_application_disconnected(r->id);
}

static bool is_connected(struct run *r, uint64_t now_ms) REQUIRES(lock)
{
	if (r->until_ms && r->pid && kill(r->pid, 0) && errno == ESRCH)
		forget(r);
	return now_ms < r->until_ms;
}

void fsd_runs_hung_up(const struct fsd_caller *caller)
{
	LOCK_SCOPE(lock);

	for (struct run *r = runs; r < runs + RUNS_MAX; r++)
		if (r->until_ms && r->fd == caller->fd)
			forget(r);
}

struct fsd_runs_state fsd_runs_state(void)
{
	const uint64_t now_ms = rlog_clock_ms();
	LOCK_SCOPE(lock);
	struct fsd_runs_state state = {.runs_unawaited_command = now_ms < others_until_ms};

	for (struct run *r = runs; r < runs + RUNS_MAX; r++) {
		if (!is_connected(r, now_ms))
			continue;
		state.has_run = true;
		state.runs_command |= r->may_run;
		state.runs_application |= r->may_run && !r->is_last;
		state.runs_moving_command |= r->moves && r->may_run;
		state.runs_everywhere |= r->may_run && !r->is_on_leader;
		state.has_leaders_run |= r->is_on_leader && !r->is_last;
	}
	return state;
}

json_t *fsd_runs_arm_crash(const json_t *call)
{
	LOCK_SCOPE(lock);

	armed_until_ms = fsd_flag_at(call, "armed") ? rlog_clock_ms() + ARMED_MS : 0;
	return json_pack("{s:b}", "can_crash", 1);
}

/* A killed `run` can stay a zombie for ever, as in a container whose first process collects none. */
static bool may_have_instance(struct run *r, uint64_t now_ms) REQUIRES(lock)
{
	return r->moves && r->may_run &&
	       (is_connected(r, now_ms) ||
		(r->until_ms && (r->pid ? fsd_process_state(r->pid) != 'Z' : r->fd >= 0)));
}

bool fsd_runs_may_have_instance(void)
{
	const uint64_t now_ms = rlog_clock_ms();
	LOCK_SCOPE(lock);

	for (struct run *r = runs; r < runs + RUNS_MAX; r++)
		if (may_have_instance(r, now_ms))
			return true;
	return false;
}

static bool runs_earlier_command(void) REQUIRES(lock)
{
	const uint64_t now_ms = rlog_clock_ms();

	for (struct run *r = runs; r < runs + RUNS_MAX; r++)
		if (r->may_run && !r->is_last && is_connected(r, now_ms))
			return true;
	return false;
}

/* The slot of the `run` with this ID, or else an expired one. NULL: there is no room. */
static struct run *slot_of(uint64_t id, uint64_t now_ms) REQUIRES(lock)
{
	struct run *spare = NULL;

	for (struct run *r = runs; r < runs + RUNS_MAX; r++) {
		if (r->id == id)
			return r;
		if (!spare && r->until_ms <= now_ms && !may_have_instance(r, now_ms))
			spare = r;
	}
	return spare;
}

/* Must this `run` stop its command before a move? The floating address stays until leadership has gone. */
static bool moves(const json_t *request)
{
	return fsd_flag_at(request, "on_leader") && !fsd_flag_at(request, "last");
}

static void note(const json_t *request, const struct fsd_caller *caller, bool may_start)
	REQUIRES(lock)
{
	const uint64_t id = fsd_number_at(request, "run");
	const uint64_t busy_ms = fsd_number_at(request, "busy_ms");
	const uint64_t now_ms = rlog_clock_ms();
	struct run *slot = busy_ms <= FSD_DAY_MS ? slot_of(id, now_ms) : NULL;

	if (!slot)
		return;
	*slot = (struct run){.id = id,
			     .until_ms = now_ms + busy_ms + FSD_APP_VALID_MS,
			     .fd = caller->stays_connected ? caller->fd : -1,
			     .pid = caller->stays_connected ? 0 : caller->pid,
			     .may_run = fsd_flag_at(request, "active") || may_start,
			     .moves = moves(request) &&
				      (may_start || !fsd_flag_at(request, "stuck")),
			     .is_last = fsd_flag_at(request, "last"),
			     .is_on_leader = fsd_flag_at(request, "on_leader")};
	if (fsd_flag_at(request, "ends"))
		slot->until_ms = 0;
}

/* Returns the orders to stop for this `run`, and notes under the same lock whether its command may start.
 * Maintenance is no order here for the holder of the floating address. */
static struct orders admit(struct fsd *fs, const json_t *request, const struct fsd_caller *caller,
			   fsd_stop_order_fn *stop_order, struct place place)
{
	const bool is_run = fsd_number_at(request, "run");
	const bool may_delay = is_run && fsd_application_admits(fs, caller->user.uid);
	const bool is_last = fsd_flag_at(request, "last");
	LOCK_SCOPE(lock);
	const enum fsd_stop_order order = stop_order(fs);
	struct orders o = {.maintenance = is_last ? NULL : fsd_maintenance_reason(fs),
			   .is_aside = order && order != FSD_STOPS_ALL && is_run &&
				       !fsd_flag_at(request, "on_leader"),
			   .is_moving = moves(request) && is_moving(place.led_term)};

	o.is_leaving = o.is_aside || order == FSD_STOPS_ALL;
	o.is_crash = o.is_aside ? order == FSD_KILLS_INSTANCE
				: o.is_moving && !o.is_leaving && rlog_clock_ms() < armed_until_ms;
	if (o.is_leaving && is_last && fsd_flag_at(request, "active") && runs_earlier_command())
		o = (struct orders){0};
	if (may_delay)
		note(request, caller,
		     place.is_in_place && !o.maintenance && !o.is_leaving && !o.is_moving);
	else if (is_run && fsd_flag_at(request, "active"))
		others_until_ms = rlog_clock_ms() + FSD_APP_VALID_MS;
	return o;
}

/* Returns when the node's rest ends, the daemon stops, or the caller hangs up. */
static json_t *await_waking(struct fsd *fs, const struct fsd_caller *caller)
{
	static _Atomic unsigned sleepers;
	struct pollfd hang_up = {.fd = caller->fd, .events = POLLRDHUP};

	if (++sleepers <= SLEEPERS_MAX && !caller->stays_connected)
		while (!fsd_stop_is_asked(fs->stop) && !poll(&hang_up, 1, 0) &&
		       rlog_rests_through(wrep_log(fs->wrep), SLEEPER_LOOK_MS))
			;
	sleepers--;
	return json_object();
}

json_t *fsd_runs_answer(struct fsd *fs, const json_t *request, const struct fsd_caller *caller,
			fsd_stop_order_fn *stop_order)
{
	const char *holders_maintenance =
		fsd_flag_at(request, "last") ? fsd_maintenance_reason(fs) : NULL;
	struct rlog_status status;
	struct wrep_health health;
	struct orders o;
	uint64_t led_term;
	bool serves, leads;

	if (fsd_flag_at(request, "await_waking"))
		return await_waking(fs, caller);
	if (fsd_flag_at(request, "last") && fsd_application_admits(fs, caller->user.uid))
		fsd_address_facts_told(request);
	rlog_status(wrep_log(fs->wrep), &status);
	wrep_health(fs->wrep, &health);
	serves = health.state == WREP_SERVING && !status.removed && !fs->awaits_mode;
	leads = status.view.role == RLOG_LEADER && wrep_leads(fs->wrep) &&
		!rlog_is_silent(wrep_log(fs->wrep)) && !fs->daemon->identity.is_tiebreaker &&
		!fs->awaits_mode;
	led_term = leads ? status.view.term : 0;
	if (holders_maintenance)
		leads = fsd_address_stays(fs, &status, leads, fsd_flag_at(request, "active"));
	o = admit(fs, request, caller, stop_order,
		  (struct place){led_term,
				 leads || (serves && !fsd_flag_at(request, "on_leader"))});
	if (holders_maintenance && !leads)
		o.maintenance = holders_maintenance;
	if (o.is_leaving || (o.maintenance && !fsd_flag_at(request, "of_node")))
		serves = leads = o.is_moving = false;
	return json_pack(
		"{s:b, s:b, s:b, s:b, s:b, s:i, s:b, s:b, s:s?, s:o, s:o, s:o, s:b, s:o, s:b, s:b, s:b, s:b}",
		"single", (int)!fs->follow_writer, "serves", (int)serves, "leads",
		(int)(leads && !o.is_moving), "has_leader", status.view.leader_id != 0, "forwards",
		(int)(wrep_delegating(fs->wrep) && wrep_may_write(fs->wrep)), "election_timeout_ms",
		(int)fs->daemon->election_timeout_ms, "leaving", (int)o.is_leaving, "moving",
		(int)o.is_moving, "maintenance", o.maintenance, "start_order",
		fsd_number_json(fsd_maintenance_start_order(fs)), "activity",
		fsd_number_json(fsd_activity()), "led_term", fsd_number_json(led_term), "deposed",
		(int)fsd_deposed_is_awaited(), "outdated", fsd_outdated_json(fs), "rests",
		(int)rlog_rests_through(wrep_log(fs->wrep), 0), "crash",
		o.is_crash && !o.maintenance, "aside", (int)o.is_aside, "claim",
		(int)fsd_clients_await_claim());
}
