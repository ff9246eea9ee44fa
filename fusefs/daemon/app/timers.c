/* See timers.h. */
#include "daemon/app/timers.h"

#include "base/json.h"
#include "base/values.h"
#include "daemon/settings.h"

#define TIMERS "timers" /* the setting */

json_t *fsd_timers_answer(struct fsd *fs, const json_t *request)
{
	const char *given = fsd_string_at(request, "value");
	const int rv = given ? fsd_setting_set(fs, TIMERS, given) : 0;
	char value[FSD_SETTING_SIZE];

	if (rv)
		return json_pack("{s:s}", "error", fsd_setting_strerror(rv));
	fsd_setting_get(fs, TIMERS, value);
	return json_pack("{s:o}", "value", fsd_bytes_json(value));
}
