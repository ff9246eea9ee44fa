/* The value of an option, parsed and checked against its range.
 *
 * `option` is the option's name without dashes. Each function returns false after one line on stderr
 * that names the option, the value, the accepted forms and the cause. The forms are described in
 * node/quantity.h.
 */
#ifndef FUSEFS_OPTION_VALUE_H
#define FUSEFS_OPTION_VALUE_H

#include <stdbool.h>
#include <stdint.h>
#include "node/quantity.h"

struct fsd_size_range {
	uint64_t min_bytes, max_bytes;
	bool is_rate;	  /* "/s" may follow */
	bool may_be_zero; /* 0 is accepted besides the range, also as "never" or "off" */
};

struct fsd_duration_range {
	uint64_t bare_unit_ms; /* 1, FSD_SECOND_MS, FSD_MINUTE_MS, FSD_HOUR_MS or FSD_DAY_MS */
	uint64_t min_ms, max_ms;
	bool may_be_zero; /* as above */
};

bool fsd_option_size(const char *option, const char *text, const struct fsd_size_range *range,
		     uint64_t *bytes);
bool fsd_option_duration(const char *option, const char *text,
			 const struct fsd_duration_range *range, uint64_t *ms);

/* Returns 1 for yes, on, true or 1, in either case; 0 for their opposites; else -1, without a line. */
int fsd_option_boolean(const char *text);

#endif
