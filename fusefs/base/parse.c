/* See parse.h. */
#include "base/parse.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include "base/text.h"

static int refuse(const char **why, const char *cause)
{
	*why = cause;
	return -EINVAL;
}

/* ---- lists -------------------------------------------------------------------------------------- */

/* The length of the pattern element at `at`: an escaped character, a bracket expression, or 1. */
static size_t element_len(const char *at)
{
	const char *first, *end;

	if (at[0] == '\\' && at[1])
		return 2;
	if (at[0] != '[')
		return 1;
	first = at + 1 + (at[1] == '!' || at[1] == '^');
	for (end = first; *end && (*end != ']' || end == first); end++)
		if (end[0] == '[' && end[1] == ':' && strstr(end, ":]"))
			end = strstr(end, ":]") + 1;
	return *end ? (size_t)(end + 1 - at) : 1;
}

/* The length of the group "{a,b}" at `at`, which may hold others. 0: there is none, or it has no comma of its own. */
static size_t group_len(const char *at)
{
	bool has_comma = false;
	size_t depth = 0;

	if (*at != '{')
		return 0;
	for (const char *end = at; *end; end += element_len(end)) {
		has_comma |= *end == ',' && depth == 1;
		depth += *end == '{';
		if (*end == '}' && !--depth)
			return has_comma ? (size_t)(end + 1 - at) : 0;
	}
	return 0;
}

/* The length of the group or the pattern element at `at`. */
static size_t part_len(const char *at)
{
	const size_t len = group_len(at);

	return len ? len : element_len(at);
}

static size_t item_len(const char *text, enum fsd_list_kind kind)
{
	const char *at = text;

	while (*at && *at != ',' && (kind == FSD_LIST_PATTERNS || fsd_text_skip_blanks(at) == at))
		at += kind == FSD_LIST_PATTERNS ? part_len(at) : 1;
	return (size_t)(at - text);
}

/* Skips the commas and blanks before an item. Returns their length. */
static size_t separator_len(const char *text)
{
	const char *at = fsd_text_skip_blanks(text);

	while (*at == ',')
		at = fsd_text_skip_blanks(at + 1);
	return (size_t)(at - text);
}

static bool is_one_pattern(const char *text)
{
	if (!text[item_len(text, FSD_LIST_PATTERNS)])
		return true;
	for (size_t len; *(text += separator_len(text)); text += len) {
		len = item_len(text, FSD_LIST_PATTERNS);
		if (*text == '*' && fsd_text_skip_blanks(text + 1) == text + len)
			return true;
	}
	return false;
}

/* Does the last character of `text` close the bracket that the first one opens? */
static bool is_enclosed(const char *text, char opening, char closing)
{
	size_t depth = 0;

	for (const char *at = text; *text == opening && *at; at++) {
		depth += *at == opening;
		if (*at == closing && !--depth)
			return !at[1];
	}
	return false;
}

/* Does "[...]" hold file names or patterns, rather than the characters and ranges of a class? */
static bool holds_names(const char *text)
{
	bool has_letter = false, has_word = false, has_punctuation = false;

	if (strchr("!^", text[1]) || !strncmp(text, "[[:", 3))
		return false;
	for (const char *at = text + 1; at[1]; at++) {
		const bool precedes_letter = isalnum((unsigned char)at[1]) && at[2] != '-';

		has_letter |= precedes_letter && *at != '-';
		has_word |= precedes_letter && isalnum((unsigned char)*at) && at[-1] != '-';
		has_punctuation |= *at == '*' || (precedes_letter && strchr(".,\"'", *at));
	}
	return (has_word && has_punctuation) ||
	       (has_letter && (strstr(text, "*.") || strstr(text, ", ")));
}

/* Is all of `text` a list as JSON, YAML, TOML or a shell writes it? */
static bool is_bracketed_list(const char *text, enum fsd_list_kind kind)
{
	const size_t len = strlen(text);

	if (is_enclosed(text, '(', ')'))
		return kind == FSD_LIST_WORDS || strstr(text, "*.");
	if (len > 4 && text[0] == '[' && strchr("\"'", text[1]) && text[len - 2] == text[1] &&
	    text[len - 1] == ']')
		return true;
	if (!is_enclosed(text, '[', ']'))
		return false;
	return kind == FSD_LIST_WORDS ? !strstr(text, "::") || strstr(text, "]:")
				      : holds_names(text);
}

/* Replaces the brackets around a list, and the quotes around its items, with commas. */
static void unwrap(char *text, enum fsd_list_kind kind)
{
	if (!is_bracketed_list(text, kind))
		return;
	text[strlen(text) - 1] = ',';
	text[0] = ',';
	while (*(text += separator_len(text))) {
		char *end = strchr("\"'", *text) ? strchr(text + 1, *text) : NULL;

		if (end)
			*text = *end = ',';
		text = end ? end : text + item_len(text, kind);
	}
}

/* Rewrites the separators of other programs, which fnmatch() would accept and never match, with commas. */
static void translate(char *text)
{
	while (*(text += separator_len(text))) {
		const bool is_suffix = !strncmp(text, "*.", 2);

		for (; *text && *text != ','; text += part_len(text)) {
			const size_t len = is_suffix ? strspn(text, " \t;|:") : 0;

			if (len && !strncmp(text + len, "*.", 2)) {
				memset(text, ',', len);
				break;
			}
		}
	}
}

/* Does a no-break space stand where a blank would be skipped, and so become part of an item? */
static bool has_false_blank(const char *text)
{
	for (const char *at = text; (at = strstr(at, FSD_NO_BREAK_SPACE)); at++)
		if (at == text || strchr(" \t,;{", at[-1]) ||
		    strchr(" \t,;}", at[strlen(FSD_NO_BREAK_SPACE)]))
			return true;
	return false;
}

int fsd_list_parse(char *text, enum fsd_list_kind kind, const char **items, size_t max,
		   const char **why)
{
	size_t count = 0;
	bool is_single;

	unwrap(text, kind);
	if (kind == FSD_LIST_PATTERNS)
		translate(text);
	is_single = kind == FSD_LIST_PATTERNS && is_one_pattern(text);
	*why = has_false_blank(text) ? "it has a no-break space (U+00A0): type a plain space"
				     : NULL;
	if (!text[is_single ? 0 : separator_len(text)])
		*why = "it is empty";
	if (*why)
		return -EINVAL;
	while (items[count])
		count++;
	text += is_single ? 0 : separator_len(text);
	while (*text) {
		char *end = text + (is_single ? strlen(text) : item_len(text, kind));
		char *next = end + separator_len(end);

		if (count == max) {
			*why = "it has too many items";
			return -E2BIG;
		}
		*end = '\0';
		items[count++] = is_single ? text : fsd_text_trim(text);
		items[count] = NULL;
		text = next;
	}
	return 0;
}

const char *fsd_pattern_doubt(const char *pattern)
{
	const size_t len = strlen(pattern);

	if (len < 2)
		return NULL;
	if (pattern[0] == '[' && element_len(pattern) == len)
		return "matches only names of one character";
	if (strchr("\"'`", pattern[0]) || strchr("\"'`", pattern[len - 1]))
		return "matches only names with those quotes";
	if (pattern[0] == '!')
		return "excludes nothing, and matches only names that start with !";
	if (pattern[0] == '^' || pattern[len - 1] == '$' || strstr(pattern, ".*\\."))
		return "is not read as a regular expression";
	if (pattern[0] == ',' || strstr(pattern, " *.") || strchr(pattern, '|'))
		return "is read as one pattern";
	for (const char *at = pattern; *at; at += element_len(at))
		if (strchr("[]", *at) && element_len(at) == 1)
			return "matches only names with that bracket";
	return NULL;
}

/* Appends what `pattern` stands for. 0, -E2BIG or -ENOMEM. */
static int expand(const char *pattern, const char **items, size_t max, size_t *count)
{
	const char *group = pattern, *end, *from;
	int rv = 0;

	while (*group && !group_len(group))
		group += element_len(group);
	if (!*group) {
		if (*count == max)
			return -E2BIG;
		items[*count] = strdup(pattern);
		return items[(*count)++] ? 0 : -ENOMEM;
	}
	end = group + group_len(group) - 1;
	for (const char *at = from = group + 1; at <= end && !rv;) {
		char *one;

		if (at < end && *at != ',') {
			at += part_len(at);
			at = at < end ? at : end;
			continue;
		}
		from = fsd_text_skip_blanks(from);
		if (asprintf(&one, "%.*s%.*s%s", (int)(group - pattern), pattern, (int)(at - from),
			     from, end + 1) < 0)
			return -ENOMEM;
		rv = expand(one, items, max, count);
		free(one);
		from = ++at;
	}
	return rv;
}

int fsd_list_expand_braces(const char **items, size_t max, const char **why)
{
	size_t count = 0;
	int rv = 0;

	while (items[count])
		count++;
	for (size_t i = count; !rv && i--;) {
		const char *pattern = items[i], *at = pattern;

		while (*at && !group_len(at))
			at += element_len(at);
		if (!*at)
			continue;
		items[i] = items[--count];
		rv = expand(pattern, items, max, &count);
		items[count] = NULL;
	}
	*why = rv ? strerror(-rv) : NULL;
	return rv;
}

/* ---- sizes and durations ------------------------------------------------------------------------ */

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
		if (ckd_mul(&t->whole, t->whole, 10) || ckd_add(&t->whole, t->whole, *at - '0'))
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

/* The factor of the term's unit; 0 if that is unknown. */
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

/* As fsd_size_parse(), but `suffix` may follow the unit. */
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
	if (ckd_mul(&value, t.whole, factor) ||
	    ckd_add(&value, value, (uint64_t)(t.fraction * (double)factor)))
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
			return refuse(why, bare_unit_ms >= FSD_DAY_MS
						   ? "the unit is not one of s, min, h, d, w"
						   : "the unit is not one of ms, s, min, h, d, w");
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

/* ---- points in time ----------------------------------------------------------------------------- */

#define DIGITS "0123456789"
#define TEXT_SIZE 128
#define ZONE_NAME_SIZE 8
#define DAY_S 86400
#define EPOCH_DIGITS_MAX 11 /* reaches the year 5138; milliseconds have 13 digits */

/* A time as it was written. */
struct written {
	struct tm tm;
	int64_t fraction_ms;
	bool has_offset;
	long offset_s;			/* east of UTC */
	char zone_name[ZONE_NAME_SIZE]; /* empty: none */
};

/* ".678" or ",678", if it is there. Returns the rest. */
static const char *read_fraction(const char *text, int64_t *ms)
{
	int64_t tenths_ms = 0;

	if (*text == '.' || (*text == ',' && isdigit((unsigned char)text[1]))) {
		text++;
		for (int64_t weight = 1000; isdigit((unsigned char)*text); weight /= 10)
			tenths_ms += weight * (*text++ - '0');
	}
	*ms = (tenths_ms + 5) / 10;
	return text;
}

static int parse_epoch(const char *text, int64_t *ms, const char **why)
{
	const size_t digits = strspn(text, DIGITS);
	int64_t fraction_ms;

	if (!digits || *read_fraction(text + digits, &fraction_ms))
		return refuse(why, "a number of seconds must follow the @");
	if (digits > EPOCH_DIGITS_MAX)
		return refuse(why, "the number after the @ counts seconds, not milliseconds");
	*ms = strtoll(text, NULL, 10) * 1000 + fraction_ms;
	return 0;
}

/* The date and the time of day. Returns the rest, or NULL. */
static const char *read_calendar(const char *text, struct written *w)
{
	static const char *const formats[] =
		{"%Y-%m-%dT%H:%M:%S",	  "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M",
		 "%Y-%m-%d %H:%M",	  "%Y-%m-%d",	       "%Y/%m/%d %H:%M:%S",
		 "%Y/%m/%d %H:%M",	  "%Y/%m/%d",	       "%a %Y-%m-%d %H:%M:%S",
		 "%a, %d %b %Y %H:%M:%S", "%a %b %d %H:%M:%S"};
	const char *rest;

	/* strptime() accepts short fields, which only separators make unambiguous. */
	if (strspn(text, DIGITS) == 8 && text[8] == 'T' && strspn(text + 9, DIGITS) == 6) {
		rest = strptime(text, "%Y%m%dT%H%M%S", &w->tm);
		return rest ? read_fraction(rest, &w->fraction_ms) : NULL;
	}
	for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]); i++) {
		w->tm = (struct tm){.tm_year = -1900};
		rest = strptime(text, formats[i], &w->tm);
		if (rest)
			return strchr(formats[i], 'S') ? read_fraction(rest, &w->fraction_ms)
						       : rest;
	}
	return NULL;
}

/* +02, +0200, +2:00 or +02:00. Returns the rest, or NULL. */
static const char *read_offset(const char *text, struct written *w)
{
	const size_t digits = strspn(text + 1, DIGITS);
	char *rest;
	long hours = strtol(text + 1, &rest, 10), minutes = 0;

	if (digits == 4) {
		minutes = hours % 100;
		hours /= 100;
	} else if ((digits == 1 || digits == 2) && *rest == ':' && strspn(rest + 1, DIGITS) == 2) {
		minutes = strtol(rest + 1, &rest, 10);
	} else if (digits != 2) {
		return NULL;
	}
	if (hours > 23 || minutes > 59)
		return NULL;
	w->has_offset = true;
	w->offset_s = (*text == '-' ? -60 : 60) * (hours * 60 + minutes);
	return rest;
}

/* Reads a time zone into `w`: an offset, a name, or an offset and its name as Go prints them. Returns the rest, or NULL. */
static const char *read_zone(const char *text, struct written *w)
{
	size_t len = 0;

	text = fsd_text_skip_blanks(text);
	if (*text == '+' || *text == '-')
		text = read_offset(text, w);
	if (!text)
		return NULL;
	text = fsd_text_skip_blanks(text);
	while (isalpha((unsigned char)*text) && len < ZONE_NAME_SIZE - 1)
		w->zone_name[len++] = *text++;
	if (!strcasecmp(w->zone_name, "AM") || !strcasecmp(w->zone_name, "PM"))
		return NULL;
	if (!strcasecmp(w->zone_name, "Z") || !strcasecmp(w->zone_name, "UTC") ||
	    !strcasecmp(w->zone_name, "GMT")) {
		if (w->offset_s)
			return NULL;
		w->has_offset = true;
	}
	return text;
}

/* Finds the one instant at which local clocks show `wall`, a calendar time counted as UTC. A clock
 * change nearby makes two offsets possible: the one of the day before and the one of the day after.
 */
static int resolve_local(time_t wall, const char *zone_name, time_t *out, const char **why)
{
	unsigned found = 0;

	tzset();
	for (int side = -1; side <= 1; side += 2) {
		const time_t nearby = wall + (time_t)side * DAY_S;
		struct tm around, local;
		time_t instant;

		localtime_r(&nearby, &around);
		instant = wall - around.tm_gmtoff;
		localtime_r(&instant, &local);
		if (local.tm_gmtoff != around.tm_gmtoff || (found && instant == *out) ||
		    (zone_name[0] && strcasecmp(zone_name, local.tm_zone) != 0))
			continue;
		*out = instant;
		found++;
	}
	if (found == 1)
		return 0;
	if (found)
		return refuse(why, "a clock change repeats this local time: add an offset such as "
				   "+02:00");
	return refuse(why, zone_name[0]
				   ? "the zone name is neither UTC nor the local one: write an "
				     "offset such as +02:00"
				   : "a clock change skips this local time: add an offset such "
				     "as +02:00");
}

static int read_written(const char *text, struct written *w, const char **why)
{
	const size_t digits = strspn(text, DIGITS);
	const char *rest;

	if (digits && digits < 4 && text[digits] && strchr("-/.", text[digits]))
		return refuse(why,
			      "the order of day, month and year is ambiguous: write YYYY-MM-DD");
	rest = read_calendar(text, w);
	if (!rest)
		return refuse(why, "it does not start with a valid date, YYYY-MM-DD");
	rest = read_zone(rest, w);
	if (rest && w->tm.tm_year == -1900) /* date(1) prints the year last */
		rest = strptime(rest, " %Y", &w->tm);
	if (!rest || *rest)
		return refuse(why,
			      "the date is not followed by HH:MM:SS, of 24 hours, and a zone such "
			      "as UTC or +02:00");
	if (w->tm.tm_year < 1000 - 1900)
		return refuse(why, "the year needs four digits");
	return 0;
}

int fsd_timestamp_parse(const char *text, int64_t *ms, const char **why)
{
	struct written w = {0};
	char copy[TEXT_SIZE];
	struct tm date;
	time_t seconds = 0;

	if (snprintf(copy, sizeof(copy), "%s", text) >= (int)sizeof(copy))
		return refuse(why, "it is too long");
	text = fsd_text_trim(copy);
	if (*text == '@')
		return parse_epoch(text + 1, ms, why);
	if (read_written(text, &w, why))
		return -EINVAL;
	date = (struct tm){.tm_year = w.tm.tm_year, .tm_mon = w.tm.tm_mon, .tm_mday = w.tm.tm_mday};
	timegm(&date);
	if (date.tm_mday != w.tm.tm_mday)
		return refuse(why, "that month has no such day");
	if (w.has_offset)
		seconds = timegm(&w.tm) - w.offset_s;
	else if (resolve_local(timegm(&w.tm), w.zone_name, &seconds, why))
		return -EINVAL;
	*ms = (int64_t)seconds * 1000 + w.fraction_ms;
	return 0;
}

/* If `text` starts with `word`, in any case, returns what follows the word and its blanks. Otherwise NULL. */
static const char *after_word(const char *text, const char *word)
{
	const size_t len = strlen(word);

	return strncasecmp(text, word, len) || isalnum((unsigned char)text[len])
		       ? NULL
		       : fsd_text_skip_blanks(text + len);
}

/* Sets `*ms` to the time that lies `text` before `now_ms`. `text` is a duration with units, or "an hour". 0 or -EINVAL. */
static int parse_age(const char *text, int64_t now_ms, int64_t *ms, const char **why)
{
	const char *unit = after_word(text, "a") ? after_word(text, "a") : after_word(text, "an");
	char duration[TEXT_SIZE + 1];
	double age_ms;

	snprintf(duration, sizeof(duration), "%s%s", unit ? "1" : "", unit ? unit : text);
	if (strcasestr(duration, "month") || strcasestr(duration, "year"))
		return refuse(why, "months and years differ in length: write days, or a date");
	if (sum_terms(duration, 1, &age_ms, why))
		return -EINVAL;
	if (age_ms > (double)now_ms)
		return refuse(why, "it is before 1970");
	*ms = now_ms - (int64_t)age_ms;
	return 0;
}

/* Sets `*ms` to the time of day `text`, `days` before the day that its own zone has now. 0 or -EINVAL. */
static int parse_time_of_day(const char *text, int days, int64_t now_ms, int64_t *ms,
			     const char **why)
{
	time_t seconds = now_ms / 1000;
	char dated[2 * TEXT_SIZE];
	struct written w = {0};
	struct tm day;

	snprintf(dated, sizeof(dated), "2000-01-01 %s", text);
	if (!strchr(text, ':') || !isdigit((unsigned char)*text) || read_written(dated, &w, why))
		return refuse(why, "write the time of day as HH:MM or HH:MM:SS, of 24 hours");
	tzset();
	localtime_r(&seconds, &day);
	seconds += (w.has_offset ? w.offset_s : day.tm_gmtoff) - (time_t)days * DAY_S;
	gmtime_r(&seconds, &day);
	snprintf(dated, sizeof(dated), "%d-%d-%d %s", day.tm_year + 1900, day.tm_mon + 1,
		 day.tm_mday, text);
	if (fsd_timestamp_parse(dated, ms, why))
		return -EINVAL;
	return *ms > now_ms ? refuse(why, "today that time is still to come: write 'yesterday' "
					  "before it, or a date")
			    : 0;
}

/* Parses "today" (`days` 0) or "yesterday" (1) into `*ms`. `rest` is the text after that word. 0 or -EINVAL. */
static int parse_day(const char *rest, int days, int64_t now_ms, int64_t *ms, const char **why)
{
	if (*rest)
		return parse_time_of_day(after_word(rest, "at") ? after_word(rest, "at") : rest,
					 days, now_ms, ms, why);
	if (!days)
		return refuse(why, "'today' can mean midnight or now: add a time of day");
	return parse_age("1d", now_ms, ms, why);
}

int fsd_relative_time_parse(const char *text, int64_t now_ms, int64_t *ms, const char **why)
{
	char copy[TEXT_SIZE], *words;
	const char *rest, *unused;
	double age_ms;
	size_t len;

	if (snprintf(copy, sizeof(copy), "%s", text) >= (int)sizeof(copy))
		return -ENOENT;
	words = fsd_text_trim(copy);
	len = strlen(words);
	if (!strcasecmp(words, "now"))
		return parse_age("0s", now_ms, ms, why);
	if ((rest = after_word(words, "yesterday")))
		return parse_day(rest, 1, now_ms, ms, why);
	if ((rest = after_word(words, "today")))
		return parse_day(rest, 0, now_ms, ms, why);
	if (isdigit((unsigned char)*words) && words[strspn(words, DIGITS)] == ':')
		return parse_time_of_day(words, 0, now_ms, ms, why);
	if (len > 4 && !strcasecmp(words + len - 4, " ago")) {
		words[len - 4] = '\0';
		return parse_age(words, now_ms, ms, why);
	}
	if (*words == '-')
		return parse_age(words + 1, now_ms, ms, why);
	if (after_word(words, "last"))
		return refuse(why, "'last' names no exact time: write a date, or '7 days ago'");
	if (!sum_terms(words, 1, &age_ms, &unused))
		return refuse(why, "it is a duration: add 'ago'");
	return -ENOENT;
}
