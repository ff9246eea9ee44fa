/* Programs on all nodes race to create the same names, with O_EXCL or mkdir. Nobody removes a name, so at most one call may
 * succeed for each.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define ROUND_NS (300 * SIM_MS)
#define ROUNDS 32

static struct round {
	bool is_won;
	bool is_durable; /* the winner has closed its file */
	unsigned node;
} rounds[ROUNDS];

static void path_of(unsigned round, char path[PATH_BYTES])
{
	snprintf(path, PATH_BYTES, "prize%u%s", round, round % 4 == 1 ? ".db" : "");
}

static void win(unsigned round, const char *path)
{
	if (rounds[round].is_won)
		sim_finding("%s has two winners, on nodes %u and %u", path, rounds[round].node,
			    process_node()->index);
	rounds[round] = (struct round){.is_won = true, .node = process_node()->index};
	sim_count("races for a name won");
}

/* With --mode=single, a former leader may not know that it has been replaced. Only strict reads keep it from winning. */
static bool may_race(void)
{
	return sim_only_leader_writes() ? sim_has_strict_reads()
					: sim_node_delegates(process_node());
}

static void racer_main(void *arg)
{
	const unsigned round = (unsigned)(sim_now() / ROUND_NS) + 1;
	const bool is_directory = round % 4 == 3;
	char path[PATH_BYTES];
	int rv;

	process_sleep(round * ROUND_NS - sim_now() + sim_below(sim_one_in(2) ? 1 : 5 * SIM_MS));
	if (round >= ROUNDS || !may_race())
		return;
	path_of(round, path);
	rv = is_directory
		     ? sys_mkdir(path, 0755)
		     : sys_open(path, O_CREAT | O_EXCL | (sim_one_in(2) ? O_RDWR : O_WRONLY), 0644);
	if (rv == -EEXIST)
		sim_count("races for a name lost");
	else if (rv < 0)
		expect_no_error(path, strerror(-rv));
	if (rv < 0)
		return;
	win(round, path);
	process_sleep(sim_below(sim_one_in(2) ? 1 : 50 * SIM_MS));
	rounds[round].is_durable = is_directory || !sys_close(rv);
}

static const char *is_current(void *arg)
{
	char path[PATH_BYTES];

	for (unsigned i = 0; i < ROUNDS; i++) {
		path_of(i, path);
		if (rounds[i].is_durable && sys_stat(path, &(struct stat){0}))
			return missing("%s is lost", path);
	}
	return NULL;
}

static void winners_finish(void)
{
	eventually_on_each_node(is_current, NULL);
}

static void winners_begin(void)
{
	for (unsigned i = 0; i < 3; i++)
		role_start(&(struct program){.name = "racer", .run = racer_main}, 100 * SIM_MS, 0);
}

const struct workload winners_workload = {"winners", 20, true, winners_begin, winners_finish};
