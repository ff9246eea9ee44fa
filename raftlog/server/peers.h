/* Other nodes: those that this one talks to, and the members. */
#ifndef RAFTLOG_PEERS_H
#define RAFTLOG_PEERS_H

#include "server/base.h"

/* The peer `id`, made when it is not known; its address follows `address`. NULL when there is no
 * room for one more, which only strangers can bring about. */
struct peer *rlog_server_peer(struct rlog_server *s, uint64_t id, const char *address);
/* The peer that is member `id`, or NULL. */
struct peer *rlog_server_member(struct rlog_server *s, uint64_t id);
/* The leader that this node follows, if that reads RLOG_FORMAT_DELEGATIONS; else NULL. */
const struct peer *rlog_server_followed(const struct rlog_server *s);
/* How much of the log it has; 0 where this node does not lead. */
uint64_t rlog_server_match(const struct rlog_server *s, uint64_t id);
/* Within the election timeout. */
bool rlog_server_heard(const struct rlog_server *s, uint64_t id);
/* Where it listens, by its own word, else by the list; "": it is no member. */
const char *rlog_server_place_of(const struct rlog_server *s, uint64_t id);
/* Has its log lacked for an election timeout what it had acknowledged? See amnesia.c. */
bool rlog_server_forgot(const struct rlog_server *s, uint64_t id);
/* Has this node led for so long that whoever answers its heartbeats was heard? */
bool rlog_server_knows_who_answers(const struct rlog_server *s);
bool rlog_server_sole_voter(const struct rlog_server *s);
/* This follower knows of no leader any more, so it may vote for another. */
void rlog_server_forget_leader(struct rlog_server *s);
/* Called after every step: notices a membership that came with an entry, or left with one. */
void rlog_server_members_changed(struct rlog_server *s);

#endif
