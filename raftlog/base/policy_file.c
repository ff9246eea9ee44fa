/* Merges policies, and keeps one in a file of one line:
 *
 *   hold_serial=1767225600 hold_level=10 closed=0
 *
 * A later version may append lines, which this one ignores.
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

#define LINE_BYTES 128

struct rlog_policy rlog_policy_with_hold(struct rlog_policy policy, unsigned level)
{
	const uint64_t now = (uint64_t)time(NULL);

	/* The hold's serial is the time, which orders the decisions of nodes that have not heard of each other's. */
	if (policy.hold_serial < RLOG_HOLD_SERIAL_MAX)
		policy.hold_serial = policy.hold_serial < now ? now : policy.hold_serial + 1;
	policy.hold_level = (uint16_t)level;
	return policy;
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
	struct rlog_policy merged = overrides(a, b) ? a : b;

	merged.closed = a.closed || b.closed;
	return merged;
}

bool rlog_policy_equal(struct rlog_policy a, struct rlog_policy b)
{
	return a.hold_serial == b.hold_serial && a.hold_level == b.hold_level &&
	       a.closed == b.closed;
}

/* ---- the file ------------------------------------------------------------------------------ */

static size_t print(struct rlog_policy policy, char line[LINE_BYTES])
{
	return (size_t)snprintf(line, LINE_BYTES,
				"hold_serial=%" PRIu64 " hold_level=%u closed=%d\n",
				policy.hold_serial, policy.hold_level, policy.closed);
}

static uint64_t number_after(const char *text, const char *key)
{
	const char *at = strstr(text, key);

	return at != NULL ? strtoull(at + strlen(key), NULL, 10) : 0;
}

/* Reads the line of a policy file. Returns -EBADMSG unless it is exactly what print() makes of its values. */
static int parse(const char *text, struct rlog_policy *out)
{
	const struct rlog_policy policy = {
		.hold_serial = number_after(text, "hold_serial="),
		.hold_level = (uint16_t)number_after(text, "hold_level="),
		.closed = number_after(text, "closed=") != 0,
	};
	char line[LINE_BYTES];
	const size_t len = print(policy, line);

	if (policy.hold_serial > RLOG_HOLD_SERIAL_MAX || strncmp(text, line, len) != 0)
		return -EBADMSG;
	*out = policy;
	return 0;
}

int rlog_policy_read(const char *path, struct rlog_policy *out)
{
	AUTO_CLOSE const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	char text[LINE_BYTES] = "";

	*out = (struct rlog_policy){0};
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return read(fd, text, sizeof text - 1) < 0 ? -errno : parse(text, out);
}

int rlog_policy_write(const char *path, struct rlog_policy policy)
{
	char draft[PATH_MAX], line[LINE_BYTES];

	if (snprintf(draft, sizeof draft, "%s.new", path) >= (int)sizeof draft)
		return -ENAMETOOLONG;
	return rlog_replace_file(AT_FDCWD, draft, path, line, print(policy, line));
}
