/* The origin's side of forwarding: a follower sends its requests to the leader. */
#ifndef RAFTLOG_SERVER_FORWARD_H
#define RAFTLOG_SERVER_FORWARD_H

#include "server/base.h"

/* Sends the leader what it has lost, and then the requests that wait. */
void rlog_server_forward_turn(struct rlog_server *s);
/* Handles a FORWARD_RESULT of node `from`. */
void rlog_server_forward_answered(struct rlog_server *s, uint64_t from,
				  const struct rlog_forward_result *result);
/* The barrier at `index`, of `len` bytes, is being delivered. If it is the tag of a request of this node, that request
 * learns its index. Returns 0, or -errno if the log cannot be read. */
int rlog_server_forward_barrier(struct rlog_server *s, uint64_t index, size_t len);

#endif
