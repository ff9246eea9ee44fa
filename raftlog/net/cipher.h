/* The TLS records of an established session, between buffers in memory. The caller moves the buffers over the network.
 *
 *   sending     rlog_cipher_seal(), then rlog_cipher_output() and rlog_cipher_sent() until all is sent
 *   receiving   rlog_cipher_input() and rlog_cipher_received(), then rlog_cipher_read() until it returns 0
 *
 * No function blocks. Both buffers have a fixed size and place, which bounds the work of one turn of the loop and lets
 * the kernel use one of them during a call for the other direction. One thread.
 */
#ifndef RAFTLOG_NET_CIPHER_H
#define RAFTLOG_NET_CIPHER_H

#include <sys/uio.h>
#include "net/session.h"

struct rlog_cipher;

/* Frees the cipher and its TLS session. NULL is allowed. */
void rlog_cipher_free(struct rlog_cipher *c);

/* Encrypts the beginning of `iov`, after the previous output has been sent. Returns the number of bytes taken from
 * `iov`, or 0 if the session has failed. */
size_t rlog_cipher_seal(struct rlog_cipher *c, const struct iovec *iov, unsigned count);
/* The encrypted bytes that are not sent yet. */
struct iovec rlog_cipher_output(struct rlog_cipher *c);
/* Notes that the first `bytes` of the output have been sent. Returns true if that was all of it. */
bool rlog_cipher_sent(struct rlog_cipher *c, size_t bytes);
/* Sends the closure alert on the socket `fd`, if the socket has room. No send may be in progress. */
void rlog_cipher_end_output(struct rlog_cipher *c, int fd);

/* rlog_cipher_input() returns the buffer for encrypted input. rlog_cipher_received() says how many bytes have arrived in it. */
struct iovec rlog_cipher_input(struct rlog_cipher *c);
void rlog_cipher_received(struct rlog_cipher *c, size_t bytes);
/* Decrypts up to `len` bytes, at least 1. Returns their number, 0 if more input is needed, or -ECONNRESET if the peer
 * has ended the session or sent something invalid. */
int rlog_cipher_read(struct rlog_cipher *c, void *out, size_t len);

/* Both are false for NULL. */
/* Has only a part of a record been received? */
bool rlog_cipher_is_within_record(const struct rlog_cipher *c);
/* Has the secret that authenticated the peer been retired? Never blocks. */
bool rlog_cipher_is_revoked(struct rlog_cipher *c);

/* Returns the peer's token, which belongs to the cipher. NULL: the peer is no guest, or `c` is NULL. */
const struct rlog_guest *rlog_cipher_guest(const struct rlog_cipher *c);

/* Frees the cipher and continues its session in a relay (relay.h), which takes over the TCP socket `fd`. All output
 * must have been sent. Returns the plain end of the relay, or -errno. */
int rlog_cipher_to_relay(struct rlog_cipher *c, int fd);

/* ---- handshake ---- */

/* A TLS handshake that the loop waits for. It runs on a thread of its own, so no peer and no file can stall the loop.
 * All functions belong to the loop thread. */

struct rlog_handshake;

/* Starts a TLS handshake on a thread of its own. Takes over the connected socket `fd`, also on failure. `accepted`: the
 * other side dialled. Returns -errno, or the signal: a socket of the caller's that reports end of file when the handshake
 * has ended. A shutdown of the signal aborts the handshake. The other side may use a token of the cluster `cluster_id`, unless
 * that is 0. */
int rlog_handshake_begin(struct rlog_handshake **out, struct rlog_tls *tls, int fd, bool accepted,
			 uint64_t cluster_id);

/* Takes the result of a TLS handshake. Call it once, after the signal. Returns the blocking TCP socket and its cipher, which
 * are the caller's, or -errno. `*cipher` is NULL if the peer uses plain TCP and this node allows that. */
int rlog_handshake_result(struct rlog_handshake *h, struct rlog_cipher **cipher);

/* Releases the handshake, without waiting for its thread. NULL is allowed. */
void rlog_handshake_free(struct rlog_handshake *h);

#endif
