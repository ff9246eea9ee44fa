/* The cause and the remedy of a refused write, for log lines. Both depend on the state of the cluster. */
#ifndef WALREPL_ADVICE_H
#define WALREPL_ADVICE_H

struct wrep;

/* Why this node has refused a write, and the remedy. A static string. [any thread, under any lock] */
const char *wrep_why_no_writes(struct wrep *w);

#endif
