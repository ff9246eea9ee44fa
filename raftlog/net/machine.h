/* What the kernel knows of the way to another node. It tells a slow node from one whose machine or network is failing. */
#ifndef RAFTLOG_NET_MACHINE_H
#define RAFTLOG_NET_MACHINE_H

#include "net/net.h"

/* Has the kernel of node `id` acknowledged bytes of this node's connection within `within_ms`? It does so even while the
 * node reads nothing, but only if this node sends something. Once its buffer is full, its answers to the kernel's probes
 * count, whatever their age. [the loop] */
bool rlog_machine_answers(const struct rlog_net *net, uint64_t id, unsigned within_ms);

/* Returns how many packets with data this node's current connection to node `id` has sent, and stores how many of them were
 * retransmissions. Both are 0 without a connection. [the loop] */
uint32_t rlog_machine_packets(const struct rlog_net *net, uint64_t id, uint32_t *retransmitted);

/* Is there a connection to node `id`, on which the kernel neither repeats a packet nor waits for the answer to a probe?
 * [the loop] */
bool rlog_machine_flows(const struct rlog_net *net, uint64_t id);

/* Does the kernel repeat at least a large packet's worth of bytes on the TCP socket `fd`, or has it given that up? [any thread] */
bool rlog_machine_misses_large_packet(int fd);

#endif
