/* One run, from the first start of the nodes to the last check. */
#ifndef TESTS_SIM_RUN_H
#define TESTS_SIM_RUN_H

/* The first fiber. It returns only if nothing was found. */
void sim_run_main(void *unused);

#endif
