/* See shared_options.h. */
#include "cli/shared_options.h"

#include <inttypes.h>
#include <strings.h>
#include "base/json.h"
#include "base/mode_values.h"
#include "base/text.h"
#include "cli/command.h"
#include "client/cli.h"

/* `choices` ends with NULL. */
static bool take_choice(json_t *values, const char *name, const char *text,
			const char *const *choices)
{
	char list[64] = "";

	for (; *choices; choices++) {
		if (!strcasecmp(text, *choices))
			return !json_object_set_new(values, name, json_string(*choices));
		FSD_APPEND(list, "%s%s", list[0] ? ", " : "", *choices);
	}
	fsd_complain("--%s=%s is not one of %s", name, text, list);
	return false;
}

static bool take_switch(json_t *values, const char *name, const char *text)
{
	const char *const words[] = {"on", "off", NULL};
	const int is_on = text ? fsd_option_boolean(text) : 1;

	return take_choice(values, name, is_on < 0 ? text : words[!is_on], words);
}

bool fsd_shared_option_take(int option, const char *text, json_t *values)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = 1,
							.min_ms = FSD_ELECTION_MIN_MS,
							.max_ms = FSD_ELECTION_MAX_MS};
	uint64_t ms;

	switch (option) {
	case FSD_OPT_MODE:
		return take_choice(values, "mode", text,
				   (const char *[]){"single", "all", "any", NULL});
	case FSD_OPT_LOCKS:
		return take_choice(values, FSD_MODE_LOCKS, text,
				   (const char *[]){"node", "cluster", NULL});
	case FSD_OPT_FOLLOW_WRITER:
		return take_switch(values, FSD_MODE_FOLLOW, text);
	case FSD_OPT_XATTRS:
		return take_switch(values, FSD_MODE_XATTRS, text);
	case FSD_OPT_ELECTION_TIMEOUT:
		return fsd_option_duration(FSD_MODE_ELECTION, text, &range, &ms) &&
		       !json_object_set_new(values, FSD_MODE_ELECTION,
					    json_sprintf("%" PRIu64, ms));
	default:
		return false;
	}
}

bool fsd_shared_options_expand(json_t *values, const char *config)
{
	const bool is_single = fsd_says_at(values, "mode", "single");
	const char *locks = fsd_says_at(values, "mode", "all") ? "cluster" : "node";
	json_auto_t *meant = json_pack("{s:s, s:s*}", FSD_MODE_FOLLOW, is_single ? "off" : "on",
				       FSD_MODE_LOCKS, is_single ? NULL : locks);

	if (!fsd_at(values, "mode"))
		return true;
	for (const char *const *name = fsd_mode_names; *name; name++) {
		if (!fsd_mode_conflicts_in(values, meant, *name))
			continue;
		fsd_complain("--mode=%s contradicts --%s=%s: remove one of them%s%s",
			     fsd_text_at(values, "mode"), *name, fsd_text_at(values, *name),
			     config ? " from the command line or from " : "", config ? config : "");
		return false;
	}
	json_object_del(values, "mode");
	return !json_object_update(values, meant);
}
