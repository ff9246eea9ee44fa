/* Requests from submission to their outcome. */
#ifndef RAFTLOG_REQUESTS_H
#define RAFTLOG_REQUESTS_H

#include "server/base.h"

/* Takes `req` out of `q` and calls its `done`. */
void rlog_server_end_request(struct queue *q, struct rlog_request *req, enum rlog_outcome outcome);
/* Is forwarding switched on, and does the log's level allow it? */
bool rlog_server_forwards(const struct rlog_server *s);
/* Must new requests wait, because an earlier one of a past term may have to be submitted again? */
bool rlog_server_awaits_old_term(const struct rlog_server *s);
/* Can this leader append records of so many bytes now? Returns 0, -EAGAIN (perhaps later) or -ENOSPC. */
int rlog_server_room_for(struct rlog_server *s, uint64_t bytes);
/* Those that wait go to libraft, or to whoever knows better, or stay until there is a leader. */
void rlog_server_submit_waiting(struct rlog_server *s);
void rlog_server_expire(struct rlog_server *s);
void rlog_server_end_all(struct rlog_server *s);
/* Entries up to `index` will not be delivered: whether they are those of requests nobody will tell. */
void rlog_server_end_passed_over(struct rlog_server *s, uint64_t index);
/* The request that made entry (index, term), unlinked, or NULL. `*behind` is where it was. */
struct rlog_request *rlog_server_take(struct rlog_server *s, uint64_t index, uint64_t term,
				      struct rlog_request **behind);
/* It stays in flight, where it was. */
void rlog_server_put_back(struct rlog_server *s, struct rlog_request *behind,
			  struct rlog_request *req);
/* Entry (index, term) is committed and delivered: end what can never commit any more, or submit it again. */
void rlog_server_refuse_dead(struct rlog_server *s, uint64_t index, uint64_t term);

#endif
