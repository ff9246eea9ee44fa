/* A TLS handshake that the loop waits for. It runs on a thread of its own, so no peer and no file can stall the loop.
 * All functions belong to the loop thread. */
#ifndef RAFTLOG_NET_HANDSHAKE_H
#define RAFTLOG_NET_HANDSHAKE_H

#include "net/cipher.h"

struct rlog_handshake;

/* Takes over the connected socket `fd`, also on failure. `accepted`: the other side dialled. Returns -errno, or the
 * signal: a socket of the caller's that reports end of file when the handshake has ended. A shutdown of the signal
 * aborts the handshake. */
int rlog_handshake_begin(struct rlog_handshake **out, struct rlog_tls *tls, int fd, bool accepted);

/* Call it once, after the signal. Returns the blocking TCP socket and its cipher, which are the caller's, or -errno.
 * `*cipher` is NULL if the peer uses plain TCP and this node allows that. */
int rlog_handshake_result(struct rlog_handshake *h, struct rlog_cipher **cipher);

/* Does not wait for the thread. NULL is allowed. */
void rlog_handshake_free(struct rlog_handshake *h);

#endif
