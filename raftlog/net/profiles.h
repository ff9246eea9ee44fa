/* The exchange of profiles between members, for the files of this folder. net.h has what the owner calls. */
#ifndef RAFTLOG_NET_PROFILES_H
#define RAFTLOG_NET_PROFILES_H

#include "net/conn.h"
#include "net/net.h"

/* Sends this node's profile on a connection that it made, if the other side takes notes. Call it before anything
 * else is sent after the greeting. Closes the connection when out of memory. */
void rlog_profiles_send(struct rlog_conn *c);
/* A member has greeted on a connection that it made. */
void rlog_profiles_greeted(struct rlog_conn *c);
/* A message has come on such a connection. Returns true if it was a profile, which nobody else needs. */
bool rlog_profiles_receive(struct rlog_conn *c, const struct rlog_message *m);
void rlog_profiles_members_changed(struct rlog_net *net);

uint64_t rlog_profiles_deadline(const struct rlog_net *net);
void rlog_profiles_tick(struct rlog_net *net);

/* Until when nodes of other machines join without a token, in seconds since 1970. */
uint64_t rlog_profiles_open_until(const struct rlog_net *net);

#endif
