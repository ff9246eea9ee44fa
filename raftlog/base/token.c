/* The text of a token (token.h):
 *
 *   HEX@ADDRESS+ADDRESS...
 *
 *   +--------+-------+---------+----------+-----------------------------------------------------------+
 *   | serial | round | expires | key      | low half of XXH3-64 of the addresses and the bytes before |  HEX, little-endian
 *   | u64    | u32   | u32     | 32 bytes | u32                                                       |
 *   +--------+-------+---------+----------+-----------------------------------------------------------+
 *
 * The checksum only tells a cut or mistyped token from a foreign one. No comma separates the addresses, because fstab
 * would split the option there.
 */
#include "token.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>
#include "base/address.h"
#include "bytes.h"

#define CHECKED_BYTES (RLOG_TICKET_BYTES + RLOG_TOKEN_KEY_BYTES)
#define BYTES (CHECKED_BYTES + 4)
#define DIGITS ((size_t)2 * BYTES)

static const char digits[] = "0123456789abcdef";

static_assert(DIGITS + (size_t)RLOG_TOKEN_ADDRESSES_MAX * RLOG_ADDRESS_MAX < RLOG_TOKEN_TEXT);

void rlog_ticket_write(const struct rlog_ticket *ticket, uint8_t out[RLOG_TICKET_BYTES])
{
	rlog_put64(out, ticket->serial);
	rlog_put32(out + 8, ticket->round);
	rlog_put32(out + 12, ticket->expires);
}

struct rlog_ticket rlog_ticket_read(const uint8_t bytes[RLOG_TICKET_BYTES])
{
	return (struct rlog_ticket){rlog_get64(bytes), rlog_get32(bytes + 8),
				    rlog_get32(bytes + 12)};
}

static uint32_t checksum(const uint8_t bytes[BYTES], const char *addresses)
{
	return (uint32_t)XXH3_64bits_withSeed(bytes, CHECKED_BYTES,
					      XXH3_64bits(addresses, strlen(addresses)));
}

void rlog_token_print(const struct rlog_token *token, char text[RLOG_TOKEN_TEXT])
{
	uint8_t bytes[BYTES];
	size_t at = DIGITS;

	text[at] = 0;
	for (unsigned i = 0; i < token->address_count; i++)
		at += (size_t)snprintf(text + at, RLOG_TOKEN_TEXT - at, "%c%s", i == 0 ? '@' : '+',
				       token->addresses[i]);
	rlog_ticket_write(&token->ticket, bytes);
	memcpy(bytes + RLOG_TICKET_BYTES, token->key, sizeof token->key);
	rlog_put32(bytes + CHECKED_BYTES, checksum(bytes, text + DIGITS));
	for (size_t i = 0; i < BYTES; i++) {
		text[2 * i] = digits[bytes[i] >> 4];
		text[2 * i + 1] = digits[bytes[i] & 15];
	}
}

/* Reads the addresses, each of which follows a separator. */
static bool parse_addresses(const char *at, struct rlog_token *out)
{
	for (out->address_count = 0; *at != 0; out->address_count++) {
		const size_t len = strcspn(++at, "+");

		if (len >= RLOG_ADDRESS_MAX || out->address_count == RLOG_TOKEN_ADDRESSES_MAX)
			return false;
		memcpy(out->addresses[out->address_count], at, len);
		out->addresses[out->address_count][len] = 0;
		if (!rlog_address_is_sound(out->addresses[out->address_count]))
			return false;
		at += len;
	}
	return true;
}

bool rlog_token_parse(const char *text, struct rlog_token *out)
{
	uint8_t bytes[BYTES];

	if (strspn(text, digits) != DIGITS || text[DIGITS] != '@')
		return false;
	for (size_t i = 0; i < BYTES; i++)
		bytes[i] = (uint8_t)(OPENSSL_hexchar2int((unsigned char)text[2 * i]) * 16 +
				     OPENSSL_hexchar2int((unsigned char)text[2 * i + 1]));
	out->ticket = rlog_ticket_read(bytes);
	memcpy(out->key, bytes + RLOG_TICKET_BYTES, sizeof out->key);
	return parse_addresses(text + DIGITS, out) && out->ticket.expires != 0 &&
	       rlog_get32(bytes + CHECKED_BYTES) == checksum(bytes, text + DIGITS);
}
