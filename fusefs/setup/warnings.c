/* See warnings.h. */
#include "setup/warnings.h"

#include <stdio.h>
#include <string.h>
#include "setup/places.h"
#include "setup/result.h"
#include "setup/say.h"

static struct warning {
	struct warning *next;
	const char *text;
	const char *machines; /* the other ones, as lines; or NULL */
	bool is_here, is_printed;
} * warnings;

void fsd_warnings_add(const char *machine, const char *text)
{
	struct warning **at = &warnings;

	for (; *at; at = &(*at)->next) {
		if (strcmp((*at)->text, text) != 0)
			continue;
		if (machine ? fsd_places_has((*at)->machines, machine) : (*at)->is_here)
			return;
		if (!(*at)->is_printed)
			break;
	}
	if (!*at)
		*at = fsd_setup_memory(sizeof(**at));
	(*at)->text = text;
	(*at)->is_here |= !machine;
	(*at)->machines = fsd_places_join((*at)->machines, machine);
}

static const char *with_machines(const struct warning *w)
{
	const char *where = w->is_here ? "here and on" : "on";

	if (!w->machines)
		return w->text;
	for (const char *const *name = fsd_places_split(w->machines); *name; name++)
		where = fsd_setup_text("%s %s%c", where, *name, name[1] ? ',' : ':');
	return fsd_setup_text("%s %s", where, w->text);
}

void fsd_warnings_print(bool repeats)
{
	const char *gap = "\n";

	for (struct warning *w = warnings; w; w = w->next) {
		if (!w->is_printed)
			fsd_result_add("warnings", with_machines(w));
		if (!w->is_printed || repeats) {
			printf("%sWarning: %s\n", gap, with_machines(w));
			gap = "";
		}
		w->is_printed = true;
	}
	fflush(stdout);
}
