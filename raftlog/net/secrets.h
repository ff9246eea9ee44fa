/* The cluster's shared secrets, as pre-shared keys of TLS 1.3 (RFC 8446, sections 2.2 and 4.2.11).
 * tls.h describes their source. All functions may be called from any thread. */
#ifndef RAFTLOG_SECRETS_H
#define RAFTLOG_SECRETS_H

#include <openssl/types.h>
#include "tls.h"
#include "token.h"

#define RLOG_TICKET_PREFIX_BYTES 4

struct rlog_secrets;

/* What is derived from one secret. The name travels in the clear and selects the key. */
struct rlog_key {
	uint8_t name[16];
	uint8_t bytes[48];
};

/* The keys of one connection. It must stay in place during the handshake. */
struct rlog_keyring {
	struct rlog_key keys[RLOG_SECRETS_MAX]; /* the newest first */
	unsigned count;
	unsigned chosen; /* the one that the dialling side offers; the accepting side finds it */
	uint64_t generation; /* of the secrets that these keys come from */
	/* The dialling side offers a token instead of a secret, under this name. */
	bool has_ticket;
	uint8_t ticket_name[RLOG_TICKET_PREFIX_BYTES + RLOG_TICKET_BYTES];
	uint64_t cluster_id; /* whose tokens the accepting side admits; 0: it admits none */
};

/* Takes `config->token`, or calls `config->read_secrets`. Returns 0, or -errno with one line in `errmsg`. */
int rlog_secrets_open(struct rlog_secrets **out, const struct rlog_tls_config *config,
		      char errmsg[RLOG_ERRMSG_SIZE]);
/* Frees the secrets. NULL is allowed. */
void rlog_secrets_free(struct rlog_secrets *s);

/* These two functions first read the secrets again, unless that was done a moment ago. */
/* Copies the current keys to `out`, after reading the secrets again if that is due. The caller wipes `out` with
 * OPENSSL_cleanse(). */
void rlog_secrets_keyring(struct rlog_secrets *s, struct rlog_keyring *out);
/* Fills in the part of the TLS state about the shared secrets: `secret_count`, `fingerprints` and `secret_warning`. */
void rlog_secrets_state(struct rlog_secrets *s, struct rlog_tls_state *out);

/* Sets the key of a token from its ticket. Returns false if OpenSSL fails. */
bool rlog_secrets_sign(struct rlog_secrets *s, uint64_t cluster_id, struct rlog_token *token);
/* Returns a new buffer with the secrets from which `ring` comes, one on each line and the oldest first. Returns NULL if they
 * have changed since, or when out of memory. */
struct rlog_buf *rlog_secrets_text(struct rlog_secrets *s, const struct rlog_keyring *ring);

/* Is the chosen key of `ring` still one of the secrets? Waits for no file, so the loop may call it. */
bool rlog_secrets_still_have(struct rlog_secrets *s, struct rlog_keyring *ring);

/* A context that has no certificate and trusts none, so that only a key can authenticate a peer. The caller
 * releases it with SSL_CTX_free(). */
SSL_CTX *rlog_secrets_context(struct rlog_secrets *s);

/* Lets the handshake of `ssl` authenticate by `ring`. SSL_session_reused() tells afterwards whether it did.
 * Returns false when out of memory. */
bool rlog_secrets_use(SSL *ssl, struct rlog_keyring *ring, bool accepted);

#endif
