/* Merges policies, and keeps one in a file:
 *
 *   hold_serial=1767225600 hold_level=10 closed=0
 *   round=1767225600
 *   used=SERIAL,CLAIM                  for each used token
 *
 * Only the first line is required. A version ignores the lines after those that it knows.
 */
#include "base/policy_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "durable.h"
#include "scope.h"

#define FILE_BYTES (128 + 64 * RLOG_USED_TOKENS_MAX)

struct rlog_policy rlog_policy_with_hold(struct rlog_policy policy, unsigned level)
{
	const uint64_t now = (uint64_t)time(NULL);

	/* The hold's serial is the time, which orders the decisions of nodes that have not heard of each other's. */
	if (policy.hold_serial < RLOG_HOLD_SERIAL_MAX)
		policy.hold_serial = policy.hold_serial < now ? now : policy.hold_serial + 1;
	policy.hold_level = (uint16_t)level;
	return policy;
}

struct rlog_policy rlog_policy_with_new_round(struct rlog_policy policy)
{
	const uint32_t now = (uint32_t)time(NULL);

	/* As with the hold, the time puts it after a round of which this node has not heard. */
	if (policy.round < UINT32_MAX)
		policy.round = policy.round < now ? now : policy.round + 1;
	policy.closed = true;
	return policy;
}

/* Returns how many used tokens are newer than `serial`. */
static unsigned place_of(const struct rlog_policy *policy, uint64_t serial)
{
	unsigned i = 0;

	while (i < policy->used_count && policy->used[i].serial > serial)
		i++;
	return i;
}

struct rlog_policy rlog_policy_with_used(struct rlog_policy policy, struct rlog_used_token token)
{
	const unsigned i = place_of(&policy, token.serial);

	if (i < policy.used_count && policy.used[i].serial == token.serial) {
		if (policy.used[i].claim != token.claim)
			policy.used[i].claim = 0;
	} else if (i < RLOG_USED_TOKENS_MAX) {
		policy.used_count += policy.used_count < RLOG_USED_TOKENS_MAX;
		memmove(policy.used + i + 1, policy.used + i,
			(policy.used_count - 1 - i) * sizeof token);
		policy.used[i] = token;
	}
	return policy;
}

enum rlog_token_state rlog_policy_judge(const struct rlog_policy *policy,
					const struct rlog_ticket *ticket, uint64_t claim,
					uint64_t now)
{
	const unsigned i = place_of(policy, ticket->serial);

	if (i < policy->used_count && policy->used[i].serial == ticket->serial &&
	    (claim == 0 || policy->used[i].claim != claim))
		return RLOG_TOKEN_USED;
	if (ticket->expires <= now)
		return RLOG_TOKEN_EXPIRED;
	return ticket->round < policy->round || i == RLOG_USED_TOKENS_MAX ? RLOG_TOKEN_VOID
									  : RLOG_TOKEN_VALID;
}

/* Does the hold of `a` win over that of `b`? The newer wins. In a tie the stricter wins, because only it can be taken back. */
static bool overrides(struct rlog_policy a, struct rlog_policy b)
{
	if (a.hold_serial != b.hold_serial)
		return a.hold_serial > b.hold_serial;
	return a.hold_level != 0 && (b.hold_level == 0 || a.hold_level < b.hold_level);
}

struct rlog_policy rlog_policy_merge(struct rlog_policy a, struct rlog_policy b)
{
	if (overrides(b, a)) {
		a.hold_serial = b.hold_serial;
		a.hold_level = b.hold_level;
	}
	a.closed = a.closed || b.closed;
	a.round = a.round > b.round ? a.round : b.round;
	for (unsigned i = 0; i < b.used_count; i++)
		a = rlog_policy_with_used(a, b.used[i]);
	return a;
}

bool rlog_policy_equal(struct rlog_policy a, struct rlog_policy b)
{
	return a.hold_serial == b.hold_serial && a.hold_level == b.hold_level &&
	       a.closed == b.closed && a.round == b.round && a.used_count == b.used_count &&
	       memcmp(a.used, b.used, a.used_count * sizeof *a.used) == 0;
}

/* ---- the file ------------------------------------------------------------------------------ */

static size_t print(struct rlog_policy policy, char text[FILE_BYTES])
{
	size_t len = (size_t)snprintf(text, FILE_BYTES,
				      "hold_serial=%" PRIu64 " hold_level=%u closed=%d\n",
				      policy.hold_serial, policy.hold_level, policy.closed);

	if (policy.round != 0)
		len += (size_t)snprintf(text + len, FILE_BYTES - len, "round=%" PRIu32 "\n",
					policy.round);
	for (unsigned i = 0; i < policy.used_count; i++)
		len += (size_t)snprintf(text + len, FILE_BYTES - len,
					"used=%" PRIu64 ",%" PRIu64 "\n", policy.used[i].serial,
					policy.used[i].claim);
	return len;
}

static uint64_t number_after(const char *text, const char *key)
{
	const char *at = strstr(text, key);

	return at != NULL ? strtoull(at + strlen(key), NULL, 10) : 0;
}

/* Reads a policy file. Returns -EBADMSG unless it begins with exactly what print() makes of its values. */
static int parse(const char *text, struct rlog_policy *out)
{
	struct rlog_policy policy = {
		.hold_serial = number_after(text, "hold_serial="),
		.hold_level = (uint16_t)number_after(text, "hold_level="),
		.closed = number_after(text, "closed=") != 0,
		.round = (uint32_t)number_after(text, "\nround="),
	};
	char again[FILE_BYTES];

	for (const char *at = text; (at = strstr(at, "\nused=")) != NULL; at++)
		policy = rlog_policy_with_used(policy,
					       (struct rlog_used_token){number_after(at, "="),
									number_after(at, ",")});
	if (policy.hold_serial > RLOG_HOLD_SERIAL_MAX ||
	    strncmp(text, again, print(policy, again)) != 0)
		return -EBADMSG;
	*out = policy;
	return 0;
}

int rlog_policy_read(const char *path, struct rlog_policy *out)
{
	AUTO_CLOSE const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	char text[FILE_BYTES] = "";

	*out = (struct rlog_policy){0};
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return read(fd, text, sizeof text - 1) < 0 ? -errno : parse(text, out);
}

int rlog_policy_write(const char *path, struct rlog_policy policy)
{
	char draft[PATH_MAX], text[FILE_BYTES];

	if (snprintf(draft, sizeof draft, "%s.new", path) >= (int)sizeof draft)
		return -ENAMETOOLONG;
	return rlog_replace_file(AT_FDCWD, draft, path, text, print(policy, text));
}
