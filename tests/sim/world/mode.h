/* Which nodes may write in a run, and which have fresh reads. world.h has the part that the clients use. */
#ifndef TESTS_SIM_MODE_H
#define TESTS_SIM_MODE_H

#include "world/machine.h"

/* A gentle run needs the mode `all`. A run that `--set` makes gentle gets it. */
bool sim_mode_may_be_gentle(void);
/* Chooses the mode, once sim_node_count is set. */
void sim_mode_begin(void);
void sim_mode_configure(const struct sim_node *node, struct wrep_config *config);

#endif
