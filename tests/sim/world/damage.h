/* Bits that flip on a node's disk, and files that vanish from it. Each function returns whether it has done harm. */
#ifndef TESTS_SIM_DAMAGE_H
#define TESTS_SIM_DAMAGE_H

#include "world/world.h"

/* In the backing file of a replicated name. */
bool sim_damage_file(struct sim_node *node, const char *name);
/* In its -wal or its journal. */
bool sim_damage_side_file(struct sim_node *node, const char *name);
/* Does one of these have content? Does no harm. */
bool sim_damage_has_side_file(const struct sim_node *node, const char *name);
/* Removes that backing file. */
bool sim_damage_remove(struct sim_node *node, const char *name);
/* In the log of a node that is down. */
bool sim_damage_log(struct sim_node *node);

#endif
