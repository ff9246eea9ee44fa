/* See simpace.h. A third of the higher seeds have slow machines, which are drawn from a generator of their own.
 *
 * Checked after the healing: disks that are all equally slow move no leadership; and a leader hands over if it alone has a
 * slow disk, slow links, or links that lose packets.
 */
#include "simpace.h"

#include <string.h>
#include "seeds.h"

#define TROUBLE_EVERY_MS 6000 /* on average */
#define SLOW_DISK_MS 200
#define SLOW_LINK_MS 80 /* in each direction */
#define LOSS_PERCENT 20
#define SUBMIT_EVERY_MS 400
#define RETRY_MS 10
#define SHARED_MS 5000		/* longer than the periods after which a slow leader yields */
#define HANDOVER_MS 15000	/* at most */
#define LOSSY_HANDOVER_MS 60000 /* the stalls have to add up */

enum ailment { SLOW_DISK, SLOW_LINKS, LOSSY_LINKS, AILMENTS };

static bool has_slow_machines(const struct sim *sim)
{
	return sim->seed >= SIM_FIRST_SLOW_MACHINE_SEED && sim->seed % 3 == 2;
}

static struct node *leader_of(struct sim *sim)
{
	for (struct node *n = sim->nodes; n < sim->nodes + sim->count; n++)
		if (n->server != NULL && rlog_server_leads(n->server))
			return n;
	return NULL;
}

static void afflict(struct node *n, enum ailment ailment, unsigned disk_ms)
{
	static const char *const lines[] = {"its disk becomes slow", "its links become slow",
					    "its links lose packets"};

	n->slow_disk_ms = ailment == SLOW_DISK ? disk_ms : 0;
	simnet_impair(n->sim->net, n->number,
		      ailment == SLOW_LINKS ? SLOW_LINK_MS * ROUNDS_PER_MS : 0,
		      ailment == LOSSY_LINKS ? LOSS_PERCENT : 0);
	sim_say(n->sim, n, lines[ailment]);
}

void simpace_heal(struct sim *sim)
{
	for (unsigned i = 0; i < sim->count; i++) {
		sim->nodes[i].slow_disk_ms = 0;
		simnet_impair(sim->net, i, 0, 0);
	}
}

void simpace_trouble(struct sim *sim)
{
	struct sim_random *r = &sim->pace_random;
	enum ailment ailment;
	struct node *n;

	if (!has_slow_machines(sim) ||
	    sim_below(r, (uint64_t)TROUBLE_EVERY_MS * ROUNDS_PER_MS) != 0)
		return;
	n = leader_of(sim);
	if (n == NULL)
		return;
	simpace_heal(sim);
	ailment = (enum ailment)sim_below(r, AILMENTS);
	afflict(n, ailment, 1 + (unsigned)sim_below(r, 4ULL * SLOW_DISK_MS));
}

void simpace_logged(struct sim *sim, const char *line)
{
	sim->counts->slow_disks += strstr(line, "its disk is much slower") != NULL;
	sim->counts->slow_links += strstr(line, "its network is much slower") != NULL;
	sim->counts->lossy_links += strstr(line, "its network loses many packets") != NULL;
}

/* Submits entries to the leader for `ms`. An attempt may yield no entry, and is then repeated, because only writes show a disk's
 * pace. Returns false as soon as it no longer leads its term. */
static bool keeps_leading(struct node *leader, unsigned ms)
{
	struct sim *sim = leader->sim;
	const uint64_t term = leader->server->raft.current_term;
	uint64_t last = 0;

	for (unsigned i = 0; i < ms * ROUNDS_PER_MS; i++) {
		if (i % (SUBMIT_EVERY_MS * ROUNDS_PER_MS) == 0)
			last = rlog_log_last(leader->log);
		if (i % (RETRY_MS * ROUNDS_PER_MS) == 0 && rlog_log_last(leader->log) == last)
			sim_submit(sim, leader);
		sim_round(sim);
		if (leader->server->raft.current_term != term)
			return false;
	}
	return true;
}

/* Can the other voters do without the leader, and has one of them never yielded for being slow? */
static bool has_successor(const struct node *leader)
{
	const struct raft_configuration *conf = &leader->server->raft.configuration;
	unsigned voters = 0, candidates = 0;

	for (const struct raft_server *v = conf->servers; v < conf->servers + conf->n; v++) {
		const struct peer *p = rlog_server_find(leader->server, v->id);

		voters += v->role == RAFT_VOTER;
		candidates += v->role == RAFT_VOTER && p != NULL && p->yields == 0 &&
			      !leader->sim->nodes[v->id - 1].is_tiebreaker;
	}
	return voters >= 3 && candidates > 0;
}

static void check_shared_slowness(struct node *leader)
{
	struct sim *sim = leader->sim;

	for (unsigned i = 0; i < sim->count; i++)
		sim->nodes[i].slow_disk_ms = SLOW_DISK_MS;
	if (!keeps_leading(leader, SHARED_MS))
		simcheck_fail(sim->check, "node %u loses its term, although all disks are as slow",
			      leader->number + 1);
	simpace_heal(sim);
}

static void check_handover(struct node *leader)
{
	struct sim *sim = leader->sim;
	const enum ailment ailment = (enum ailment)sim_below(&sim->pace_random, AILMENTS);

	afflict(leader, ailment, SLOW_DISK_MS);
	if (keeps_leading(leader, ailment == LOSSY_LINKS ? LOSSY_HANDOVER_MS : HANDOVER_MS))
		simcheck_fail(sim->check, "node %u keeps leading although its machine is slow",
			      leader->number + 1);
	simpace_heal(sim);
}

void simpace_check(struct sim *sim)
{
	struct node *leader = leader_of(sim);

	/* A leader that alone writes is more patient. */
	if (!has_slow_machines(sim) || leader == NULL || leader->refuses_forwarded)
		return;
	sim->steady = true;
	simnet_slow(sim->net, 1);
	check_shared_slowness(leader);
	if (simcheck_failure(sim->check) == NULL && has_successor(leader))
		check_handover(leader);
	simnet_slow(sim->net, 4);
}
