/* A run: one to five nodes form a cluster, applications use it, and for ten seconds things go wrong. Then the faults stop,
 * and the cluster must recover and agree. The nodes run the product's walrepl and raftlog unchanged.
 *
 * The fault model
 *
 *   Threads    Any thread may lose the processor at any mutex or system call, for up to 60 ms. Condition variables wake
 *              spuriously. Memory is sequentially consistent, and allocations never fail.
 *   Clocks     Each machine's clocks have their own offsets, which change at a boot. They neither drift nor jump.
 *   Daemons    One is killed at any step or disk call, stands still for up to 4 s, or stops in order. That may happen to
 *              any number at once, and again while they start, fetch or stop.
 *   Power      A power cut loses, keeps or tears by sectors whatever was not synced, and a suffix of the changes of names
 *              (tests/lossy/disk.h). What was synced stays. The peers are not told.
 *   Disks      A disk fills up, is slow or hangs for up to 4 s, or fails one call with EIO or EMFILE. After a failed fsync the data
 *              is still read, and is never written. A bit flips in a replicated file of one node, or in the snapshot or
 *              an old segment of a stopped one. No bit flips in the page hashes or the newest segments.
 *              In everyday seeds (../seeds.h), bits also flip beside commits, in a -wal and in a journal, and another program
 *              removes backing files of that node. A read that the daemon cannot check does not show a flip (damage.c).
 *   Network    TCP with small buffers and short writes. Packets are late or lost, links are slow, connections are reset, and
 *              the network splits, also in one direction only. No byte is changed, and members do not lie.
 *   Operator   Hands leadership over, changes the voters, moves a node to another address, removes and wipes a node,
 *              verifies, and archives. Data is destroyed only while at least three nodes vote and all others are sound.
 *   Modes      mode.c has them. Of the runs that may be gentle (sim_is_gentle()), one in five is.
 *              One in ten has a node that stays sick, and no other fault (sim_sickness()).
 *              Some have a tiebreaker (tiebreaker.c), or change the cluster's settings (settings.c). Both add checks.
 *
 * The checks of the world (../clients has those of the applications' history)
 *
 *   Always     Those of witness.c. No daemon gives up or refuses to start unless a call has failed or its log is damaged;
 *              a start may also fail for lack of space. No assertion fails. Locks and descriptors are used as POSIX allows.
 *   At a stop  No memory, descriptor or thread is left.
 *   At the end Every node serves and one leads within two minutes. All have the same names, versions, checksums and
 *              attributes, and every page matches. Their logs, a recovered node and the restored archive say the same.
 */
#include "world/run.h"

#include <stdio.h>
#include "world/afterlife.h"
#include "world/archive.h"
#include "world/memory.h"
#include "world/mode.h"
#include "world/nemesis.h"
#include "world/net.h"
#include "world/node.h"
#include "world/operator.h"
#include "world/settings.h"

#define LOOK_NS (100 * SIM_MS)
#define RECOVERY_NS (120 * SIM_S)
#define CLIENTS_NS (600 * SIM_S)
#define AGREEMENT_NS (30 * SIM_S)

/* ---- deadlines ---- */

static struct {
	const char *what;
	uint64_t until;
} awaited = {.until = SIM_NEVER};

static void expect(const char *what, uint64_t within_ns)
{
	awaited.what = what;
	awaited.until = sim_now() + within_ns;
	sim_trace("world: waits until %s", what);
	sim_wake(&awaited);
}

static void watchdog_main(void *unused)
{
	static const char *const states[] = {"down", "starting", "up", "stopping"};
	char nodes[SIM_NODES_MAX * 48] = "", *at = nodes;

	while (sim_now() < awaited.until)
		sim_block(&awaited, awaited.until);
	for (unsigned i = 0; i < sim_node_count; i++)
		at += sprintf(at, "%snode %u is %s%s", i ? ", " : "", i,
			      states[sim_daemons[i].state],
			      sim_daemons[i].view.role == RLOG_LEADER ? " and leads" : "");
	if (sim_tracing)
		sim_print_fibers();
	sim_finding("no progress: waited in vain until %s (%s)", awaited.what, nodes);
}

/* ---- the end ---- */

static bool all_serve(void)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (!sim_node_serves(&sim_nodes[i]))
			return false;
	return sim_leader() && !sim_node_is_tiebreaker(sim_leader());
}

/* Verifying finds the flipped bits that nobody has read, and has them repaired. */
static bool all_are_sound(void)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (!all_serve() || !sim_inventory_verify(&sim_nodes[i], &sim_nodes[i]))
			return false;
	return all_serve();
}

static void await_recovery(void)
{
	expect("all nodes serve sound files, and a server leads", RECOVERY_NS);
	while (!all_are_sound())
		sim_sleep(LOOK_NS);
}

static void await_agreement(struct sim_inventory *common)
{
	const uint64_t until = sim_now() + AGREEMENT_NS;
	struct sim_inventory other = {0};

	for (unsigned i = 0; i < sim_node_count;) {
		const char *difference = "one is down";

		if (sim_inventory_take(&sim_nodes[0], common) &&
		    sim_inventory_take(&sim_nodes[i], &other))
			difference = sim_inventory_difference(common, &other, true);
		if (difference && sim_now() > until)
			sim_finding("nodes 0 and %u end differently: %s", i, difference);
		if (difference)
			sim_sleep(LOOK_NS);
		i = difference ? 0 : i + 1;
	}
}

static void stop_all(void)
{
	expect("all daemons have stopped", RECOVERY_NS);
	for (unsigned i = 0; i < sim_node_count; i++) {
		sim_node_hold(&sim_nodes[i]);
		sim_node_stop(&sim_nodes[i]);
	}
	for (unsigned i = 0; i < sim_node_count; i++)
		while (sim_daemons[i].state != SIM_DOWN)
			sim_sleep(LOOK_NS);
}

void sim_run_main(void *unused)
{
	struct sim_inventory common = {0};
	struct sim_fiber *operator_fiber, *archiver;

	sim_memory_configure_sqlite();
	sim_net_begin();
	sim_nemesis_begin();
	sim_nodes_begin();
	clients_begin();
	sim_settings_begin();
	sim_spawn(NULL, "watchdog", watchdog_main, NULL);
	operator_fiber = sim_spawn(NULL, "operator", sim_operator_main, NULL);
	archiver = sim_spawn(NULL, "archiver", sim_archiver_main, NULL);
	sim_nemesis_run();

	expect("the operator's last operation is complete", RECOVERY_NS);
	sim_join(operator_fiber);
	sim_join(archiver);
	await_recovery();
	expect("every member has changed a setting", RECOVERY_NS);
	sim_settings_finish();
	expect("the applications have finished", CLIENTS_NS);
	clients_finish();

	await_recovery();
	await_agreement(&common);
	for (unsigned i = 0; i < sim_node_count; i++)
		sim_settings_check(&sim_nodes[i]);
	await_recovery();
	expect("the archive is complete", RECOVERY_NS);
	sim_archiver_finish();
	stop_all();
	expect("the offline commands have ended", RECOVERY_NS);
	sim_afterlife_check(&common);
}
