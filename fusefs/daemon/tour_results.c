/* See tour_results.h. */
#include "daemon/tour_results.h"

#include "conditions/inquiry.h"
#include "daemon/settings.h"
#include "node/values.h"

json_t *fsd_tour_results(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, FSD_TOUR_SETTING, text) ? json_loads(text, 0, NULL) : NULL;
}

bool fsd_tour_visit_has_failed(const json_t *results, uint64_t node)
{
	json_auto_t *id = fsd_hex_json(8, node);

	return json_object_get(fsd_at(results, "failed"), json_string_value(id));
}
