/* Everyday seeds (../seeds.h) mostly have --mode=single or --mode=all. Most lower seeds delegate writes to all nodes, with the
 * mount's defaults. `--set mode=N` chooses one of enum mode, counted from 0.
 *
 * With `--set cluster-locks=1` all nodes have --locks=cluster. A third of those runs have --reads=strict too, which
 * `--set strict=1` or `=0` forces. Where only the leader writes, `--set strict=1 --set cluster-locks=0` leaves the locks to the
 * kernel. */
#include "world/mode.h"

#include "seeds.h"
#include "world/nemesis.h"
#include "world/node.h"

enum mode {
	DELEGATING,  /* every node has --follow-writer=on */
	MIXED,	     /* some have `off` */
	LEADER_ONLY, /* all have `off` */
	MODES
};

static enum mode mode;
static bool has_strict_reads;
static bool follows[SIM_NODES_MAX], is_eventual[SIM_NODES_MAX];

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
		{1, MIXED, false},	  {2, DELEGATING, false},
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
		DELEGATING, DELEGATING, DELEGATING,  DELEGATING, DELEGATING, DELEGATING,
		DELEGATING, MIXED,	LEADER_ONLY, DELEGATING, DELEGATING, DELEGATING,
	};

	return sim_is_everyday() ? everyday_usage()->mode
				 : modes[sim_below(sizeof modes / sizeof *modes)];
}

static void count_mode(void)
{
	if (mode == LEADER_ONLY)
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
	has_strict_reads = sim_has_cluster_locks()
				   ? sim_setting("strict", sim_one_in(3))
				   : mode == LEADER_ONLY && sim_setting("strict", 0);
	count_mode();
	for (unsigned i = 0; i < sim_node_count; i++) {
		follows[i] = mode == MIXED ? sim_one_in(2) : mode != LEADER_ONLY;
		is_eventual[i] = has_eventual && !has_strict_reads && sim_one_in(2);
		sim_trace("world: node %u has follow_writer=%d eventual_reads=%d", i, follows[i],
			  is_eventual[i]);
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

void sim_mode_configure(const struct sim_node *node, struct wrep_config *config)
{
	config->follow_writer = follows[node->index];
	config->eventual_reads = is_eventual[node->index];
	config->cluster_locks = sim_has_cluster_locks();
	config->strict_reads = has_strict_reads;
}

bool sim_node_delegates(const struct sim_node *node)
{
	return node->wrep && wrep_delegating(node->wrep) && wrep_may_write(node->wrep);
}

bool sim_node_reads_fresh(const struct sim_node *node)
{
	return !is_eventual[node->index] && node->wrep;
}

bool sim_all_may_write(void)
{
	return mode == DELEGATING;
}

bool sim_only_leader_writes(void)
{
	return mode == LEADER_ONLY;
}
