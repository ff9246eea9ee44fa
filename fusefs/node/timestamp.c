#include "node/timestamp.h"

#include <ctype.h>
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include "node/text.h"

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

static int refuse(const char **why, const char *cause)
{
	*why = cause;
	return -EINVAL;
}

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

/* An offset, a name, or an offset and its name as Go prints them. Returns the rest, or NULL. */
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
