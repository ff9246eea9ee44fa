/* Telling members at once that an entry is committed. */
#ifndef RAFTLOG_SERVER_COMMITS_H
#define RAFTLOG_SERVER_COMMITS_H

#include "server/base.h"

/* On the leader: member `id`, or every member if that is 0, waits for entry `index`. */
void rlog_server_await_commit(struct rlog_server *s, uint64_t id, uint64_t index);
/* On the leader: the highest index that any member may have delivered. */
uint64_t rlog_server_read_index(const struct rlog_server *s);
/* On the leader: completes `notice` with how far the log is committed, and sends it. */
void rlog_server_tell_commit(struct rlog_server *s, struct peer *p, struct rlog_committed notice);
/* Handles a COMMITTED of the node that this one follows. */
void rlog_server_commit_told(struct rlog_server *s, const struct rlog_committed *notice);
/* The leader tells the members that wait. A follower commits what it has stored meanwhile. */
void rlog_server_commits_turn(struct rlog_server *s);

#endif
