/* Tells a node whose loop is held up from one whose machine or network has failed. */
#ifndef RAFTLOG_NET_MACHINE_H
#define RAFTLOG_NET_MACHINE_H

#include "net/net.h"

/* Has the kernel of node `id` acknowledged bytes of this node's connection within `within_ms`? It does so even while the
 * node reads nothing, but only if this node sends something. [the loop] */
bool rlog_machine_answers(const struct rlog_net *net, uint64_t id, unsigned within_ms);

#endif
