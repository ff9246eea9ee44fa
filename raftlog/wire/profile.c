/* A profile is the body of a NOTE. No note of an owner begins with four zero bytes.
 *
 *   +-----+-------+------------+-------------+---------------------------+
 *   | 0   | flags | hold level | hold serial | version, zero-terminated  |      little-endian
 *   | u32 | u16   | u16        | u64         | letters, digits and .+-~  |
 *   +-----+-------+------------+-------------+---------------------------+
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
};

static_assert(FIXED_BYTES + RLOG_VERSION_SIZE <= RLOG_NOTE_MAX, "a profile fits into a note");

void rlog_profile_write(const struct rlog_wire_profile *profile, struct rlog_note *out)
{
	const size_t version_bytes = strlen(profile->version) + 1;
	struct writer w = {.at = out->bytes};

	put32(&w, 0);
	put16(&w, (profile->policy.closed ? CLOSED : 0) |
			  (profile->policy_is_stored ? POLICY_IS_STORED : 0) |
			  (profile->always_open ? ALWAYS_OPEN : 0) |
			  (profile->is_tiebreaker ? TIEBREAKER : 0) |
			  (profile->continues ? CONTINUES : 0) |
			  (profile->is_contradicted ? CONTRADICTED : 0));
	put16(&w, profile->policy.hold_level);
	put64(&w, profile->policy.hold_serial);
	memcpy(w.at, profile->version, version_bytes);
	out->len = FIXED_BYTES + (unsigned)version_bytes;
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
	memcpy(out->version, r.at, len);
	return strspn(out->version, VERSION_CHARACTERS) == len &&
	       out->policy.hold_serial <= RLOG_HOLD_SERIAL_MAX;
}
