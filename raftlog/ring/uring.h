/* The io_uring backend of the ring. Each function keeps the contract of its namesake in ring.h. */
#ifndef RAFTLOG_URING_H
#define RAFTLOG_URING_H

#include "raftlog.h"
#include "ring/op.h"

struct rlog_uring;

/* Sets up a ring and verifies that it supports every operation of op.h. Returns 0, or -errno with the cause and the
 * remedy in `why`. */
int rlog_uring_open(struct rlog_uring **out, char why[RLOG_ERRMSG_SIZE]);
void rlog_uring_close(struct rlog_uring *u);
void rlog_uring_queue(struct rlog_uring *u, struct rlog_op *op, const struct rlog_io *io);
void rlog_uring_submit(struct rlog_uring *u);
int rlog_uring_enter(struct rlog_uring *u, int wait_ms);
void rlog_uring_complete(struct rlog_uring *u);

#endif
