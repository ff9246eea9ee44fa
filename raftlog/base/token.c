/* See token.h. The text is the node's number, the time and the proof, each in hexadecimal digits. */
#include "token.h"

#include <inttypes.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <string.h>
#include "bytes.h"

bool rlog_token_make(uint64_t cluster_id, uint32_t node, uint32_t expires, struct rlog_token *out)
{
	static const char purpose[] = "dqlitefs member token";
	/* HMAC pads a short key with zeros anyway (RFC 2104), and a FIPS module refuses one below 14 bytes. */
	uint8_t key[32] = {0}, said[sizeof purpose + 8], proof[EVP_MAX_MD_SIZE];
	unsigned len = 0;

	memcpy(said, purpose, sizeof purpose);
	rlog_put32(said + sizeof purpose, node);
	rlog_put32(said + sizeof purpose + 4, expires);
	rlog_put64(key, cluster_id);
	if (HMAC(EVP_sha256(), key, sizeof key, said, sizeof said, proof, &len) == NULL)
		return false;
	out->node = node;
	out->expires = expires;
	memcpy(out->proof, proof, sizeof out->proof);
	return true;
}

bool rlog_token_is_good(const struct rlog_token *token, uint64_t cluster_id, uint64_t id,
			uint64_t now)
{
	struct rlog_token right;

	if (token->expires <= now || token->node != id)
		return false;
	return rlog_token_make(cluster_id, token->node, token->expires, &right) &&
	       CRYPTO_memcmp(right.proof, token->proof, sizeof right.proof) == 0;
}

void rlog_token_print(const struct rlog_token *token, char text[RLOG_TOKEN_TEXT])
{
	int at = snprintf(text, RLOG_TOKEN_TEXT, "%08" PRIx32 "%08" PRIx32, token->node,
			  token->expires);

	for (unsigned i = 0; i < sizeof token->proof; i++)
		at += snprintf(text + at, RLOG_TOKEN_TEXT - (size_t)at, "%02x", token->proof[i]);
}

bool rlog_token_parse(const char *text, struct rlog_token *out)
{
	if (strlen(text) != RLOG_TOKEN_TEXT - 1 ||
	    strspn(text, "0123456789abcdef") != RLOG_TOKEN_TEXT - 1 ||
	    sscanf(text, "%8" SCNx32 "%8" SCNx32, &out->node, &out->expires) != 2)
		return false;
	for (unsigned i = 0; i < sizeof out->proof; i++)
		sscanf(text + 16 + (size_t)i * 2, "%2hhx", &out->proof[i]);
	return out->node != 0 && out->expires != 0;
}
