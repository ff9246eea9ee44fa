/* Operations follow one another. Those that destroy data begin only when the cluster can spare it, so that every run has a
 * right outcome. The nemesis goes on meanwhile. */
#include "world/operator.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include "strict_reads.h"
#include "world/damage.h"
#include "world/inventory.h"
#include "world/nemesis.h"
#include "world/node.h"

#define LOOK_NS (100 * SIM_MS)
#define CHANGE_MS 2000

static struct sim_node *fragile; /* the only node whose files are damaged */

static struct sim_node *any_node(void)
{
	return &sim_nodes[sim_below(sim_node_count)];
}

static bool is_member(const struct rlog_status *status, uint64_t id)
{
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == id)
			return true;
	return false;
}

static bool leader_status(struct rlog_status *status)
{
	struct sim_node *leader = sim_leader();

	return leader && sim_node_status(leader, status) && status->view.role == RLOG_LEADER;
}

/* Could the cluster lose all that one node has? */
static bool can_spare(const struct sim_node *victim)
{
	struct rlog_status status;
	unsigned voters = 0;

	for (unsigned i = 0; i < sim_node_count; i++)
		if (!sim_node_serves(&sim_nodes[i]) ||
		    (&sim_nodes[i] != victim &&
		     (sim_nodes[i].flipped_since || sim_nodes[i].failed_since)))
			return false;
	if (!leader_status(&status) || status.member_count != sim_node_count ||
	    status.commit_index != status.last_index)
		return false;
	for (unsigned i = 0; i < sim_node_count; i++) {
		if (!is_member(&status, sim_nodes[i].id))
			return false;
		voters += status.members[i].role == RLOG_VOTER;
	}
	return voters >= 3 && sim_in_trouble();
}

/* ---- leadership and votes ---- */

static void hand_over(struct sim_node *node, void *unused)
{
	const uint64_t to = sim_one_in(2) ? 0 : any_node()->id;
	const bool pauses = sim_one_in(2) && !wrep_delegating(node->wrep);
	int rv = pauses ? wrep_pause_writers(node->wrep, (unsigned)sim_between(1, 500)) : 0;

	sim_trace("world: transfer to %08" PRIx64 "%s", to,
		  !pauses ? ""
		  : rv	  ? ": the writers do not pause"
			  : ", writers paused");
	if (rv)
		return;
	if (to)
		rlog_tell(wrep_log(node->wrep), to, &(struct rlog_note){0});
	rv = rlog_transfer(wrep_log(node->wrep), to, (unsigned)sim_between(100, CHANGE_MS));
	if (pauses)
		wrep_resume_writers(node->wrep);
	if (!rv)
		sim_count("operator: transfers");
}

static void transfer(void)
{
	struct sim_node *leader = sim_leader();

	sim_node_visit(leader ? leader : any_node(), hand_over, NULL);
}

static void change_votes(struct sim_node *node, void *unused)
{
	static const unsigned counts[] = {0, 3, 5};
	struct sim_daemon *d = &sim_daemons[node->index];

	if (node->index >= 3 && !sim_node_is_tiebreaker(node) && sim_one_in(2)) {
		d->stands_by = !d->stands_by;
		wrep_stand_by(node->wrep, d->stands_by);
	} else if (!rlog_want_voters(wrep_log(node->wrep), counts[sim_below(3)], CHANGE_MS)) {
		sim_count("operator: numbers of voters set");
	}
}

static void vote(void)
{
	struct sim_node *leader = sim_one_in(2) ? sim_leader() : NULL;

	sim_node_visit(leader ? leader : any_node(), change_votes, NULL);
}

/* ---- members ---- */

static void bring_down(struct sim_node *node)
{
	sim_node_hold(node);
	if (sim_one_in(2))
		sim_node_end(node, sim_one_in(2) ? SIM_KILL : SIM_POWER_CUT);
	sim_node_stop(node);
	while (sim_daemons[node->index].state != SIM_DOWN)
		sim_sleep(LOOK_NS / 10);
}

static void remove_member(struct sim_node *leader, void *id)
{
	struct rlog_quorum left;
	const int rv = wrep_remove_member(leader->wrep, *(uint64_t *)id, CHANGE_MS, &left);

	sim_trace("world: removal of %08" PRIx64 ": %s", *(uint64_t *)id,
		  rv ? strerror(-rv) : "done");
}

static void try_to_remove(uint64_t id)
{
	if (sim_leader())
		sim_node_visit(sim_leader(), remove_member, &id);
}

/* The node is down and held. A new node at its address makes the leader remove it, unless the operator is first. */
static void replace_held(struct sim_node *node)
{
	const uint64_t former = node->id;
	struct rlog_status status;

	sim_trace("world: node %u is wiped", node->index);
	sim_count("operator: nodes wiped");
	sim_node_wipe(node);
	sim_node_release(node);
	while (!leader_status(&status) || is_member(&status, former) || !sim_node_serves(node)) {
		sim_sleep(LOOK_NS);
		if (sim_one_in(10))
			try_to_remove(former);
	}
}

static void replace(void)
{
	struct sim_node *node = any_node();

	if (!can_spare(node))
		return;
	if (sim_one_in(2) && node != sim_leader()) {
		try_to_remove(node->id);
		sim_sleep(sim_below(SIM_S));
	}
	bring_down(node);
	replace_held(node);
}

static void move(void)
{
	struct sim_node *node = any_node();

	if (!sim_node_serves(node))
		return;
	bring_down(node);
	sim_node_move(node);
	sim_node_release(node);
	sim_count("operator: addresses changed");
}

/* ---- damage ---- */

/* The name of a file of the fragile node, if the cluster can spare that node's data; or NULL. */
static const char *spare_file(void)
{
	struct sim_inventory all = {0};
	const struct sim_item *item;

	if (!sim_inventory_take(fragile, &all) || !all.count || !can_spare(fragile))
		return NULL;
	item = &all.items[sim_below(all.count)];
	return item->is_dir ? NULL : item->name;
}

/* A busy cluster can spare a node only now and then. */
static const char *await_spare_file(void)
{
	const char *name = spare_file();

	for (unsigned looks = 20; !name && looks && sim_in_trouble(); looks--) {
		sim_sleep(sim_below(LOOK_NS));
		name = spare_file();
	}
	return name;
}

/* The same for a database that has a -wal or a journal with content. */
static const char *await_busy_file(void)
{
	for (unsigned looks = 100; looks && sim_in_trouble(); looks--) {
		const char *name = spare_file();

		if (name && sim_damage_has_side_file(fragile, name))
			return name;
		sim_sleep(sim_below(LOOK_NS / 5));
	}
	return NULL;
}

static void damage_file(void)
{
	const char *name = spare_file();

	if (name && sim_damage_file(fragile, name))
		sim_count("disk: bits flipped in files");
}

/* Strikes the files that are being written, and their side files. */
static void damage_busy_file(void)
{
	const char *name = await_busy_file();

	if (name && sim_one_in(2) && sim_damage_side_file(fragile, name))
		sim_count("disk: bits flipped in side files");
	else if (name && sim_damage_file(fragile, name))
		sim_count("disk: bits flipped beside commits");
}

/* As another program does, while the daemon runs or while it is down. */
static void remove_file(void)
{
	const char *name = await_spare_file();
	const bool is_down = sim_one_in(3);

	if (!name)
		return;
	if (is_down)
		bring_down(fragile);
	if (sim_damage_remove(fragile, name))
		sim_count("disk: backing files removed");
	if (is_down)
		sim_node_release(fragile);
}

/* The node either refuses its log and is replaced, or the bit was in no record, and it serves again. */
static void damage_log(void)
{
	struct sim_node *node = any_node();
	struct sim_daemon *d = &sim_daemons[node->index];

	if (!can_spare(node))
		return;
	bring_down(node);
	d->log_is_damaged = sim_damage_log(node);
	sim_node_release(node);
	while (!d->refuses_log && !sim_node_serves(node))
		sim_sleep(LOOK_NS);
	d->log_is_damaged = false;
	if (!d->refuses_log)
		return;
	sim_count("disk: damaged logs refused");
	d->log_is_damaged = true;
	bring_down(node);
	replace_held(node);
}

static void verify(void)
{
	struct sim_node *asker = any_node();

	sim_inventory_verify(asker, any_node());
}

/* ---- the choice ---- */

void sim_operator_main(void *unused)
{
	static const struct {
		const char *name;
		void (*perform)(void);
		unsigned percent; /* of the runs */
		bool is_everyday; /* lower seeds do not draw it */
	} operations[] = {
		{"transfers", transfer, 60, false},
		{"votes", vote, 30, false},
		{"wipes", replace, 30, false},
		{"moves", move, 15, false},
		{"flips", damage_file, 25, false},
		{"log-flips", damage_log, 10, false},
		{"verifies", verify, 30, false},
		{"removals", remove_file, 35, true},
		{"busy-flips", damage_busy_file, 40, true},
	};
	enum { COUNT = sizeof operations / sizeof *operations };
	const uint64_t pause_ns = (300 * SIM_MS) << sim_below(4);
	void (*chosen[COUNT])(void);
	unsigned count = 0;

	fragile = any_node();
	for (unsigned i = 0; i < COUNT; i++)
		if (operations[i].is_everyday && !sim_is_everyday()
			    ? sim_setting(operations[i].name, 0)
			    : sim_nemesis_chooses(operations[i].name, operations[i].percent))
			chosen[count++] = operations[i].perform;
	while (count && sim_in_trouble()) {
		chosen[sim_below(count)]();
		sim_sleep(sim_below(pause_ns));
	}
}
