/* A leader whose process has ended is succeeded at once. */
#ifndef RAFTLOG_CAMPAIGN_H
#define RAFTLOG_CAMPAIGN_H

#include "server/base.h"

/* Ask for votes, if it is time to. */
void rlog_server_campaign_turn(struct rlog_server *s);
/* When rlog_server_campaign_turn() has something to do; NEVER: nothing, or a write has to end before. */
uint64_t rlog_server_campaign_deadline(const struct rlog_server *s);
/* Another node, whose log ends with this entry, has asked for this node's vote. */
void rlog_server_campaign_asked(struct rlog_server *s, uint64_t last_term, uint64_t last_index);

#endif
