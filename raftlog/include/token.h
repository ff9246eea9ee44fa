/* Tokens: the holder of one may join the cluster, once, and gets the cluster's secrets.
 *
 * A token has a public ticket and a key. The key is derived from the ticket, the cluster ID and the newest secret. The new
 * node names the ticket in a TLS handshake, and uses the key as the pre-shared key (net/secrets.c). So every member can
 * check a token without having heard of it, and the handshake authenticates both sides.
 *
 * Such a connection can only ask to join. The leader notes the ticket as used (policy.h), adds the node, and sends the
 * secrets when that has committed. The note includes the node's claim, a random number that the node has stored before it
 * asks. So a node that was killed can ask again, and no other node can.
 */
#ifndef RAFTLOG_TOKEN_H
#define RAFTLOG_TOKEN_H

#include "raftlog.h"

#define RLOG_TOKEN_ADDRESSES_MAX 5
#define RLOG_TOKEN_KEY_BYTES 32
#define RLOG_TICKET_BYTES 16
#define RLOG_TOKEN_TEXT (112 + RLOG_TOKEN_ADDRESSES_MAX * RLOG_ADDRESS_MAX) /* with the zero */

struct rlog_ticket {
	uint64_t serial;  /* names the token; a later token has a higher one */
	uint32_t round;	  /* of the policy, when the token was made */
	uint32_t expires; /* seconds since 1970; 0: no token */
};

struct rlog_token {
	struct rlog_ticket ticket;
	uint8_t key[RLOG_TOKEN_KEY_BYTES];
	unsigned address_count;					    /* at least 1 */
	char addresses[RLOG_TOKEN_ADDRESSES_MAX][RLOG_ADDRESS_MAX]; /* of members */
};

/* Makes a token that is valid until `expires`. Returns 0, -ENOKEY (the node has no secret), -EAGAIN (the node has just
 * joined, and has not heard of the members yet), or -EIO. [any thread but the loop] */
int rlog_token_make(struct rlog *log, uint32_t expires, struct rlog_token *out);

/* The text is one word without a slash. [any thread] */
void rlog_token_print(const struct rlog_token *token, char text[RLOG_TOKEN_TEXT]);
/* Returns false if the text is no token, or was cut or changed. [any thread] */
bool rlog_token_parse(const char *text, struct rlog_token *out);

/* A ticket as bytes. [any thread] */
void rlog_ticket_write(const struct rlog_ticket *ticket, uint8_t out[RLOG_TICKET_BYTES]);
struct rlog_ticket rlog_ticket_read(const uint8_t bytes[RLOG_TICKET_BYTES]);

#endif
