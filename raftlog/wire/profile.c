/* A profile is the body of a NOTE. No note of an owner begins with four zero bytes.
 *
 *   +-----+-------+------------+-------------+---------------------------+
 *   | 0   | flags | hold level | hold serial | version, zero-terminated  |      little-endian
 *   | u32 | u16   | u16        | u64         | letters, digits and .+-~  |
 *   +-----+-------+------------+-------------+---------------------------+
 *
 * With the flag KNOWS_TOKENS, these follow:
 *
 *   +-------+-------+-------------------------------------+
 *   | round | count | serial and claim of the used tokens |
 *   | u32   | u8    | two u64 each                        |
 *   +-------+-------+-------------------------------------+
 *
 * With the flag HAS_TIMEOUTS, the election timeout and the previous one follow, in milliseconds, as two u32.
 *
 * A later version may add flags and append bytes, which this one ignores.
 */
#include "wire/profile.h"

#include <assert.h>
#include <string.h>
#include "base/cursor.h"

#define FIXED_BYTES 16
#define VERSION_CHARACTERS "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.+-~"

enum {
	CLOSED = 1,
	POLICY_IS_STORED = 2,
	ALWAYS_OPEN = 4,
	TIEBREAKER = 8,
	CONTINUES = 16,
	CONTRADICTED = 32,
	KNOWS_TOKENS = 64,
	HAS_TIMEOUTS = 128,
};

static_assert(FIXED_BYTES + RLOG_VERSION_SIZE + 5 + 16 * RLOG_USED_TOKENS_MAX + 8 <= RLOG_NOTE_MAX,
	      "a profile fits into a note");

void rlog_profile_write(const struct rlog_wire_profile *profile, struct rlog_note *out)
{
	const size_t version_bytes = strlen(profile->version) + 1;
	struct writer w = {.at = out->bytes};

	put32(&w, 0);
	put16(&w, KNOWS_TOKENS | (profile->policy.closed ? CLOSED : 0) |
			  (profile->policy_is_stored ? POLICY_IS_STORED : 0) |
			  (profile->always_open ? ALWAYS_OPEN : 0) |
			  (profile->is_tiebreaker ? TIEBREAKER : 0) |
			  (profile->timeout_ms != 0 ? HAS_TIMEOUTS : 0) |
			  (profile->continues ? CONTINUES : 0) |
			  (profile->is_contradicted ? CONTRADICTED : 0));
	put16(&w, profile->policy.hold_level);
	put64(&w, profile->policy.hold_serial);
	memcpy(w.at, profile->version, version_bytes);
	w.at += version_bytes;
	put32(&w, profile->policy.round);
	put8(&w, (uint8_t)profile->policy.used_count);
	for (unsigned i = 0; i < profile->policy.used_count; i++) {
		put64(&w, profile->policy.used[i].serial);
		put64(&w, profile->policy.used[i].claim);
	}
	if (profile->timeout_ms != 0) {
		put32(&w, profile->timeout_ms);
		put32(&w, profile->previous_timeout_ms);
	}
	out->len = (unsigned)(w.at - out->bytes);
}

static void read_tokens(struct reader *r, struct rlog_policy *policy)
{
	policy->round = get32(r);
	for (unsigned left = get8(r); left > 0; left--) {
		const uint64_t serial = get64(r);

		*policy =
			rlog_policy_with_used(*policy, (struct rlog_used_token){serial, get64(r)});
	}
}

bool rlog_profile_read(const struct rlog_note *note, struct rlog_wire_profile *out)
{
	struct reader r = {.at = note->bytes, .left = note->len};
	unsigned flags;
	size_t len;

	if (note->len <= FIXED_BYTES || get32(&r) != 0)
		return false;
	flags = get16(&r);
	*out = (struct rlog_wire_profile){
		.policy.closed = (flags & CLOSED) != 0,
		.policy_is_stored = (flags & POLICY_IS_STORED) != 0,
		.knows_tokens = (flags & KNOWS_TOKENS) != 0,
		.always_open = (flags & ALWAYS_OPEN) != 0,
		.is_tiebreaker = (flags & TIEBREAKER) != 0,
		.continues = (flags & CONTINUES) != 0,
		.is_contradicted = (flags & CONTRADICTED) != 0,
	};
	out->policy.hold_level = get16(&r);
	out->policy.hold_serial = get64(&r);
	len = strnlen((const char *)r.at, r.left);
	if (len == 0 || len == r.left || len >= RLOG_VERSION_SIZE)
		return false;
	take(&r, out->version, len + 1);
	if (out->knows_tokens)
		read_tokens(&r, &out->policy);
	if ((flags & HAS_TIMEOUTS) != 0) {
		out->timeout_ms = get32(&r);
		out->previous_timeout_ms = get32(&r);
	}
	return !r.short_of_bytes && strspn(out->version, VERSION_CHARACTERS) == len &&
	       out->policy.hold_serial <= RLOG_HOLD_SERIAL_MAX;
}
