/* Nodes of several versions in one cluster: what they read changes with their restarts, and entries are
 * submitted in forms that some do not read. */
#ifndef SIMFORMAT_H
#define SIMFORMAT_H

#include "sim.h"

/* The simulator has two levels above the oldest, whether the product has them or not. */
#define SIM_LEVELS 3
#define SIM_NEWEST_LEVEL (RLOG_FORMAT_OLDEST + SIM_LEVELS - 1)

/* What a node that is about to start reads. */
void simformat_start(struct node *n);
/* It has started, or not: whether that was right. True: it is to be started again, upgraded. */
bool simformat_started(struct node *n, int result);
void simformat_stop(struct node *n); /* while it has its log */
/* It makes, and gets, new connections. */
void simformat_disconnect(struct node *n);
/* Greetings on connections that are new. */
void simformat_round(struct sim *sim);
/* May it join, as far as the leader knows? */
bool simformat_joins(struct node *n, const struct node *leader);
/* The level of an entry that is submitted to `n`, and of the submissions that came of it. */
unsigned simformat_submit(struct node *n, uint64_t submission);
void simformat_refused(struct sim *sim, uint64_t submission, int error);
void simformat_applied(struct node *n, uint64_t submission);
/* Can it have the state of `from`? Notes what reading that needs. */
bool simformat_fetches(struct node *n, const struct node *from);
/* From now on all read everything. */
void simformat_heal(struct node *n);
void simformat_free(struct sim *sim);

#endif
