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

/* How long a daemon that has just ended stays down. */
uint64_t sim_nemesis_downtime(void);

/* Moments at which a crash is especially telling. */
void sim_nemesis_node_starts(struct sim_node *node);
void sim_nemesis_node_fetches(struct sim_node *node);

#endif
