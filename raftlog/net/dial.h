/* Asking another node over a blocking socket, one question and its answer. [any thread but the loop] */
#ifndef RAFTLOG_DIAL_H
#define RAFTLOG_DIAL_H

#include "net/net.h"

/* rlog_dial() of the public header, as node `self`. */
int rlog_dial_stream(const struct rlog_self *self, uint64_t id, const char *address,
		     unsigned timeout_ms, char errmsg[RLOG_ERRMSG_SIZE]);

/* Who listens there, and of which cluster? 0 or -errno. */
int rlog_dial_who(const char *address, const struct rlog_self *self, unsigned timeout_ms,
		  struct rlog_self *found);
/* The same for a node that gathers (gather.c). 0: where the other does, too, its cluster is 0, and
 * `*same` says whether its list has this checksum; -errno. Without TLS, -ECONNRESET and -EPIPE
 * mean that it keeps hanging up, and has not just ended. */
int rlog_dial_gathering(const char *address, const struct rlog_self *self, uint64_t list,
			struct rlog_self *found, bool *same);

/* Explains -ECONNRESET of a question to `peer`. */
void rlog_dial_hung_up(const char *peer, struct rlog_tls *tls, char errmsg[RLOG_ERRMSG_SIZE]);

/* rlog_join() and rlog_who_listens() are here, too. */

#endif
