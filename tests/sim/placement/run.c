/* The loop of commands/supervise/run/run.c, in its order, and the application under it. See model.h. */
#include "model.h"

#define BRIEF_MS 2000 /* at most, for a proof, and for a start or a stop that does not hang */
#define CLAIM_LASTING_MS 10000
#define NOTICED_MS 10000 /* until every member has heard of a leader's claim */
#define CLAIM_RETRY_MS 15000
#define CLAIM_ROUTINE_MS 3600000

void run_restart(struct cluster *c, struct member *m)
{
	m->run = (struct run){.backoff.limit = FAILOVER_AFTER,
			      .proved_ms = c->now_ms + draw(c, BRIEF_MS)};
	m->has_processes = false;
	m->frozen_until_ms = m->gave_up_part_ms = 0;
}

static bool has_instance(const struct run *r)
{
	return r->state >= STARTING;
}

bool run_claim(struct cluster *c, struct member *m)
{
	struct run *r = &m->run;
	const bool works = !c->provider_fails && !m->has_bad_token && !m->is_cut_off;

	if (works && c->reached != m)
		trace(c, m, "has the clients");
	c->is_claim_doubted &= !works || (c->reached == m && !m->is_unclaimed);
	c->reached = works ? m : c->reached;
	m->has_missed_clients |= !works;
	if (r->claim != FSD_CLAIM_WORKS)
		r->claim_works_since_ms = c->now_ms;
	if (works || !r->claim_failing_since_ms)
		r->claim_failing_since_ms = works ? 0 : c->now_ms;
	r->claim = works						       ? FSD_CLAIM_WORKS
		   : c->now_ms >= r->claim_failing_since_ms + CLAIM_LASTING_MS ? FSD_CLAIM_FAILS
									       : FSD_CLAIM_PENDING;
	if (r->claim == FSD_CLAIM_FAILS && c->reached && c->reached != m)
		m->is_unclaimed = c->is_claim_doubted = true;
	if (works) /* each member gets its turn again when the next claim fails */
		EACH_MEMBER(o, c)
			o->claim_turns = 0;
	if (works && m->is_unclaimed) /* an outage has ended, which excuses the others' failures */
		EACH_MEMBER(o, c) {
			o->is_unclaimed = false;
			o->lost_claim_ms = 0;
		}
	r->claim_due_ms = c->now_ms + (works ? CLAIM_ROUTINE_MS : 1 + draw(c, CLAIM_RETRY_MS));
	m->daemon.own.claim = r->claim;
	return works;
}

/* After a success, the next call is an hour away, so the provider usually fails unnoticed. */
static void keep_claiming(struct cluster *c, struct member *m)
{
	struct run *r = &m->run;

	if (!c->has_provider || !has_instance(r)) {
		r->claim = FSD_CLAIM_NONE;
		r->claim_due_ms = r->claim_failing_since_ms = 0;
	} else if (c->now_ms >= r->claim_due_ms) {
		run_claim(c, m);
	}
	if (m == c->reached && m == c->leader && r->claim == FSD_CLAIM_WORKS &&
	    c->now_ms >= r->claim_works_since_ms + NOTICED_MS)
		EACH_MEMBER(o, c)
			o->has_missed_clients = false;
}

static bool is_moving(const struct cluster *c, const struct member *m)
{
	return m == c->leader && c->now_ms < m->daemon.moves_until_ms;
}

static const struct fsd_turn *turn_of(const struct cluster *c, struct member *m)
{
	struct fsd_turn *t = &m->run.turn;

	t->now_ms = c->now_ms;
	t->has_processes = m->has_processes;
	t->is_paused = m->run.state == PAUSED;
	t->is_unbound = m->is_unbound;
	t->awaits_proof = c->now_ms < m->run.proved_ms;
	t->is_unfit = !t->awaits_proof && (m->is_unfit || m->is_replaced || m->is_unbound);
	t->is_replaced = t->is_unfit && c->plant != REPLACED_VERSION_STARTS &&
			 (m->is_replaced || c->plant == ANY_PACKAGE_BANS);
	return t;
}

static enum fsd_application_state shown_state(const struct cluster *c, const struct member *m)
{
	static const enum fsd_application_state states[] =
		{[WAITING] = FSD_APP_STANDBY,	[FAILED] = FSD_APP_FAILED,
		 [STOPPING] = FSD_APP_STOPPING, [STARTING] = FSD_APP_STARTING,
		 [RUNNING] = FSD_APP_RUNNING,	[PAUSED] = FSD_APP_FAILED};

	if (m->run.state == WAITING && m->run.turn.is_in_place)
		return is_moving(c, m) ? FSD_APP_STOPPING : FSD_APP_STARTING;
	return states[m->run.state];
}

static void report(struct cluster *c, struct member *m)
{
	keep_claiming(c, m);
	fsd_turn_report(turn_of(c, m), &m->run.backoff, shown_state(c, m), &m->run.report);
	m->run.has_failed &= m->run.state != RUNNING || m->run.turn.partial;
	m->run.turn.hands_over = daemon_take_report(c, m);
}

/* Begins to end the instance. `state` is STOPPING or FAILED. */
static void stop(struct cluster *c, struct member *m, enum run_state state)
{
	const uint64_t stated_ms = state == FAILED ? FSD_STOP_MS : FSD_STALL_MS;
	const uint64_t limit_ms = c->plant == STOP_WITHOUT_LIMIT ? NEVER : stated_ms;

	trace(c, m, state == FAILED ? "fails" : "stops");
	if (state == FAILED) {
		if (m->run.state == STARTING && m->behaviour == HANGS)
			fsd_backoff_time_out(&m->run.backoff, c->now_ms);
		else
			fsd_backoff_fail(&m->run.backoff, c->now_ms);
		m->run.has_failed = true;
		m->run.report.failures++;
		m->run.turn.partial = FSD_PARTIAL_NO;
	}
	m->run.state = state;
	m->run.due_ms = c->now_ms + (m->behaviour == HANGS ? limit_ms : draw(c, BRIEF_MS));
	report(c, m);
}

static void start(struct cluster *c, struct member *m)
{
	const uint64_t limit_ms = c->plant == START_WITHOUT_LIMIT ? NEVER : FSD_STALL_MS;

	trace(c, m, "starts");
	check_start(c, m);
	m->has_processes = true;
	m->run.state = STARTING;
	m->run.turn.partial = FSD_PARTIAL_NO;
	m->run.backoff.part_failures = 0;
	m->run.due_ms = c->now_ms + (m->behaviour == HANGS ? limit_ms : draw(c, BRIEF_MS));
}

static void follow_node(struct cluster *c, struct member *m)
{
	struct run *r = &m->run;
	const bool is_down = c->is_in_maintenance, is_in_place = m == c->leader && !is_down;
	const bool has_changed = is_down != r->turn.is_down || is_in_place != r->turn.is_in_place;

	r->turn.is_down = is_down;
	r->turn.is_in_place = is_in_place;
	if (has_changed)
		r->turn.since_ms = c->now_ms;
	if (!is_in_place)
		fsd_backoff_stand_by(&r->backoff);
	if (has_instance(r) && (is_moving(c, m) || !is_in_place))
		stop(c, m, STOPPING);
	else if (!has_instance(r) && !is_moving(c, m) &&
		 !(has_changed && r->report.failover == FSD_FAILOVER_YIELDS) &&
		 fsd_turn_may_start(turn_of(c, m), &r->backoff))
		start(c, m);
}

/* A part fails every CRASH_MS, and restarts alone. */
static void watch_part(struct cluster *c, struct member *m)
{
	struct run *r = &m->run;

	r->turn.partial = FSD_PARTIAL_NO;
	if (!m->part_fails)
		return;
	r->turn.partial = c->has_health_check ? FSD_PARTIAL_HEALTHY : FSD_PARTIAL_UNCHECKED;
	r->has_failed = true;
	r->report.failures++;
	r->due_ms = c->now_ms + CRASH_MS;
	fsd_backoff_fail_part(&r->backoff, false, c->now_ms);
}

static void watch_instance(struct cluster *c, struct member *m)
{
	struct run *r = &m->run;

	if ((r->state != STARTING && r->state != RUNNING) || c->now_ms < r->due_ms)
		return;
	if (r->state == STARTING && (m->behaviour == WORKS || m->behaviour == CRASHES)) {
		trace(c, m, "is healthy");
		r->state = RUNNING;
		watch_part(c, m);
		r->due_ms = c->now_ms + CRASH_MS;
	} else if (m->behaviour != WORKS || m->is_full ||
		   (m->part_fails && c->plant == PART_FAILS_THE_WHOLE)) {
		stop(c, m, FAILED);
	} else {
		watch_part(c, m);
	}
}

void run_step(struct cluster *c, struct member *m)
{
	struct run *r = &m->run;

	if (c->now_ms < m->frozen_until_ms)
		return;
	if (m->frozen_until_ms)
		run_restart(c, m);
	if (!has_instance(r) && m->has_processes && c->now_ms < r->due_ms) {
		report(c, m); /* a stop holds up the rest of the loop */
		return;
	}
	if (!has_instance(r)) {
		m->has_processes = false;
		if (fsd_turn_refusal(turn_of(c, m), &r->backoff))
			r->state = FAILED;
		else if (r->state == STOPPING || !r->turn.is_in_place)
			r->state = WAITING;
	}
	report(c, m);
	follow_node(c, m);
	watch_instance(c, m);
}
