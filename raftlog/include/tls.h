/* Mutual TLS between the nodes.
 *
 * A connection that is to be encrypted is wrapped: whoever uses it gets the plain end of a socket pair, and a thread of
 * its own carries the bytes between that and the network, by OpenSSL. So nothing else has to know. A commit on three
 * nodes pays two more hops between threads for each message.
 *
 * The files are in one directory: ca.crt (whose certificates are accepted), node.crt and node.key (this node's own;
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

struct rlog_tls_config {
	const char *dir; /* its symbolic links are followed again at every read */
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
	char warning[96]; /* what needs attention now, as a sentence without a remedy; empty: nothing */
};

/* All zeros on a node without certificates. [any thread] */
void rlog_tls_expiry(struct rlog_tls *tls, struct rlog_tls_expiry *out);

/* How this node authenticates its peers. With both certificates and secrets, either is enough. */
struct rlog_tls_state {
	bool has_certificates;
	unsigned secret_count; /* more than one during a rotation */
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

#endif
