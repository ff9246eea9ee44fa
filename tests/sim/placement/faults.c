/* What happens to the cluster before check.c judges it: a random history, or one of all states of three members. */
#include <errno.h>
#include "model.h"

#define BEGIN_MS 1000000
#define STEPS_MAX 16
#define HOLD_MS 60000 /* at most, of a pin or a tour's lease */
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

unsigned draw(struct cluster *c, unsigned bound)
{
	uint64_t z = c->random += 0x9e3779b97f4a7c15; /* SplitMix64 */

	z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
	z = (z ^ z >> 27) * 0x94d049bb133111eb;
	return (unsigned)((z >> 32) * bound >> 32);
}

static void pass(struct cluster *c, uint64_t ms)
{
	for (const uint64_t until_ms = c->now_ms + ms; c->now_ms < until_ms;)
		tick(c);
}

static void boot(struct cluster *c, unsigned count)
{
	c->now_ms = BEGIN_MS;
	c->calm_ms = NEVER;
	c->count = count;
	EACH_MEMBER(m, c) {
		m->id = m - c->members + 1;
		run_restart(c, m);
	}
}

static void toggle(struct cluster *c, struct member *m, bool *flag, const char *on, const char *off)
{
	*flag = !*flag;
	trace(c, m, *flag ? on : off);
}

/* An operator's move, which gives up after a while. Returns whether `to` leads. */
static bool move_to(struct cluster *c, struct member *to)
{
	struct member *from = c->leader;

	for (unsigned ms = 0;
	     from && from != to && ms < HOLD_MS && daemon_move(c, from, to, false) == -EINPROGRESS;
	     ms += TICK_MS)
		tick(c);
	return c->leader == to;
}

/* ---- the steps of a history ---- */

void switch_power(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->is_off, "* loses power", "* boots");
	m->daemon = (struct daemon){0};
	m->is_drained = false;
	run_restart(c, m);
	if (c->leader == m)
		c->leader = NULL;
}

static void switch_cable(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->is_cut_off, "* is cut off", "* is connected");
}

static void switch_disk(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->is_full, "* has a full disk", "* has room");
}

static void switch_proof(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->is_unfit, "* fails its proof", "* passes its proof");
}

static void switch_doubt(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->is_doubtful, "* has a taken port", "* has its port");
}

static void switch_configuration(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->is_different, "* differs", "* is equal");
}

static void change_network(struct cluster *c, struct member *m)
{
	static const char *const events[] = {"* has all addresses", "* lacks an address",
					     "* lacks all addresses"};

	if (!c->has_addresses)
		return;
	m->lost_addresses = draw(c, ADDRESSES + 1);
	trace(c, m, events[m->lost_addresses]);
}

/* A part begins or ceases to fail, on one machine or on all. */
static void switch_part(struct cluster *c, struct member *m)
{
	const bool fails = !m->part_fails, is_everywhere = draw(c, 2);

	EACH_MEMBER(o, c)
		if (c->has_parts && o->part_fails != fails && (o == m || is_everywhere))
			toggle(c, o, &o->part_fails, "* has a failing part", "* has a sound part");
}

/* The provider begins or ceases to fail, for one machine or for all. */
static void switch_provider(struct cluster *c, struct member *m)
{
	if (draw(c, 3))
		toggle(c, NULL, &c->provider_fails, "* the provider fails", "* the provider works");
	else
		toggle(c, m, &m->has_bad_token, "* has a bad token", "* has a good token");
}

static void switch_bind(struct cluster *c, struct member *m)
{
	if (!m->has_processes)
		toggle(c, m, &m->is_unbound, "* is not bound", "* is bound");
}

static void switch_run(struct cluster *c, struct member *m)
{
	toggle(c, m, &m->lacks_run, "* loses its run", "* gets its run");
	run_restart(c, m);
}

static void freeze_run(struct cluster *c, struct member *m)
{
	trace(c, m, "* has a frozen run");
	m->frozen_until_ms = c->plant == NO_WATCHDOG ? NEVER : c->now_ms + WATCHDOG_MS;
}

static void delay_reports(struct cluster *c, struct member *m)
{
	trace(c, m, "* reports late");
	m->late_ticks = draw(c, LATE_TICKS);
}

static void set_behaviour(struct cluster *c, struct member *m, enum behaviour behaviour)
{
	static const char *const events[] = {"* works", "* will exit", "* will crash",
					     "* will hang"};

	m->behaviour = behaviour;
	trace(c, m, events[behaviour]);
}

static void change_application(struct cluster *c, struct member *m)
{
	set_behaviour(c, m, m->behaviour == WORKS ? 1 + draw(c, BEHAVIOURS - 1) : WORKS);
}

/* The application fails on all machines for a while, and is then repaired on one. */
static void fail_everywhere(struct cluster *c, struct member *m)
{
	EACH_MEMBER(o, c)
		set_behaviour(c, o, EXITS + draw(c, 2));
	pass(c, draw(c, 300000));
	set_behaviour(c, m, WORKS);
}

static void stop_by_hand(struct cluster *c, struct member *m)
{
	if (m->run.state == RUNNING && draw(c, 2)) {
		trace(c, m, "* is stopped by an operator");
		m->run.state = PAUSED;
	} else {
		toggle(c, NULL, &c->is_in_maintenance, "* app stop", "* app start");
	}
}

/* A leader's drain is refused without a standby, and taken back if its move fails. */
static void drain(struct cluster *c, struct member *m)
{
	const struct fsd_candidate *standby;
	struct fsd_placement_view view;

	if (m == c->leader && !m->is_drained) {
		view_of(c, m, &view);
		standby = fsd_placement_standby(&view);
		if (!standby || !move_to(c, &c->members[standby->id - 1]))
			return;
	}
	toggle(c, m, &m->is_drained, "* is drained", "* ends its drain");
	pass(c, FSD_APP_REPORT_MS);
}

static void pin(struct cluster *c, struct member *m)
{
	trace(c, m, "* gets a transfer with --keep");
	if (move_to(c, m))
		m->daemon.placement.pinned_until_ms = c->now_ms + draw(c, HOLD_MS);
}

static void lease(struct cluster *c, uint64_t tour, const struct member *home, uint64_t ms)
{
	EACH_MEMBER(m, c)
		if (is_reachable(m))
			fsd_placement_lease(&m->daemon.placement, tour, home->id, ms, c->now_ms);
}

/* One visit. Every second tour is killed during it. */
static void tour(struct cluster *c, struct member *m)
{
	struct member *home = c->leader;
	const uint64_t id = c->now_ms;

	if (!home || home == m)
		return;
	trace(c, m, "* is visited by a tour");
	lease(c, id, home, HOLD_MS / 2);
	if (move_to(c, m)) {
		pass(c, draw(c, 10000));
		if (draw(c, 2))
			return;
		m->has_failed_visit = m->behaviour != WORKS || m->part_fails;
		move_to(c, home);
	}
	lease(c, id, home, 0);
}

/* `app exec` installs the newest version on a machine that lacks it, or else a new one. */
static void upgrade(struct cluster *c, struct member *m)
{
	const bool was_in_maintenance = c->is_in_maintenance, is_new = !m->is_replaced;
	bool may_begin;

	trace(c, m, "* begins app exec");
	c->is_in_maintenance = true;
	pass(c, 3000);
	may_begin = move_to(c, m) && !m->is_tiebreaker;
	EACH_MEMBER(o, c)
		may_begin &= !o->has_processes;
	EACH_MEMBER(o, c)
		if (may_begin && (o == m ? o->is_replaced : is_new && !o->is_replaced))
			toggle(c, o, &o->is_replaced, "* has a replaced version", "* is upgraded");
	c->is_in_maintenance = was_in_maintenance;
}

/* Most histories end with a majority and without maintenance, because the others test little. */
static void end_faults(struct cluster *c)
{
	EACH_MEMBER(m, c) {
		const bool returns = !has_majority(c) || draw(c, 2);

		m->late_ticks = 0;
		if (m->is_off && returns)
			switch_power(c, m);
		if (m->is_cut_off && returns)
			switch_cable(c, m);
	}
	if (c->is_in_maintenance && draw(c, 8))
		toggle(c, NULL, &c->is_in_maintenance, "* app stop", "* app start");
}

void play_history(struct cluster *c)
{
	static void (*const steps[])(struct cluster *, struct member *) = {switch_power,
									   switch_power,
									   switch_cable,
									   switch_disk,
									   switch_proof,
									   switch_doubt,
									   switch_configuration,
									   change_network,
									   change_network,
									   switch_part,
									   switch_bind,
									   switch_run,
									   freeze_run,
									   delay_reports,
									   change_application,
									   change_application,
									   fail_everywhere,
									   stop_by_hand,
									   drain,
									   drain,
									   pin,
									   tour,
									   upgrade};
	static const unsigned pauses_ms[] = {1, 2000, 8000, 40000};

	c->has_provider = c->random % 4 == 0; /* by the seed */
	boot(c, draw(c, 2) ? 3 : 1 + draw(c, MEMBERS_MAX));
	c->has_addresses = draw(c, 2);
	c->has_parts = draw(c, 2);
	c->has_health_check = draw(c, 2);
	if (c->count >= 3 && !draw(c, 4))
		toggle(c, &c->members[2], &c->members[2].is_tiebreaker, "* is a tiebreaker", NULL);
	if (c->count >= 4 && !draw(c, 4))
		toggle(c, &c->members[3], &c->members[3].is_non_voter, "* does not vote", NULL);
	for (unsigned left = 1 + draw(c, STEPS_MAX); left > 0; left--) {
		struct member *m;

		pass(c, draw(c, 100) ? draw(c, pauses_ms[draw(c, COUNT(pauses_ms))])
				     : FSD_CALM_MS + HOLD_MS);
		m = c->leader && !draw(c, 3) ? c->leader : &c->members[draw(c, c->count)];
		if (c->has_provider && !draw(c, 3))
			switch_provider(c, m);
		steps[draw(c, COUNT(steps))](c, m);
	}
	end_faults(c);
}

/* ---- all states of three members ---- */

/* A member has any set of these, or is one of the kinds that cannot run the application. */
enum { DRAINED = 1, DOUBTFUL = 2, UNFIT = 4, RESTING = 8, BROKEN = 16, SETS = 32 };
enum { OFF = SETS, TIEBREAKER, FULL, NO_RUN, REPLACED, UNBOUND, KINDS };

uint64_t state_count(void)
{
	return KINDS * KINDS * KINDS;
}

/* The first member has just won an election, unless it is off. */
void enter_state(struct cluster *c, uint64_t number)
{
	boot(c, 3);
	EACH_MEMBER(m, c) {
		const unsigned kind = number % KINDS, set = kind < SETS ? kind : 0;

		number /= KINDS;
		m->is_off = kind == OFF;
		m->is_tiebreaker = kind == TIEBREAKER;
		m->is_full = kind == FULL;
		m->lacks_run = kind == NO_RUN;
		m->is_replaced = kind == REPLACED;
		m->is_unbound = kind == UNBOUND;
		m->is_drained = set & DRAINED;
		m->has_failed_visit = set & DOUBTFUL;
		m->is_unfit = set & UNFIT;
		m->behaviour = set & BROKEN ? EXITS : WORKS;
		for (unsigned i = 0; set & RESTING && i < FAILOVER_AFTER; i++)
			fsd_backoff_fail(&m->run.backoff, c->now_ms);
	}
	c->election_ms = NEVER;
	pass(c, 3000);
	make_leader(c, c->members, NULL);
}
