/* A third of the clusters of three or more nodes have a tiebreaker (../seeds.h). `--set tiebreaker=1` or `=0` forces that.
 *
 * It has the options of fusefs/daemon/tiebreaker.c, and the product's own host without a mount. It meets the same faults and the
 * same checks of its log and files as a server. One more fault leaves it as the only survivor with the last commits.
 *
 * Checked here: it does not keep leadership while a server could take over. ../clients/turns.c checks that no writer waits for it.
 */
#include "world/tiebreaker.h"

#include <inttypes.h>
#include "base/work.h"
#include "base/wrep.h"
#include "daemon/mountless.h"
#include "seeds.h"
#include "world/nemesis.h"
#include "world/net.h"
#include "world/node.h"

#define LOOK_NS (50 * SIM_MS)
/* Enough for a second attempt to hand over. Any other leader that cannot serve waits for 3 s. */
#define TENURE_NS (2 * SIM_S)
/* The effects of a fault can last so long: TCP sends again, and a leader that has yielded in vain pauses. */
#define AFTERMATH_NS (4 * SIM_S)

unsigned sim_server_count;

bool sim_node_is_tiebreaker(const struct sim_node *node)
{
	return node->index >= sim_server_count;
}

void sim_tiebreaker_promote(void)
{
	sim_server_count = sim_node_count;
}

/* ---- its daemon ---- */

static int backing_open(void *ctx, const char *name, int flags)
{
	const struct wrep_config *config = ctx;

	return fsd_mountless_open(config->data_fd, config->shm_fd, name, flags);
}

static uint64_t number_of(void *ctx, struct wrep_file *file)
{
	sim_finding("the tiebreaker looks for a file in the kernel, but has no mount");
}

void sim_tiebreaker_configure(struct wrep_config *config)
{
	config->log.is_tiebreaker = !sim_planted("tiebreaker-keeps-lead");
	config->eventual_reads = config->follow_writer = config->cluster_locks = true;
	config->strict_reads = false;
	config->host = (struct wrep_host){.mounted_open = backing_open, .number_of = number_of};
	config->host_ctx = config;
	fsd_mountless_complete(&config->host);
}

/* ---- its leadership ---- */

static void ask_if_caught_up(struct sim_node *node, void *out)
{
	*(bool *)out = wrep_is_ready(node->wrep) && !wrep_queue_undone_entry(node->wrep->queue);
}

static bool has_successor(struct sim_node *tiebreaker)
{
	struct rlog_status status;
	bool found = false;

	if (!sim_node_status(tiebreaker, &status))
		return false;
	for (unsigned i = 0; i < status.member_count; i++)
		for (unsigned k = 0; k < sim_server_count && !found; k++)
			if (status.members[i].id == sim_nodes[k].id &&
			    status.members[i].role == RLOG_VOTER && status.members[i].connected)
				sim_node_visit(&sim_nodes[k], ask_if_caught_up, &found);
	return found;
}

static void watch_leadership(void *arg)
{
	struct sim_node *tiebreaker = arg;
	const struct rlog_view *view = &sim_daemons[tiebreaker->index].view;
	uint64_t term = 0, needless_ns = 0, calm_from = 0;

	for (; sim_node_is_tiebreaker(tiebreaker); sim_sleep(LOOK_NS)) {
		if (sim_in_trouble() && (!sim_is_gentle() || sim_has_sickness()))
			calm_from = sim_now() + AFTERMATH_NS;
		if (view->role != RLOG_LEADER)
			continue;
		if (term != view->term) {
			sim_count("tiebreaker: terms led");
			term = view->term;
			needless_ns = 0;
		}
		if (sim_now() >= calm_from && has_successor(tiebreaker))
			needless_ns += LOOK_NS;
		if (needless_ns > TENURE_NS)
			sim_finding("the tiebreaker keeps leadership in term %" PRIu64
				    ", although a server has caught up",
				    term);
	}
}

/* ---- its own fault ---- */

/* The other servers miss the leader's last commits, and the leader ends. Sometimes the tiebreaker loses power with it. */
static void make_sole_heir(struct sim_node *tiebreaker, struct sim_node *leader)
{
	const uint64_t ns = sim_between(20 * SIM_MS, 400 * SIM_MS);

	sim_trace("world: node %u reaches only the tiebreaker, and then loses power",
		  leader->index);
	for (unsigned i = 0; i < sim_server_count; i++)
		if (i != leader->index && sim_routes[leader->index][i].cut_until < sim_now() + ns)
			sim_routes[leader->index][i].cut_until = sim_now() + ns;
	sim_sleep(ns);
	sim_node_crash(leader, SIM_POWER_CUT);
	if (sim_one_in(3))
		sim_node_crash(tiebreaker, SIM_POWER_CUT);
	sim_count("faults: only the tiebreaker has the last entries");
}

static void heirs_main(void *tiebreaker)
{
	for (; sim_in_trouble(); sim_sleep(sim_below(5 * SIM_S))) {
		struct sim_node *leader = sim_leader();

		if (leader && leader != tiebreaker)
			make_sole_heir(tiebreaker, leader);
	}
}

void sim_tiebreaker_begin(void)
{
	const bool drawn = sim_seed() >= SIM_FIRST_TIEBREAKER_SEED && sim_one_in(3);
	struct sim_node *last = &sim_nodes[sim_node_count - 1];

	sim_server_count = sim_node_count;
	if (sim_node_count < 3 || !sim_setting("tiebreaker", drawn))
		return;
	sim_server_count--;
	sim_trace("world: node %u is a tiebreaker", sim_server_count);
	sim_count("tiebreaker: runs");
	sim_spawn(NULL, "tiebreaker", watch_leadership, last);
	if (sim_nemesis_chooses("sole-heirs", 50))
		sim_spawn(NULL, "heirs", heirs_main, last);
}
