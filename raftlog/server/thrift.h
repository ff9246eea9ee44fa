/* Thrifty replication: a busy leader sends each entry at once to the fastest majority, and to the others in batches. */
#ifndef RAFTLOG_SERVER_THRIFT_H
#define RAFTLOG_SERVER_THRIFT_H

#include "server/base.h"

/* The pending range of `p` has changed. Decides whether it is held back, and sets p->is_held. */
void rlog_server_thrift_decide(struct rlog_server *s, struct peer *p);
/* Somebody on `p` waits for entries: nothing is held back from it for a while. */
void rlog_server_thrift_exempt(struct rlog_server *s, struct peer *p);
/* libraft has taken an AppendEntries result of `p`. */
void rlog_server_thrift_answered(struct rlog_server *s, struct peer *p);
/* Call in every turn. True: a commit is late, so nothing may be held back any longer. */
bool rlog_server_thrift_is_late(struct rlog_server *s);
/* When the range that is held back from `p` is due, in ms; NEVER: none is held back. */
uint64_t rlog_server_thrift_deadline(const struct rlog_server *s, const struct peer *p);

#endif
