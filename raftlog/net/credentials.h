/* This node's certificate, its key and the trusted authorities, as an OpenSSL context that follows their files.
 * tls.h describes the files. All functions may be called from any thread. */
#ifndef RAFTLOG_NET_CREDENTIALS_H
#define RAFTLOG_NET_CREDENTIALS_H

#include <openssl/types.h>
#include <stdint.h>
#include "tls.h"

struct rlog_credentials;

/* Reads the files in `config->dir`. Returns 0, or -errno with one line in `errmsg`. */
int rlog_credentials_open(struct rlog_credentials **out, const struct rlog_tls_config *config,
			  char errmsg[RLOG_ERRMSG_SIZE]);
/* Frees the credentials. NULL is allowed. */
void rlog_credentials_free(struct rlog_credentials *c);

/* Makes the connection require TLS 1.3 and an authenticated peer, and use no tickets, whatever openssl.cnf says. Returns
 * false on failure. */
bool rlog_credentials_set_protocol(SSL *ssl);

/* Both functions first read the files again if they have changed. */
/* The context for a new connection. The caller releases it with SSL_CTX_free(). */
SSL_CTX *rlog_credentials_context(struct rlog_credentials *c);
void rlog_credentials_expiry(struct rlog_credentials *c, struct rlog_tls_expiry *out);

#endif
