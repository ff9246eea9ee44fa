/* See tour_results.h. */
#include "daemon/app/tour_results.h"

#include "daemon/settings.h"

json_t *fsd_tour_results(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, FSD_TOUR_SETTING, text) ? json_loads(text, 0, NULL) : NULL;
}
