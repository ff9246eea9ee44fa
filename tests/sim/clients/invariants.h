#ifndef TESTS_SIM_CLIENTS_INVARIANTS_H
#define TESTS_SIM_CLIENTS_INVARIANTS_H

/* From now on, a database's invariants are asserted whenever its mutex is released. */
void invariants_begin(void);

#endif
