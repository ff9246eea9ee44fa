/* Sizes and durations as people type them, in flags, configuration files and fstab.
 *
 * The parsers ignore blanks around the text and between a number and its unit. They return 0, or
 * -EINVAL with `*why` set to a constant phrase that names the cause. A failure leaves the result
 * unchanged. Any thread may call them.
 */
#ifndef FUSEFS_QUANTITY_H
#define FUSEFS_QUANTITY_H

#include <stdint.h>

#define FSD_SECOND_MS UINT64_C(1000)
#define FSD_MINUTE_MS (60 * FSD_SECOND_MS)
#define FSD_HOUR_MS (60 * FSD_MINUTE_MS)
#define FSD_DAY_MS (24 * FSD_HOUR_MS)

/* "4096", "64M", "1.5 GiB", "1gb". A bare number counts bytes. K, M, G and T are powers of 1024 in
 * every spelling, as in PostgreSQL. A fraction of a byte is dropped. */
int fsd_size_parse(const char *text, uint64_t *bytes, const char **why);

/* A size per second: the same forms, optionally followed by "/s". */
int fsd_rate_parse(const char *text, uint64_t *bytes_per_s, const char **why);

/* "10", "0.5", "500ms", "5s", "5m", "2 hours", "1h30m", "7d", "2w". A bare number counts
 * `bare_unit_ms`. The result is rounded to a millisecond, but never down to 0.
 *
 * "M" is refused because it can mean months. So is "m" where a bare number counts days. */
int fsd_duration_parse(const char *text, uint64_t bare_unit_ms, uint64_t *ms, const char **why);

/* A value in the largest unit that divides it, such as "64M" or "500ms". Both return `out`. */
#define FSD_QUANTITY_SIZE 24
const char *fsd_size_text(uint64_t bytes, char out[FSD_QUANTITY_SIZE]);
const char *fsd_duration_text(uint64_t ms, char out[FSD_QUANTITY_SIZE]);

#endif
