#include "cli/catching_up.h"

#include <string.h>
#include "node/values.h"

static uint64_t number_of(const json_t *object, const char *key)
{
	return fsd_number_of(json_object_get(object, key));
}

static void show(struct fsd_progress *p, const char *doing, const char *unit, uint64_t done,
		 uint64_t total)
{
	if (total)
		fsd_progress_set(p, doing, unit, done, total);
}

void fsd_catching_up_show(struct fsd_progress *p, const json_t *status)
{
	const char *state = json_string_value(json_object_get(status, "state"));
	const json_t *fetch = json_object_get(status, "fetch");

	if (!state)
		return;
	if (!strcmp(state, "catching up"))
		show(p, "catching up", "entries", number_of(status, "applied_index"),
		     number_of(status, "commit_index"));
	else if (!strcmp(state, "fetching") && number_of(fetch, "of_bytes"))
		show(p, "snapshot transfer", NULL, number_of(fetch, "compared_bytes"),
		     number_of(fetch, "of_bytes"));
	else if (!strcmp(state, "fetching")) /* release 0.1.0 reports no size */
		show(p, "snapshot transfer", "files", number_of(fetch, "files"),
		     number_of(fetch, "of_files"));
}
