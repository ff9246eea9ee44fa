/* Parsers for the values that people type in flags, configuration files and fstab. [any thread] */
#ifndef FUSEFS_BASE_PARSE_H
#define FUSEFS_BASE_PARSE_H

#include <stddef.h>
#include <stdint.h>

/* ---- lists -------------------------------------------------------------------------------------- */

/* Lists as people type them, in flags, configuration files and fstab: "A,B", "A, B" or "[A, B]". */

enum fsd_list_kind {
	/* Items without blanks, such as addresses. Blanks separate them, too. */
	FSD_LIST_WORDS,
	/* Patterns of fnmatch(3). A comma in brackets or after a backslash belongs to its pattern. A
	 * text that would have a lone "*" as an item is one pattern: "*,v". So does one in
	 * braces. "*.a *.b", "*.a;*.b", "*.a|*.b" and "*.a:*.b" are lists too.
	 * A character class such as "[a,b]" or "[a-z.]" is not. */
	FSD_LIST_PATTERNS,
};

/* For a valid pattern that is probably a mistake, a constant phrase that says how it is read; else NULL. */
const char *fsd_pattern_doubt(const char *pattern);

/* Splits `text` in place and appends its items to `items`, an array that ends with NULL and has room
 * for `max` items and that NULL. Empty items and the blanks around a comma are dropped.
 *
 * Returns 0, -E2BIG if the items do not fit, or -EINVAL if the list is empty. After a
 * failure `*why` is a constant phrase that names the cause. */
int fsd_list_parse(char *text, enum fsd_list_kind kind, const char **items, size_t max,
		   const char **why);

/* Replaces each pattern like "*.{a,b}" by those that a shell makes of it, which are allocated and
 * never freed. The order may change. Arguments and results as in fsd_list_parse(), and -ENOMEM. */
int fsd_list_expand_braces(const char **items, size_t max, const char **why);

/* ---- sizes and durations ------------------------------------------------------------------------ */

/* Sizes and durations as people type them, in flags, configuration files and fstab.
 *
 * The parsers ignore blanks around the text and between a number and its unit. They return 0, or
 * -EINVAL with `*why` set to a constant phrase that names the cause. A failure leaves the result
 * unchanged. Any thread may call them.
 */

#define FSD_SECOND_MS UINT64_C(1000)
#define FSD_MINUTE_MS (60 * FSD_SECOND_MS)
#define FSD_HOUR_MS (60 * FSD_MINUTE_MS)
#define FSD_DAY_MS (24 * FSD_HOUR_MS)

/* Parses a size, such as "4096", "64M", "1.5 GiB" or "1gb". A bare number counts bytes. K, M, G and T are powers of 1024 in
 * every spelling, as in PostgreSQL. A fraction of a byte is dropped. */
int fsd_size_parse(const char *text, uint64_t *bytes, const char **why);

/* Parses a size per second: the forms of fsd_size_parse(), optionally followed by "/s". */
int fsd_rate_parse(const char *text, uint64_t *bytes_per_s, const char **why);

/* Parses a duration, such as "10", "0.5", "500ms", "5s", "5m", "2 hours", "1h30m", "7d" or "2w". A bare number counts
 * `bare_unit_ms`. The result is rounded to a millisecond, but never down to 0.
 *
 * "M" is refused because it can mean months. So is "m" where a bare number counts days. */
int fsd_duration_parse(const char *text, uint64_t bare_unit_ms, uint64_t *ms, const char **why);

/* A value in the largest unit that divides it, such as "64M" or "500ms". Both return `out`. */
#define FSD_QUANTITY_SIZE 24
const char *fsd_size_text(uint64_t bytes, char out[FSD_QUANTITY_SIZE]);
const char *fsd_duration_text(uint64_t ms, char out[FSD_QUANTITY_SIZE]);

/* ---- points in time ----------------------------------------------------------------------------- */

/* Points in time as people type them, or paste them from other programs. */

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

/* As fsd_timestamp_parse(), for a time that is relative to `now_ms`. The forms are:
 *
 *   now
 *   90 minutes ago, 1h30m ago, an hour ago, -2h    a duration before now; a day has 24 hours
 *   yesterday                                      24 hours ago
 *   yesterday 14:00, today 09:30:15 UTC, 09:30     a time of day, which must not lie in the future
 *
 * Returns 0, -EINVAL with `*why`, or -ENOENT if `text` does not look like any of them. */
int fsd_relative_time_parse(const char *text, int64_t now_ms, int64_t *ms, const char **why);

#endif
