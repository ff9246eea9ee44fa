/* Forwarding and the read index, in the runs whose nodes all read the same level. */
#ifndef SIMFORWARD_H
#define SIMFORWARD_H

#include "sim.h"

/* The node's server has started. */
void simforward_start(struct node *n);
/* `req` is about to be submitted to `n`, as submission `number`. */
void simforward_submit(struct node *n, uint64_t number, struct rlog_request *req);
/* `n` applies that submission; `req` is what `deliver` got. */
void simforward_applied(struct node *n, uint64_t number, struct wrep_log_position at,
			const struct rlog_request *req);
/* The submission has ended as REFUSED or UNKNOWN. */
void simforward_done(struct sim *sim, uint64_t number, const struct rlog_request *req);
/* Now and then the node syncs, or switches forwarding. */
void simforward_round(struct node *n);
void simforward_free(struct sim *sim);

#endif
