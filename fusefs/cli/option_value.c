#include "cli/option_value.h"

#include <strings.h>
#include "cli/cli.h"

static bool means_never(const char *text)
{
	return !strcasecmp(text, "never") || !strcasecmp(text, "off");
}

/* NULL: the value lies in the range. */
static const char *range_error(uint64_t value, uint64_t min, uint64_t max, bool may_be_zero)
{
	if (value < min && (value || !may_be_zero))
		return "it is too small";
	return value > max ? "it is too large" : NULL;
}

bool fsd_option_size(const char *option, const char *text, const struct fsd_size_range *range,
		     uint64_t *bytes)
{
	char min[FSD_QUANTITY_SIZE], max[FSD_QUANTITY_SIZE];
	const char *why = NULL;
	uint64_t value = 0;

	if (!(range->may_be_zero && means_never(text)) &&
	    !(range->is_rate ? fsd_rate_parse : fsd_size_parse)(text, &value, &why))
		why = range_error(value, range->min_bytes, range->max_bytes, range->may_be_zero);
	if (why) {
		fsd_complain("--%s %s: give a size%s from %s to %s%s, for example 64M (%s)", option,
			     text, range->is_rate ? " per second" : "",
			     fsd_size_text(range->min_bytes, min),
			     fsd_size_text(range->max_bytes, max),
			     range->may_be_zero ? " or 0" : "", why);
		return false;
	}
	*bytes = value;
	return true;
}

static const char *unit_name(uint64_t unit_ms)
{
	switch (unit_ms) {
	case FSD_DAY_MS:
		return "days";
	case FSD_HOUR_MS:
		return "hours";
	case FSD_MINUTE_MS:
		return "minutes";
	case FSD_SECOND_MS:
		return "seconds";
	default:
		return "milliseconds";
	}
}

bool fsd_option_duration(const char *option, const char *text,
			 const struct fsd_duration_range *range, uint64_t *ms)
{
	char min[FSD_QUANTITY_SIZE], max[FSD_QUANTITY_SIZE];
	const char *why = NULL;
	uint64_t value = 0;

	if (!(range->may_be_zero && means_never(text)) &&
	    !fsd_duration_parse(text, range->bare_unit_ms, &value, &why))
		why = range_error(value, range->min_ms, range->max_ms, range->may_be_zero);
	if (why) {
		fsd_complain(
			"--%s %s: give a number of %s, or a number with a unit, from %s to %s%s "
			"(%s)",
			option, text, unit_name(range->bare_unit_ms),
			fsd_duration_text(range->min_ms, min),
			fsd_duration_text(range->max_ms, max), range->may_be_zero ? " or 0" : "",
			why);
		return false;
	}
	*ms = value;
	return true;
}

int fsd_option_boolean(const char *text)
{
	static const char *const words[] = {"no", "yes", "off", "on", "false", "true", "0", "1"};

	for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
		if (!strcasecmp(text, words[i]))
			return (int)(i % 2);
	return -1;
}
