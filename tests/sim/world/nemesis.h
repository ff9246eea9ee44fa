/* The faults that strike at random. run.c has the fault model. */
#ifndef TESTS_SIM_NEMESIS_H
#define TESTS_SIM_NEMESIS_H

#include "world/world.h"

/* Chooses the kinds of fault for this run, and when they end. */
void sim_nemesis_begin(void);
/* Causes faults until then, and heals them all. */
void sim_nemesis_run(void);

/* Does this run have the kind of fault or operation called so? Draws the answer: ask once. `--set NAME=0` or `=1` decides
 * it for one kind, and `--set faults=0` turns off all the others. */
bool sim_nemesis_chooses(const char *name, unsigned percent);

/* Some gentle runs have a single fault instead of the usual ones: once the cluster has formed, one node is sick until the
 * faults end. Its disk is slow, hung or full, or its links are slow or cut in one direction. `--set sick=1` forces such a
 * run, `--set sickness=N` chooses the kind, and `--set sick-leader=0` or `=1` the node. */
struct sim_sickness {
	const struct sim_node *node; /* NULL: none has fallen sick yet */
	uint64_t since, until;
	unsigned timeouts; /* the bound of docs/reference/consistency.md, in election timeouts */
	bool is_slow;	   /* its own applications make progress, but slowly */
	bool has_led;	   /* when it fell sick */
};
const struct sim_sickness *sim_sickness(void);

/* How long a daemon that has just ended stays down. */
uint64_t sim_nemesis_downtime(void);

/* Moments at which a crash is especially telling. */
void sim_nemesis_node_starts(struct sim_node *node);
void sim_nemesis_node_fetches(struct sim_node *node);

#endif
