/* Tokens: who has one may join the cluster, once, from another machine and without TLS.
 *
 * A token is made for a node number that no node has yet, and for some time. Only a member can make one: its proof is
 * an HMAC-SHA-256 with the cluster's id, which nobody else knows. So any leader can check it, and none has to remember
 * it: once a node of that number is a member, it lets no other in.
 */
#ifndef RAFTLOG_TOKEN_H
#define RAFTLOG_TOKEN_H

#include <stdbool.h>
#include <stdint.h>

#define RLOG_TOKEN_TEXT 49 /* 48 hexadecimal digits and a zero */

struct rlog_token {
	uint32_t node;
	uint32_t expires; /* seconds since 1970; 0: no token */
	uint8_t proof[16];
};

/* False: OpenSSL refuses HMAC-SHA-256. Then no token is good either. [any thread] */
bool rlog_token_make(uint64_t cluster_id, uint32_t node, uint32_t expires, struct rlog_token *out);
/* Is it one of this cluster, for node `id`, and good at `now`, in seconds since 1970? */
bool rlog_token_is_good(const struct rlog_token *token, uint64_t cluster_id, uint64_t id,
			uint64_t now);
void rlog_token_print(const struct rlog_token *token, char text[RLOG_TOKEN_TEXT]);
/* False: it is none, or was cut or mistyped as far as its form tells. */
bool rlog_token_parse(const char *text, struct rlog_token *out);

#endif
