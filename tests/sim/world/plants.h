/* Faults planted beneath the product, to show that the checks can fail. Without --plant all of this does nothing. */
#ifndef TESTS_SIM_PLANTS_H
#define TESTS_SIM_PLANTS_H

#include "world/descriptor.h"

extern const struct sim_plant sim_world_plants[];

/* Is the call to report success without doing anything? */
bool sim_plant_drops_write(const struct sim_file *f);
bool sim_plant_drops_sync(const struct sim_file *f);
bool sim_plant_drops_entry(const struct rlog_request *req);

#endif
