/* TLS for users of blocking sockets: joining, and snapshot transfer.
 *
 * The user gets the plain end of a socket pair, and a thread carries the bytes between that pair and the network.
 */
#ifndef RAFTLOG_NET_RELAY_H
#define RAFTLOG_NET_RELAY_H

#include "net/session.h"

/* Takes over `session`, also on failure. The thread performs the handshake unless the session is encrypted already.
 * Returns the plain end, or -errno. [any thread] */
int rlog_relay_start(struct rlog_session *session);

#endif
