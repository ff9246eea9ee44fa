/* One TLS connection between two nodes: its handshake, and the state that the handshake leaves.
 *
 * A handshake reads files, does public-key arithmetic and may dial again, so it runs on a thread of its own. Afterwards
 * either that thread carries the bytes (relay.h), or the loop does (cipher.h, cipher.h). One thread uses a session
 * at a time.
 */
#ifndef RAFTLOG_NET_SESSION_H
#define RAFTLOG_NET_SESSION_H

#include <sys/socket.h>
#include "net/secrets.h"

/* How often the user of an idle session calls rlog_session_is_revoked(). */
#define RLOG_REVOCATION_MS 500

/* A sender updates its key after so many records, which hold at most 1 GiB. RFC 8446, section 5.5, allows 2^24.5. */
#define RLOG_RECORDS_PER_KEY 65536U

/* A peer that a token has authenticated. It may only ask to join. */
struct rlog_guest {
	struct rlog_ticket ticket;
	struct rlog_buf *secrets; /* which it gets as a member; NULL: the peer is no guest */
};

struct rlog_session {
	struct rlog_tls *tls;
	/* The session closes these two unless they are -1. */
	int fd;	      /* the TCP socket; the handshake may replace it */
	int owner_fd; /* the thread's end of the socket pair of rlog_session_spawn() */
	struct sockaddr_storage peer; /* kept because a broken socket no longer reports it */
	socklen_t peer_len;
	bool accepted; /* the other side dialled */
	SSL *ssl; /* NULL after the handshake: the peer uses plain TCP, which `also_plain` allows */
	struct rlog_keyring keyring;
	bool by_secret;	     /* the chosen key of `keyring` has authenticated the peer */
	unsigned records;    /* sent with the current key */
	uint64_t cluster_id; /* whose tokens the accepting side admits; 0: it admits none */
	struct rlog_guest guest;
};

/* Sets the key of a token from its ticket. Returns 0, -ENOKEY (`tls` is NULL or has no secret), or -EIO. [any thread] */
int rlog_tls_sign(struct rlog_tls *tls, uint64_t cluster_id, struct rlog_token *token);
/* Does `tls` have a token in place of a secret? False for NULL. [any thread] */
bool rlog_tls_has_token(const struct rlog_tls *tls);
/* Counts dialled handshakes and reads that TLS itself has ended, unlike a peer that just closes. 0 for NULL. [any thread] */
uint64_t rlog_tls_failures(const struct rlog_tls *tls);

/* Creates a session on the connected socket `fd`, and takes that over. Returns NULL, with `fd` closed, when out of memory. */
struct rlog_session *rlog_session_new(struct rlog_tls *tls, int fd, bool accepted);
/* Frees the session. NULL is allowed. */
void rlog_session_free(struct rlog_session *s);

/* Makes `fd` non-blocking and starts the detached thread `run(arg)`, which uses the session from then on. Returns the
 * caller's end of a socket pair whose other end is `owner_fd`, or -errno if no thread was started. */
int rlog_session_spawn(struct rlog_session *s, void *(*run)(void *arg), void *arg);

/* Performs the handshake. Blocks for up to three seconds, or until `owner_fd` hangs up. Returns false if the connection
 * must not be used; a rejection is logged. */
bool rlog_session_establish(struct rlog_session *s);

/* SSL_write() of at most one record, with a key update if that is due. */
int rlog_session_write(struct rlog_session *s, const void *bytes, int len);

/* Has the secret that authenticated the peer been retired? Never blocks. */
bool rlog_session_is_revoked(struct rlog_session *s);

/* `result` is what the last failed call of OpenSSL on this thread returned. */
/* Takes the `result` of a failed call of OpenSSL. Returns POLLIN or POLLOUT if the call only has to be repeated, else 0. */
short rlog_session_awaits(const struct rlog_session *s, int result);
/* Logs why SSL_read() failed, unless the peer has only disconnected. In TLS 1.3 the dialling side learns only here
 * that its certificate was rejected. */
void rlog_session_log_read_error(struct rlog_session *s, int result);

#endif
