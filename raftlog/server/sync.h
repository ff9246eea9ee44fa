/* The read index: rlog_sync(). */
#ifndef RAFTLOG_SERVER_SYNC_H
#define RAFTLOG_SERVER_SYNC_H

#include "server/base.h"

/* Handles a SYNC of member `p`. */
void rlog_server_sync_asked(struct rlog_server *s, struct peer *p, const struct rlog_question *q);
/* Handles a COMMITTED of the node that this one follows. */
void rlog_server_sync_answered(struct rlog_server *s, const struct rlog_committed *notice);
/* Asks the leader for the calls that have no index yet. */
void rlog_server_sync_turn(struct rlog_server *s);
/* A piece of a large message has arrived from the leader. The calls wait while the node makes progress. */
void rlog_server_sync_arriving(struct rlog_server *s);
/* Ends the calls whose index is delivered, or whose time is over. */
void rlog_server_sync_settle(struct rlog_server *s);
uint64_t rlog_server_sync_deadline(const struct rlog_server *s);
/* Ends all calls with -EIO. */
void rlog_server_sync_end(struct rlog_server *s);

#endif
