/* What goes to the peers. */
#ifndef RAFTLOG_SEND_H
#define RAFTLOG_SEND_H

#include "server/base.h"

/* A message of libraft's, to be sent now. */
void rlog_server_send(struct rlog_server *s, const struct raft_message *message);
/* Tell the leader, `from`, that this node lives, and take it for a sign of life too. */
void rlog_server_keepalive(struct rlog_server *s, uint64_t from, const char *address);
/* Stamps a message and queues it, unless this node owes its disk the term or the vote. */
void rlog_server_post(struct rlog_server *s, const struct peer *p, struct rlog_message *m);
/* Sends what thrift.c has held back from `p`, if anything. */
void rlog_server_send_held(struct rlog_server *s, struct peer *p);
/* The same for all peers whose batch is due. */
void rlog_server_send_turn(struct rlog_server *s);

#endif
