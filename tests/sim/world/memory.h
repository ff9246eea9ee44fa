/* The account of each daemon's memory. */
#ifndef TESTS_SIM_MEMORY_H
#define TESTS_SIM_MEMORY_H

#include "world/world.h"

/* Gives SQLite an allocator that tells the daemon's connections from those of applications. Before SQLite is initialized. */
void sim_memory_configure_sqlite(void);

/* Between these two, allocations are the simulator's. They nest, and no fiber may switch meanwhile. */
void sim_uncounted_begin(void);
void sim_uncounted_end(void);

/* A finding if this life of the node's daemon has left memory allocated. */
void sim_memory_check(const struct sim_node *node);

#endif
