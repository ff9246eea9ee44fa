/* Slow machines, and the handover of a slow leader (raftlog/server/pace.c). */
#ifndef SIMPACE_H
#define SIMPACE_H

#include "sim.h"

/* Call in each round of trouble. Now and then the leader's disk or links become slow, and all others recover. */
void simpace_trouble(struct sim *sim);
void simpace_heal(struct sim *sim);
/* Counts the handover that a node's log line reports. */
void simpace_logged(struct sim *sim, const char *line);
/* Tests a cluster that has healed and converged, and leaves it healthy. */
void simpace_check(struct sim *sim);

#endif
