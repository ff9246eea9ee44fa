/* All databases stand still for a moment: wrep_quiesce() in walrepl.h. */
#ifndef WALREPL_APPLY_QUIESCE_H
#define WALREPL_APPLY_QUIESCE_H

#include <stdbool.h>

struct wrep;

int wrep_quiesce_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_quiesce_free(struct wrep *w);
/* Do the writers pause while wrep_quiesce() still waits for transactions? [any thread] */
bool wrep_quiesce_is_waiting(struct wrep *w);

#endif
