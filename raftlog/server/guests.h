/* The leader's side of forwarding: it appends the entries of other members. */
#ifndef RAFTLOG_SERVER_GUESTS_H
#define RAFTLOG_SERVER_GUESTS_H

#include "server/base.h"

/* Queues a FORWARD of node `from`, with a reference of its own to the entry. */
void rlog_server_guest_arrived(struct rlog_server *s, uint64_t from,
			       const struct rlog_forward *forward);
/* Appends, answers or drops what is queued, as far as that is possible now. */
void rlog_server_guests_turn(struct rlog_server *s);
void rlog_server_guests_free(struct rlog_server *s);

#endif
