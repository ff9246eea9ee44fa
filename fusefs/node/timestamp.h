/* Points in time as people type them, or paste them from other programs. */
#ifndef FUSEFS_TIMESTAMP_H
#define FUSEFS_TIMESTAMP_H

#include <stdint.h>

/* Converts `text` to milliseconds since 1970 UTC. The forms are:
 *
 *   2026-12-23 21:04:05.678    RFC 3339, with a blank or a T; later parts may be missing
 *   20261223T210405.678Z       ISO 8601 basic format, as in the file names of an archive
 *   @1798059845.678            seconds since 1970
 *   Wed Dec 23 21:04:05 UTC 2026, Wed, 23 Dec 2026 21:04:05 +0000, Wed 2026-12-23 21:04:05 UTC
 *                              as date(1), `date -R` and systemd print them
 *
 * The zone is Z, UTC, GMT, +02, +0200, +02:00, or the abbreviation of the local zone. Without a
 * zone the time is local. A local time that a clock change skips or repeats is refused, and so is
 * a date that does not start with a year of four digits.
 *
 * Returns 0, or -EINVAL with `*why` set to a constant phrase that names the cause. */
int fsd_timestamp_parse(const char *text, int64_t *ms, const char **why);

#endif
