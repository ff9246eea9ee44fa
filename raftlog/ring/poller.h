/* The epoll backend of the ring. Each function keeps the contract of its namesake in ring.h.
 * Operations on regular files are not allowed. */
#ifndef RAFTLOG_POLLER_H
#define RAFTLOG_POLLER_H

#include "ring/op.h"

struct rlog_poller;

/* Creates a poller. Returns 0 or -errno. */
int rlog_poller_open(struct rlog_poller **out);
void rlog_poller_close(struct rlog_poller *p);
void rlog_poller_queue(struct rlog_poller *p, struct rlog_op *op, const struct rlog_io *io);
void rlog_poller_submit(struct rlog_poller *p);
int rlog_poller_enter(struct rlog_poller *p, int wait_ms);
void rlog_poller_complete(struct rlog_poller *p);

#endif
