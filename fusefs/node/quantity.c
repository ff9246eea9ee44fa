#include "node/quantity.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include "node/text.h"

#define DURATION_MAX_MS 9e15 /* a double holds every integer up to here */

struct unit {
	uint64_t factor;
	const char *names[6]; /* the first is printed */
};

/* Both tables descend, and end with a factor of 0. */
static const struct unit size_units[] = {
	{UINT64_C(1) << 40, {"T", "TB", "Ti", "TiB"}},
	{UINT64_C(1) << 30, {"G", "GB", "Gi", "GiB"}},
	{UINT64_C(1) << 20, {"M", "MB", "Mi", "MiB"}},
	{UINT64_C(1) << 10, {"K", "KB", "Ki", "KiB"}},
	{1, {"", "B", "byte", "bytes"}},
	{0},
};

static const struct unit duration_units[] = {
	{7 * FSD_DAY_MS, {"w", "week", "weeks"}},
	{FSD_DAY_MS, {"d", "day", "days"}},
	{FSD_HOUR_MS, {"h", "hr", "hrs", "hour", "hours"}},
	{FSD_MINUTE_MS, {"min", "m", "mins", "minute", "minutes"}},
	{FSD_SECOND_MS, {"s", "sec", "secs", "second", "seconds"}},
	{1, {"ms", "msec", "millisecond", "milliseconds"}},
	{0},
};

/* A decimal number and the letters after it. */
struct term {
	uint64_t whole;
	double fraction;
	bool has_point;
	const char *unit;
	size_t unit_len;
};

static int refuse(const char **why, const char *cause)
{
	*why = cause;
	return -EINVAL;
}

static bool is_end(const char *text)
{
	return !*fsd_text_skip_blanks(text);
}

/* Reads one term and advances `*text` past it. */
static int read_term(const char **text, struct term *t, const char **why)
{
	const char *at = fsd_text_skip_blanks(*text);
	double weight = 0.1;

	*t = (struct term){0};
	if (*at == '-')
		return refuse(why, "it is negative");
	if (!isdigit((unsigned char)at[*at == '.']))
		return refuse(why, *at ? "a number is missing" : "it is empty");
	for (; isdigit((unsigned char)*at); at++)
		if (__builtin_mul_overflow(t->whole, 10, &t->whole) ||
		    __builtin_add_overflow(t->whole, *at - '0', &t->whole))
			return refuse(why, "it is too large");
	t->has_point = *at == '.';
	for (at += t->has_point; isdigit((unsigned char)*at); at++) {
		t->fraction += weight * (*at - '0');
		weight /= 10;
	}
	if (*at == ',')
		return refuse(why, "a comma is ambiguous: write 1.5 or 1500");
	if (*at == ':')
		return refuse(why, "a colon is ambiguous: write units");
	t->unit = at = fsd_text_skip_blanks(at);
	while (isalpha((unsigned char)*at))
		at++;
	t->unit_len = (size_t)(at - t->unit);
	*text = at;
	return 0;
}

/* 0: the unit is unknown. */
static uint64_t factor_of(const struct unit *units, const struct term *t)
{
	for (; units->factor; units++)
		for (const char *const *name = units->names; *name; name++)
			if (strlen(*name) == t->unit_len &&
			    !strncasecmp(*name, t->unit, t->unit_len))
				return units->factor;
	return 0;
}

static const char *print(const struct unit *units, uint64_t value, char out[FSD_QUANTITY_SIZE])
{
	while (units->factor > 1 && value % units->factor)
		units++;
	snprintf(out, FSD_QUANTITY_SIZE, "%" PRIu64 "%s", value / units->factor,
		 value ? units->names[0] : "");
	return out;
}

/* `suffix` may follow the unit. */
static int parse_size(const char *text, const char *suffix, uint64_t *bytes, const char **why)
{
	uint64_t factor, value;
	struct term t;

	if (read_term(&text, &t, why))
		return -EINVAL;
	if (!strncmp(text, suffix, strlen(suffix)))
		text += strlen(suffix);
	factor = factor_of(size_units, &t);
	if (!factor)
		return refuse(why, "the unit is not one of K, M, G, T");
	if (!is_end(text))
		return refuse(why, "other text follows the size");
	if (factor == 1 && t.has_point)
		return refuse(why, "a number with a point needs a unit: K, M, G or T");
	if (__builtin_mul_overflow(t.whole, factor, &value) ||
	    __builtin_add_overflow(value, (uint64_t)(t.fraction * (double)factor), &value))
		return refuse(why, "it is too large");
	*bytes = value;
	return 0;
}

int fsd_size_parse(const char *text, uint64_t *bytes, const char **why)
{
	return parse_size(text, "", bytes, why);
}

int fsd_rate_parse(const char *text, uint64_t *bytes_per_s, const char **why)
{
	return parse_size(text, "/s", bytes_per_s, why);
}

const char *fsd_size_text(uint64_t bytes, char out[FSD_QUANTITY_SIZE])
{
	return print(size_units, bytes, out);
}

/* Adds up terms with units, such as "1h 30m". */
static int sum_terms(const char *text, uint64_t bare_unit_ms, double *ms, const char **why)
{
	uint64_t factor;
	struct term t;

	*ms = 0;
	do {
		if (read_term(&text, &t, why))
			return -EINVAL;
		if (!t.unit_len)
			return refuse(why, "a number lacks its unit");
		if (t.unit_len == 1 && tolower((unsigned char)*t.unit) == 'm' &&
		    bare_unit_ms >= FSD_DAY_MS)
			return refuse(why,
				      "the unit can mean minutes or months: write min, or days");
		if (t.unit_len == 1 && *t.unit == 'M')
			return refuse(why, "M can mean months: write min for minutes");
		factor = factor_of(duration_units, &t);
		if (!factor)
			return refuse(why, "the unit is not one of ms, s, min, h, d, w");
		*ms += ((double)t.whole + t.fraction) * (double)factor;
	} while (!is_end(text));
	return 0;
}

int fsd_duration_parse(const char *text, uint64_t bare_unit_ms, uint64_t *ms, const char **why)
{
	char *end;
	/* A bare number has every form of strtod(): scripts pass computed values such as 1e-3. */
	double value = strtod(text, &end) * (double)bare_unit_ms;

	if ((end == text || !is_end(end)) && sum_terms(text, bare_unit_ms, &value, why))
		return -EINVAL;
	if (value < 0)
		return refuse(why, "it is negative");
	if (!(value <= DURATION_MAX_MS))
		return refuse(why, value > 0 ? "it is too large" : "a number is missing");
	*ms = value > 0 && value < 1 ? 1 : (uint64_t)(2 * value + 1) / 2;
	return 0;
}

const char *fsd_duration_text(uint64_t ms, char out[FSD_QUANTITY_SIZE])
{
	return print(duration_units, ms, out);
}
