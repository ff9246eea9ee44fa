/* Everyday seeds (../seeds.h) mostly have --mode=single or --mode=all. Most lower seeds delegate writes to all nodes, with the
 * mount's defaults. `--set mode=N` chooses one of enum mode, counted from 0.
 *
 * With `--set cluster-locks=1` all nodes have --locks=cluster. A third of those runs have --reads=strict too, which
 * `--set strict=1` or `=0` forces. */
#include "world/mode.h"

#include "policy.h"
#include "seeds.h"
#include "world/nemesis.h"
#include "world/node.h"

#define POLICY_FILE SIM_STATE_DIR "/policy"
#define LOOK_NS (100 * SIM_MS)

enum mode {
	DELEGATING,  /* every node has --follow-writer=on */
	MIXED,	     /* some have `off` */
	LEADER_ONLY, /* all have `off` */
	HELD,	     /* a hold keeps the format level below that of delegations */
	CHANGE_OVER, /* the hold ends during the faults */
	MODES
};

static enum mode mode;
static bool has_strict_reads;
static bool is_held, follows[SIM_NODES_MAX], is_eventual[SIM_NODES_MAX];

/* ---- the choice ---- */

struct usage {
	unsigned seeds; /* of each USAGE_SEEDS */
	enum mode mode;
	bool has_cluster_locks;
};

#define USAGE_SEEDS 40
#define USAGE_STRIDE \
	17 /* has no factor in common with USAGE_SEEDS, and so mixes the usages among few seeds */

/* An everyday seed's number decides, so that the shares are exact. Each round begins one place later, because the number also decides
 * other things. */
static const struct usage *everyday_usage(void)
{
	static const struct usage usages[] = {
		{17, LEADER_ONLY, false},			  /* --mode=single */
		{1, LEADER_ONLY, true},	  {14, DELEGATING, true}, /* --mode=all */
		{5, DELEGATING, false},				  /* the mount's defaults */
		{1, MIXED, false},	  {1, HELD, false},	  {1, CHANGE_OVER, false},
	};
	const uint64_t number = sim_seed() - SIM_FIRST_EVERYDAY_SEED;
	uint64_t place = (number % USAGE_SEEDS * USAGE_STRIDE + number / USAGE_SEEDS) % USAGE_SEEDS;
	const struct usage *u = usages;

	for (; place >= u->seeds; u++)
		place -= u->seeds;
	return u;
}

bool sim_mode_may_be_gentle(void)
{
	return !sim_is_everyday() || sim_setting("mode", everyday_usage()->mode) == DELEGATING;
}

static enum mode draw_mode(void)
{
	static const enum mode modes[] = {
		DELEGATING, DELEGATING, DELEGATING,  DELEGATING, DELEGATING,  DELEGATING,
		DELEGATING, MIXED,	LEADER_ONLY, HELD,	 CHANGE_OVER, CHANGE_OVER,
	};

	return sim_is_everyday() ? everyday_usage()->mode
				 : modes[sim_below(sizeof modes / sizeof *modes)];
}

static void count_mode(void)
{
	if (is_held)
		sim_count("modes: an old format level");
	else if (mode == LEADER_ONLY)
		sim_count("modes: --mode=single");
	else if (mode == DELEGATING && sim_has_cluster_locks())
		sim_count("modes: --mode=all");
	else
		sim_count("modes: others");
}

void sim_mode_begin(void)
{
	const enum mode drawn = draw_mode();
	const uint64_t chosen = sim_setting("mode", sim_is_gentle() ? DELEGATING : drawn);
	const bool has_eventual = sim_setting("eventual", sim_one_in(6));

	if (chosen >= MODES)
		sim_finding("--set mode takes 0 to %d", MODES - 1);
	mode = (enum mode)chosen;
	has_strict_reads = sim_has_cluster_locks() && sim_setting("strict", sim_one_in(3));
	if (has_strict_reads && mode == HELD) /* no node would ever get a read lease */
		mode = CHANGE_OVER;
	is_held = mode == HELD || mode == CHANGE_OVER;
	count_mode();
	for (unsigned i = 0; i < sim_node_count; i++) {
		follows[i] = mode == MIXED ? sim_one_in(2) : mode != LEADER_ONLY;
		is_eventual[i] = has_eventual && !has_strict_reads && sim_one_in(2);
		sim_trace("world: node %u has follow_writer=%d eventual_reads=%d held=%d", i,
			  follows[i], is_eventual[i], is_held);
	}
	if (sim_has_cluster_locks())
		sim_trace("world: cluster locks, strict_reads=%d", has_strict_reads);
}

/* ---- the nodes ---- */

bool sim_has_cluster_locks(void)
{
	const bool drawn = sim_is_everyday() && everyday_usage()->has_cluster_locks;

	return sim_setting("cluster-locks", sim_setting("strict", 0) || drawn);
}

bool sim_has_strict_reads(void)
{
	return has_strict_reads;
}

int sim_mode_prepare(void)
{
	return is_held ? rlog_hold_format_in_file(POLICY_FILE, RLOG_FORMAT_DELEGATIONS - 1) : 0;
}

void sim_mode_configure(const struct sim_node *node, struct wrep_config *config)
{
	config->follow_writer = follows[node->index];
	config->eventual_reads = is_eventual[node->index];
	config->cluster_locks = sim_has_cluster_locks();
	config->strict_reads = has_strict_reads;
	config->log.policy_file = mode == HELD || mode == CHANGE_OVER ? POLICY_FILE : NULL;
}

static bool has_level(const struct sim_node *node)
{
	return node->wrep && rlog_format_needed(wrep_log(node->wrep)) >= RLOG_FORMAT_DELEGATIONS;
}

bool sim_node_delegates(const struct sim_node *node)
{
	return node->wrep && wrep_delegating(node->wrep) && wrep_may_write(node->wrep);
}

bool sim_node_reads_fresh(const struct sim_node *node)
{
	return !is_eventual[node->index] && has_level(node);
}

bool sim_all_may_write(void)
{
	return mode == DELEGATING || mode == CHANGE_OVER;
}

bool sim_only_leader_writes(void)
{
	return mode == LEADER_ONLY;
}

static void end_hold(struct sim_node *node, void *unused)
{
	rlog_hold_format(wrep_log(node->wrep), 0);
}

static bool has_changed_over(void)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (has_level(&sim_nodes[i]))
			return true;
	return false;
}

void sim_mode_main(void *unused)
{
	if (mode == HELD || sim_node_count == 1)
		return;
	if (is_held)
		sim_sleep(sim_below(8 * SIM_S));
	if (is_held && has_changed_over())
		sim_finding("the cluster has passed its hold");
	is_held = false;
	while (!has_changed_over()) {
		if (mode == CHANGE_OVER)
			sim_node_visit(&sim_nodes[sim_below(sim_node_count)], end_hold, NULL);
		sim_sleep(LOOK_NS);
	}
	if (mode == CHANGE_OVER)
		sim_count("operator: holds ended");
}
