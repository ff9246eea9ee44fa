/* See warnings.h. */
#include "setup/base/warnings.h"

#include <stdio.h>
#include <string.h>
#include "setup/base/result.h"
#include "setup/base/say.h"

static struct warning {
	struct warning *next;
	const char *text;
	const char *machines; /* the other ones, each after a blank and before a comma; or NULL */
	bool is_here, is_printed;
} * warnings;

void fsd_warnings_add(const char *machine, const char *text)
{
	const char *entry = fsd_setup_text(" %s,", machine ? machine : "");
	struct warning **at = &warnings;

	for (; *at; at = &(*at)->next) {
		if (strcmp((*at)->text, text) != 0)
			continue;
		if (machine ? (*at)->machines && strstr((*at)->machines, entry) : (*at)->is_here)
			return;
		if (!(*at)->is_printed)
			break;
	}
	if (!*at)
		*at = fsd_setup_memory(sizeof(**at));
	(*at)->text = fsd_setup_text("%s", text);
	(*at)->is_here |= !machine;
	if (machine)
		(*at)->machines =
			fsd_setup_text("%s%s", (*at)->machines ? (*at)->machines : "", entry);
}

static const char *with_machines(const struct warning *w)
{
	if (!w->machines)
		return w->text;
	return fsd_setup_text("%s%.*s: %s", w->is_here ? "here and on" : "on",
			      (int)strlen(w->machines) - 1, w->machines, w->text);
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
