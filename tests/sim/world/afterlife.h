/* What the offline commands make of a cluster that has stopped, and of its archive. */
#ifndef TESTS_SIM_AFTERLIFE_H
#define TESTS_SIM_AFTERLIFE_H

#include "world/inventory.h"

/* All daemons have stopped, and held `expected`. Each log must describe that. So must a new cluster that is founded on
 * one of them, and a restored archive. */
void sim_afterlife_check(const struct sim_inventory *expected);

#endif
