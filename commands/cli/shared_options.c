/* See shared_options.h. */
#include "cli/shared_options.h"

#include <inttypes.h>
#include <string.h>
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

/* The shortest timeout of any member limits the read leases of all, so neither --reads nor --role makes an exception. */
static bool take_election_timeout(json_t *values, const char *text)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = 1,
							.min_ms = FSD_ELECTION_MIN_MS,
							.max_ms = FSD_ELECTION_MAX_MS};
	constexpr uint64_t lease_ms = 400;
	uint64_t ms;

	if (!fsd_option_duration(FSD_MODE_ELECTION, text, &range, &ms))
		return false;
	if (ms < lease_ms) {
		fsd_complain("--election-timeout=%s counts as %" PRIu64
			     " ms, which read leases need",
			     text, lease_ms);
		ms = lease_ms;
	}
	return !json_object_set_new(values, FSD_MODE_ELECTION, json_sprintf("%" PRIu64, ms));
}

bool fsd_shared_option_take(int option, const char *text, json_t *values)
{
	switch (option) {
	case FSD_OPT_MODE:
		return take_choice(values, "mode", strcasecmp(text, "any") ? text : "all",
				   (const char *[]){"all", "single", NULL});
	case FSD_OPT_LOCKS:
		return take_choice(values, FSD_MODE_LOCKS, text,
				   (const char *[]){"node", "cluster", NULL});
	case FSD_OPT_FOLLOW_WRITER:
		return take_switch(values, FSD_MODE_FOLLOW, text);
	case FSD_OPT_XATTRS:
		return take_switch(values, FSD_MODE_XATTRS, text);
	case FSD_OPT_ELECTION_TIMEOUT:
		return take_election_timeout(values, text);
	default:
		return false;
	}
}

bool fsd_shared_options_are_single(const json_t *values)
{
	return fsd_says_at(values, "mode", "single") || fsd_says_at(values, FSD_MODE_FOLLOW, "off");
}

bool fsd_shared_options_expand(json_t *values, const char *config)
{
	const char *mode = fsd_string_at(values, "mode");
	const char *follow = mode && !strcmp(mode, "single") ? "off" : "on";

	if (mode && fsd_at(values, FSD_MODE_FOLLOW) &&
	    !fsd_says_at(values, FSD_MODE_FOLLOW, follow)) {
		fsd_complain("--mode=%s contradicts --follow-writer=%s: remove one of them%s%s",
			     mode, fsd_text_at(values, FSD_MODE_FOLLOW),
			     config ? " from the command line or from " : "", config ? config : "");
		return false;
	}
	if (mode)
		json_object_set_new(values, FSD_MODE_FOLLOW, json_string(follow));
	if (fsd_says_at(values, FSD_MODE_FOLLOW, "on"))
		json_object_set_new(values, FSD_MODE_LOCKS, json_string("cluster"));
	json_object_del(values, "mode");
	return true;
}
