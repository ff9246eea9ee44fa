/* Mutual TLS between the nodes.
 *
 * The loop encrypts and decrypts the messages of Raft itself (net/cipher.h). Handshakes run on threads of their own, and
 * so do the connections of callers that block: see rlog_tls_wrap().
 *
 * Nodes authenticate each other by a shared secret, by certificates, or by either if they have both.
 *
 * Two nodes connect if they have one secret in common, so a cluster changes its secret in two rounds: every node gets
 * the new one too, and then every node drops the old one. The secrets are read again while the node runs. A connection
 * ends within a second when its secret is gone.
 *
 * The certificate files are in one directory: ca.crt (whose certificates are accepted), node.crt and node.key (this node's own;
 * tls.crt and tls.key where there is no node.crt). They are read again when they have changed, and replace those in use
 * unless peers would reject them; connections that are there go on as they are. Whoever has a certificate of that
 * authority is a node: it has to be the cluster's own.
 */
#ifndef RAFTLOG_TLS_H
#define RAFTLOG_TLS_H

#include <stdbool.h>
#include <stdint.h>
#include "raftlog.h"

struct rlog_tls;
struct rlog_token;

#define RLOG_SECRETS_MAX 4
#define RLOG_SECRET_SIZE 1025 /* with the terminating zero */

struct rlog_secret_list {
	unsigned count;
	char texts[RLOG_SECRETS_MAX][RLOG_SECRET_SIZE]; /* the oldest first */
};

/* Needs `dir`, `read_secrets`, or both; or `token` alone. */
struct rlog_tls_config {
	const struct rlog_token *token; /* token.h; it serves only rlog_join(), and is copied */
	const char *dir; /* its symbolic links are followed again at every read */
	/* Fills `out` with at least one secret and returns 0, or returns -errno with a line in `errmsg`. Called again
	 * and again for the life of the process, on any thread, one call at a time. */
	int (*read_secrets)(void *ctx, struct rlog_secret_list *out, char errmsg[RLOG_ERRMSG_SIZE]);
	/* For the time in which a running cluster goes over to TLS, node by node: who does not speak it is a peer, too. */
	bool also_plain;
	/* One log line; any thread. */
	void (*log)(void *ctx, char level, const char *line);
	void *ctx;
};

/* 0 or -errno with a line in `errmsg`. */
int rlog_tls_open(struct rlog_tls **out, const struct rlog_tls_config *config,
		  char errmsg[RLOG_ERRMSG_SIZE]);
/* What is wrapped goes on. NULL is allowed. */
void rlog_tls_free(struct rlog_tls *tls);

/* The expiry of this node's certificate and of the authorities behind it. Times are in seconds since 1970. */
struct rlog_tls_expiry {
	int64_t expires; /* the first of them does */
	/* One of them enters the last quarter of its life, or its last 30 days if that is later. */
	int64_t warn_from;
	bool is_invalid;  /* one of them has expired, or is not valid yet */
	char warning[96]; /* what needs attention now, as a sentence without a remedy; empty: nothing */
};

/* All zeros on a node without certificates. It also reads changed certificates and secrets, so the owner calls it
 * every second. [any thread] */
void rlog_tls_expiry(struct rlog_tls *tls, struct rlog_tls_expiry *out);

/* How this node authenticates its peers. With both certificates and secrets, either is enough. */
struct rlog_tls_state {
	bool has_certificates;
	unsigned secret_count; /* more than one during a rotation */
	/* The oldest first. Each is the start of the secret's name, which a handshake sends in the clear. */
	uint32_t fingerprints[RLOG_SECRETS_MAX];
	bool also_plain;
	/* Why the secret file is unusable now, so that the previous secrets stay in use; empty: it is usable. */
	char secret_warning[RLOG_ERRMSG_SIZE];
};

/* All zeros with `tls` NULL. [any thread] */
void rlog_tls_state(struct rlog_tls *tls, struct rlog_tls_state *out);

/* The plain end of the connected TCP socket `fd`, which is consumed; `accepted`: the other side dialled. Returns at
 * once: where the handshake fails the end is closed, and a line says why. With `tls` NULL it is `fd` itself. -errno.
 * [any thread] */
int rlog_tls_wrap(struct rlog_tls *tls, int fd, bool accepted);

/* Greets the node at `address` (HOST:PORT) as a stranger, which changes nothing there. `tls` may be NULL. 0: it answers.
 * -EACCES with a line in `errmsg`: it hangs up. Another -errno: unknown. Blocking. [any thread] */
int rlog_tls_try(struct rlog_tls *tls, const char *address, unsigned timeout_ms,
		 char errmsg[RLOG_ERRMSG_SIZE]);

/* Ends `also_plain`. The plain connections of members close within a second. [any thread] */
void rlog_tls_end_plain(struct rlog_tls *tls);
/* Can a peer without TLS connect? True with `tls` NULL. [any thread] */
bool rlog_tls_admits_plain(const struct rlog_tls *tls);
/* The accepted connections whose handshake has failed. 0 with `tls` NULL. [any thread] */
uint64_t rlog_tls_refused(const struct rlog_tls *tls);

#endif
