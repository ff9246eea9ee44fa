/* Judges this node's own certificate chain as its peers will. */
#ifndef RAFTLOG_CHAIN_H
#define RAFTLOG_CHAIN_H

#include <openssl/types.h>
#include <stdbool.h>
#include <stdint.h>

/* Times are in seconds since 1970. */
struct rlog_chain_life {
	int64_t begins, expires; /* every certificate of the chain is valid in between */
	bool authority_expires_first;
	/* The certificate that is due for renewal first. */
	struct {
		int64_t from, expires;
		bool is_authority;
	} due;
};

/* Verifies the certificate of `ctx` against the authorities of `ctx`, for a TLS server and for a TLS client. A chain
 * that is expired or not yet valid at `now` passes, and `life` shows it. Returns X509_V_OK or an X509_V_ERR_ code. */
int rlog_chain_verify(SSL_CTX *ctx, int64_t now, struct rlog_chain_life *life);

#endif
