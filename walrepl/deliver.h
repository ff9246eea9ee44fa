/* Committed entries, as raftlog hands them over. [loop, unless it says otherwise] */
#ifndef WALREPL_DELIVER_H
#define WALREPL_DELIVER_H

#include "base/wrep.h"

/* Processes a committed entry: the callback `apply` of struct rlog_callbacks. `ctx` is a struct wrep. Takes w->delivery. */
int wrep_deliver(void *ctx, uint64_t index, uint64_t term, struct rlog_buf *buf,
		 struct rlog_request *req);
/* Submits a DISCARD for each open transaction whose term is older or whose delegation is vacant: no
 * COMMIT can come. Only a leader that has delivered everything before its barrier does, because
 * other nodes cannot tell before they see an entry of this term. No lock held. */
void wrep_deliver_discard_dead(struct wrep *w);
/* Drops the parts of open transactions older than `term`, once an entry of `term` is delivered: no
 * COMMIT can come. Takes the locks it needs. [any thread] */
void wrep_parts_drop_dead(struct wrep *w, uint64_t term);

#endif
