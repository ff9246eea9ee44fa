/* Each run has a random subset of the faults. A run with all of them makes too little progress to get far, and some
 * mistakes show only while one kind of fault is absent (Groce et al., "Swarm Testing", 2012). */
#include "world/nemesis.h"

#include <inttypes.h>
#include <string.h>
#include "lossy/disk.h"
#include "world/mode.h"
#include "world/net.h"
#include "world/node.h"

#define TROUBLE_S 10
#define ALL_CALLS ((1u << SIM_CALL_KINDS) - 1)
#define MIB (1u << 20)

static uint64_t trouble_until, pause_ns;
static bool aims_crashes, is_gentle, has_sickness;
static struct sim_sickness sickness;
static unsigned whole_lives; /* sum_of_lives() when all nodes last served and voted */
static struct sim_timer space_timers[SIM_NODES_MAX], stutter_timers[SIM_NODES_MAX];
static uint64_t stutters_until[SIM_NODES_MAX];

bool sim_in_trouble(void)
{
	return sim_now() < trouble_until;
}

bool sim_is_gentle(void)
{
	return is_gentle;
}

bool sim_has_sickness(void)
{
	return has_sickness;
}

const struct sim_sickness *sim_sickness(void)
{
	return &sickness;
}

static bool is_allowed(const char *name)
{
	if (has_sickness)
		return false;
	return !is_gentle || !strcmp(name, "transfers") || !strcmp(name, "crashes") ||
	       !strcmp(name, "stops");
}

bool sim_nemesis_chooses(const char *name, unsigned percent)
{
	const bool drawn = sim_below(100) < percent && is_allowed(name);
	const bool chosen = sim_setting(name, drawn && sim_setting("faults", 1));

	if (chosen)
		sim_trace("world: this run has %s", name);
	return chosen;
}

/* Mostly short, sometimes several election timeouts, and never beyond the end of the trouble. A sickness lasts until then. */
static uint64_t some_time_from_now(void)
{
	const uint64_t until = sim_now() + sim_below(sim_one_in(3) ? 4 * SIM_S : SIM_S);

	return until < trouble_until && !has_sickness ? until : trouble_until;
}

static uint64_t ms_until(uint64_t until)
{
	return until > sim_now() ? (until - sim_now()) / SIM_MS : 0;
}

uint64_t sim_nemesis_downtime(void)
{
	const uint64_t until = sim_one_in(3) ? 0 : some_time_from_now();

	return 20 * SIM_MS + (until > sim_now() ? until - sim_now() : 0);
}

static enum sim_crash some_crash(void)
{
	return sim_one_in(3) ? SIM_KILL : SIM_POWER_CUT;
}

/* ---- gentle runs ---- */

/* 0 unless all daemons are up. */
static unsigned sum_of_lives(void)
{
	unsigned sum = 0;

	for (unsigned i = 0; i < sim_node_count; i++) {
		if (sim_daemons[i].state != SIM_UP || sim_daemons[i].must_stop)
			return 0;
		sum += sim_nodes[i].life;
	}
	return sum;
}

bool sim_node_may_end(void)
{
	return !is_gentle || (whole_lives && whole_lives == sum_of_lives());
}

bool sim_node_is_undisturbed(const struct sim_node *node)
{
	const struct sim_daemon *d = &sim_daemons[node->index];

	/* A leader whose disk is full refuses commits until it has handed over. */
	if (has_sickness)
		return sickness.node && sickness.node != node &&
		       !(sickness.has_led && sickness.node->full_since) &&
		       d->outrun_life != node->life;
	return whole_lives && !d->must_stop && d->outrun_life != node->life;
}

bool sim_node_disk_has_hung(const struct sim_node *node)
{
	return sim_daemons[node->index].disk_has_hung;
}

static bool is_whole(struct sim_node *node)
{
	struct rlog_status status;

	if (!sim_node_serves(node) || !(sim_node_is_tiebreaker(node) || sim_node_delegates(node)) ||
	    !sim_node_status(node, &status) || status.member_count != sim_node_count)
		return false;
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].role != RLOG_VOTER || !status.members[i].connected)
			return false;
	return true;
}

static void note_if_whole(void)
{
	const unsigned lives = sum_of_lives();

	for (unsigned i = 0; i < sim_node_count; i++) {
		if (!is_whole(&sim_nodes[i]))
			return;
		sim_daemons[i].whole_life = sim_nodes[i].life;
	}
	if (lives)
		whole_lives = lives;
}

/* ---- processes ---- */

static void crash(struct sim_node *node)
{
	sim_node_crash(node, some_crash());
}

static void crash_at_step(struct sim_node *node)
{
	sim_after_steps(node, sim_between(1, sim_one_in(2) ? 300 : 20000), crash);
}

static struct sim_trap some_trap(void)
{
	if (sim_one_in(3))
		return (struct sim_trap){sim_between(1, 200), ALL_CALLS};
	return (struct sim_trap){sim_between(1, 12), 1u << sim_below(SIM_CALL_KINDS)};
}

static void crash_at_disk_call(struct sim_node *node)
{
	sim_machines[node->index].crash_trap = some_trap();
	sim_machines[node->index].crash_how = some_crash();
}

static void crash_all(struct sim_node *node)
{
	const enum sim_crash how = some_crash();

	for (unsigned i = 0; i < sim_node_count; i++)
		sim_node_crash(&sim_nodes[i], how);
}

static void stop(struct sim_node *node)
{
	if (sim_node_may_end())
		sim_node_stop(node);
	if (aims_crashes && sim_one_in(4))
		crash_at_disk_call(node);
}

static void freeze(struct sim_node *node)
{
	const uint64_t until = some_time_from_now();

	sim_trace("world: node %u stands still for %" PRIu64 " ms", node->index, ms_until(until));
	sim_freeze(node, until);
}

void sim_nemesis_node_starts(struct sim_node *node)
{
	if (aims_crashes && node->life > 1 && sim_one_in(4))
		crash_at_disk_call(node);
}

void sim_nemesis_node_fetches(struct sim_node *node)
{
	if (aims_crashes && sim_one_in(3))
		crash_at_disk_call(node);
}

/* ---- disks ---- */

static void free_space(struct sim_timer *timer)
{
	const unsigned index = (unsigned)(timer - space_timers);

	sim_trace("world: the disk of node %u has space again", index);
	disk_limit(sim_machines[index].data.disk, UINT64_MAX);
}

/* The daemon leaves the last 4 MiB alone, so amounts on both sides of that matter. */
static void fill_disk(struct sim_node *node)
{
	struct disk *disk = sim_machines[node->index].data.disk;
	const uint64_t left = sim_one_in(3) ? 0 : sim_below(sim_one_in(2) ? MIB / 8 : 6 * MIB);

	sim_trace("world: the disk of node %u has %" PRIu64 " bytes left", node->index, left);
	disk_limit(disk, disk_used(disk) + left + DISK_BLOCK * !disk_used(disk));
	if (!node->full_since)
		node->full_since = sim_now();
	space_timers[node->index].fire = free_space;
	sim_timer_set(&space_timers[node->index], some_time_from_now());
}

static void fail_call(struct sim_node *node)
{
	sim_machines[node->index].error_trap = some_trap();
}

static void hang_disk(struct sim_node *node)
{
	struct sim_machine *m = &sim_machines[node->index];

	m->hung_until = some_time_from_now();
	sim_daemons[node->index].disk_has_hung = true;
	sim_trace("world: the disk of node %u hangs for %" PRIu64 " ms", node->index,
		  ms_until(m->hung_until));
}

static void stutter(struct sim_timer *timer)
{
	const unsigned index = (unsigned)(timer - stutter_timers);
	const uint64_t until = sim_now() + sim_between(20 * SIM_MS, 300 * SIM_MS);

	if (until >= stutters_until[index])
		return;
	if (sim_machines[index].hung_until < until)
		sim_machines[index].hung_until = until;
	sim_timer_set(timer, until + 100 * SIM_US);
}

/* It hangs again and again, and serves a few calls in between. */
static void slow_disk(struct sim_node *node)
{
	stutters_until[node->index] = some_time_from_now();
	sim_daemons[node->index].disk_has_hung = true;
	sim_trace("world: the disk of node %u is slow for %" PRIu64 " ms", node->index,
		  ms_until(stutters_until[node->index]));
	stutter_timers[node->index].fire = stutter;
	sim_timer_set(&stutter_timers[node->index], sim_now());
}

/* ---- the network ---- */

static void cut(unsigned from, unsigned to, uint64_t until)
{
	sim_trace("world: nothing gets from node %u to node %u for %" PRIu64 " ms", from, to,
		  ms_until(until));
	sim_routes[from][to].cut_until = until;
}

/* The node alone, or with some others; in both directions, or in one. */
static void split(struct sim_node *node)
{
	const uint64_t until = some_time_from_now();
	const uint64_t side = 1u << node->index | (sim_one_in(2) ? sim_random() : 0);
	const unsigned directions = sim_one_in(4) ? (unsigned)sim_between(1, 2) : 3;

	for (unsigned a = 0; a < sim_node_count; a++)
		for (unsigned b = 0; b < sim_node_count && side >> a & 1; b++) {
			if (directions & 1 && !(side >> b & 1))
				cut(a, b, until);
			if (directions & 2 && !(side >> b & 1))
				cut(b, a, until);
		}
}

/* Two nodes lose each other, and both still reach the rest. */
static void cut_pair(struct sim_node *node)
{
	const unsigned other = (unsigned)sim_below(sim_node_count);
	const uint64_t until = some_time_from_now();

	if (other == node->index)
		return;
	cut(node->index, other, until);
	cut(other, node->index, until);
}

static void degrade(struct sim_node *node)
{
	const uint64_t until = some_time_from_now(), extra_ns = sim_between(SIM_MS, 300 * SIM_MS);

	sim_trace("world: the network of node %u is slow and lossy for %" PRIu64 " ms", node->index,
		  ms_until(until));
	for (unsigned i = 0; i < sim_node_count; i++) {
		struct sim_route *out = &sim_routes[node->index][i],
				 *in = &sim_routes[i][node->index];

		if (i == node->index)
			continue;
		out->poor_until = in->poor_until = until;
		out->extra_ns = in->extra_ns = extra_ns;
	}
}

/* The node hears nothing, or is not heard. */
static void cut_one_way(struct sim_node *node)
{
	const uint64_t until = some_time_from_now();
	const bool is_deaf = sim_one_in(2);

	for (unsigned i = 0; i < sim_node_count; i++)
		if (i != node->index)
			cut(is_deaf ? i : node->index, is_deaf ? node->index : i, until);
}

/* 0.5 to 4 Mbit/s towards the node, and in half of the cases from it too. */
static void throttle(struct sim_node *node)
{
	const uint64_t until = some_time_from_now(), byte_ns = (2 * SIM_US) << sim_below(4);
	const bool is_mutual = sim_one_in(2);

	sickness.is_slow = is_mutual;
	sim_trace("world: the links %s node %u carry %" PRIu64 " bytes a second for %" PRIu64 " ms",
		  is_mutual ? "of" : "to", node->index, (uint64_t)SIM_S / byte_ns, ms_until(until));
	for (unsigned i = 0; i < sim_node_count; i++) {
		struct sim_route *out = &sim_routes[node->index][i],
				 *in = &sim_routes[i][node->index];

		if (i == node->index)
			continue;
		in->slow_until = until;
		in->byte_ns = out->byte_ns = byte_ns;
		if (is_mutual)
			out->slow_until = until;
	}
}

static void reset_connection(struct sim_node *node)
{
	sim_trace("world: a connection of node %u is reset", node->index);
	sim_net_reset_one(&sim_machines[node->index]);
}

/* ---- the choice ---- */

static struct fault {
	const char *name, *counter;
	void (*strike)(struct sim_node *node);
	unsigned percent; /* of the runs */
	unsigned weight;
} faults[] = {
	{"crashes", "faults: crash at a step", crash_at_step, 60, 3},
	{"disk-crashes", "faults: crash at a disk call", crash_at_disk_call, 60, 4},
	{"blackouts", "faults: crash of all nodes", crash_all, 40, 1},
	{"stops", "faults: orderly stop", stop, 40, 2},
	{"freezes", "faults: frozen node", freeze, 30, 2},
	{"full-disks", "faults: full disk", fill_disk, 30, 3},
	{"disk-errors", "faults: failing call", fail_call, 25, 4},
	{"hung-disks", "faults: hung disk", hang_disk, 20, 2},
	{"slow-disks", "faults: slow disk", slow_disk, 15, 2},
	{"slow-links", "faults: slow link", throttle, 20, 2},
	{"splits", "faults: partition", split, 55, 4},
	{"cuts", "faults: cut between two nodes", cut_pair, 25, 2},
	{"losses", "faults: lossy network", degrade, 30, 2},
	{"resets", "faults: reset connection", reset_connection, 30, 3},
};

#define FAULT_COUNT (sizeof faults / sizeof *faults)

void sim_nemesis_begin(void)
{
	trouble_until = sim_setting("seconds", TROUBLE_S) * SIM_S;
	has_sickness = sim_setting("sick", sim_one_in(10) && sim_setting("faults", 1) &&
						   sim_mode_may_be_gentle());
	is_gentle =
		has_sickness || sim_setting("gentle", sim_one_in(5) && sim_mode_may_be_gentle());
	if (is_gentle)
		sim_trace("world: this run is gentle%s", has_sickness ? ", with a sick node" : "");
	pause_ns = (400 * SIM_MS) << sim_below(4);
	for (size_t i = 0; i < FAULT_COUNT; i++) {
		if (!sim_nemesis_chooses(faults[i].name, faults[i].percent))
			faults[i].weight = 0;
		else if (faults[i].strike == crash_at_disk_call)
			aims_crashes = true;
	}
}

static void strike(void)
{
	struct sim_node *node = sim_one_in(2) ? sim_leader() : NULL;
	const struct fault *chosen = NULL;
	unsigned total = 0;

	for (size_t i = 0; i < FAULT_COUNT; i++) {
		total += faults[i].weight;
		if (sim_below(total) < faults[i].weight)
			chosen = &faults[i];
	}
	if (!chosen)
		return;
	sim_count(chosen->counter);
	chosen->strike(node ? node : &sim_nodes[sim_below(sim_node_count)]);
}

static bool all_are_whole(void)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (!is_whole(&sim_nodes[i]))
			return false;
	return sim_leader() != NULL;
}

static void make_sick(void)
{
	static const struct {
		void (*strike)(struct sim_node *node);
		const char *counter;
		bool is_slow, takes_longer;
	} kinds[] = {
		{hang_disk, "sickness: hung disk", false, false},
		{fill_disk, "sickness: full disk", false, false},
		{slow_disk, "sickness: slow disk", true, true},
		{throttle, "sickness: slow link", false, true},
		{cut_one_way, "sickness: one-way cut", false, false},
	};
	const size_t count = sizeof kinds / sizeof *kinds;
	const size_t kind = sim_setting("sickness", sim_below(count)) % count;
	struct sim_node *node;

	sim_sleep(2 * SIM_S + sim_below(SIM_S));
	while (sim_in_trouble() && !all_are_whole())
		sim_sleep(100 * SIM_MS);
	node = sim_leader();
	if (!node || !sim_in_trouble())
		return;
	/* A leader cannot compare its bandwidth with that of the others (docs/reference/consistency.md). */
	if (!sim_setting("sick-leader", kinds[kind].strike != throttle && sim_one_in(3)))
		node = &sim_nodes[(node->index + sim_between(1, sim_node_count - 1)) %
				  sim_node_count];
	sickness = (struct sim_sickness){node,
					 sim_now(),
					 trouble_until,
					 node == sim_leader() || kinds[kind].takes_longer ? 5 : 3,
					 kinds[kind].is_slow,
					 node == sim_leader()};
	if (sim_node_is_tiebreaker(node) && !sickness.has_led)
		sickness.timeouts =
			1; /* nobody waits for it: this is for the healthy nodes' own work */
	sim_count(kinds[kind].counter);
	kinds[kind].strike(node);
}

void sim_nemesis_run(void)
{
	if (has_sickness)
		make_sick();
	for (;;) {
		/* Sometimes the next fault comes while the cluster reacts to this one. */
		const uint64_t at = sim_now() + sim_below(sim_one_in(5) ? 30 * SIM_MS : pause_ns);

		sim_block(NULL, at < trouble_until ? at : trouble_until);
		if (!sim_in_trouble())
			break;
		if (is_gentle && !has_sickness)
			note_if_whole();
		strike();
	}
	sim_trace("world: the faults stop");
}
