/* The modes of the seeds. Most have the mount's defaults, and most of the others --mode=single. All nodes of a run have the same.
 *
 *   --set single=1         --mode=single; 0: --mode=all
 *   --set cluster-locks=1  --locks=cluster, which the mode `all` always has
 *   --set strict=0         --reads=fresh
 *   --set eventual=1       without strict reads, some nodes have --reads=eventual
 *
 * `single=1` and `single=0` give the defaults of that mode, whatever the seed. */
#include "world/mode.h"

#include "world/nemesis.h"
#include "world/node.h"

struct usage {
	bool is_single, has_cluster_locks, has_strict_reads;
};

static struct usage usage;
static bool is_eventual[SIM_NODES_MAX];

/* ---- the choice ---- */

static constexpr struct usage ALL = {.has_cluster_locks = true, .has_strict_reads = true};
static constexpr struct usage SINGLE = {.is_single = true, .has_strict_reads = true};

static constexpr unsigned ROUND_SEEDS = 40;
/* Has no factor in common with ROUND_SEEDS, and so mixes the usages among few seeds. */
static constexpr unsigned STRIDE = 17;

/* The seed's number decides, so that the shares are exact. Each round begins one place later, because the number also decides
 * other things. */
static struct usage usage_of_seed(void)
{
	static const struct share {
		unsigned seeds; /* of each round */
		struct usage usage;
	} shares[] = {
		{25, ALL},
		{9, SINGLE},
		{3, {.has_cluster_locks = true}},
		{1, {.is_single = true}},
		{2, {.is_single = true, .has_cluster_locks = true, .has_strict_reads = true}},
	};
	const uint64_t seed = sim_seed();
	uint64_t place = (seed % ROUND_SEEDS * STRIDE + seed / ROUND_SEEDS) % ROUND_SEEDS;
	const struct share *s = shares;

	for (; place >= s->seeds; s++)
		place -= s->seeds;
	return s->usage;
}

static struct usage wanted_usage(void)
{
	const uint64_t single = sim_setting("single", UINT64_MAX);

	if (single == UINT64_MAX)
		return usage_of_seed();
	return single ? SINGLE : ALL;
}

bool sim_mode_may_be_gentle(void)
{
	return !wanted_usage().is_single;
}

static const char *counter_of_usage(void)
{
	if (!usage.has_strict_reads || usage.is_single == usage.has_cluster_locks)
		return "modes: others";
	return usage.is_single ? "modes: --mode=single" : "modes: the defaults";
}

void sim_mode_begin(void)
{
	const bool has_eventual = sim_setting("eventual", sim_one_in(3));

	usage = sim_is_gentle() && !sim_mode_may_be_gentle() ? ALL : wanted_usage();
	if (usage.is_single)
		usage.has_cluster_locks = sim_setting("cluster-locks", usage.has_cluster_locks);
	usage.has_strict_reads = sim_setting("strict", usage.has_strict_reads);
	sim_count(counter_of_usage());
	sim_trace("world: single=%d cluster_locks=%d strict_reads=%d", usage.is_single,
		  usage.has_cluster_locks, usage.has_strict_reads);
	for (unsigned i = 0; i < sim_node_count; i++) {
		is_eventual[i] = has_eventual && !usage.has_strict_reads && sim_one_in(2);
		if (is_eventual[i])
			sim_trace("world: node %u has eventual reads", i);
	}
}

/* ---- the nodes ---- */

bool sim_only_leader_writes(void)
{
	return usage.is_single;
}

bool sim_has_cluster_locks(void)
{
	return usage.has_cluster_locks;
}

bool sim_has_strict_reads(void)
{
	return usage.has_strict_reads;
}

void sim_mode_configure(const struct sim_node *node, struct wrep_config *config)
{
	config->follow_writer = !usage.is_single;
	config->eventual_reads = is_eventual[node->index];
	config->cluster_locks = usage.has_cluster_locks;
	config->strict_reads = usage.has_strict_reads;
}

bool sim_node_delegates(const struct sim_node *node)
{
	return node->wrep && wrep_delegating(node->wrep) && wrep_may_write(node->wrep);
}

bool sim_node_reads_fresh(const struct sim_node *node)
{
	return !is_eventual[node->index] && node->wrep;
}
