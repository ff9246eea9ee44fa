/* What an administrator does to a running cluster, and the damage after which one is needed. */
#ifndef TESTS_SIM_OPERATOR_H
#define TESTS_SIM_OPERATOR_H

/* A fiber of no node. It ends when the faults have stopped and its last operation is complete. */
void sim_operator_main(void *unused);

#endif
