/* See plan.h. */
#include "setup/plan.h"

#include <string.h>
#include "node/escape.h"
#include "scope.h"
#include "setup/say.h"

static const char *const names[FSD_PLAN_KEYS] = {
	[FSD_PLAN_ID] = "id",
	[FSD_PLAN_DIRECTORY] = "directory",
	[FSD_PLAN_LINK] = "link",
	[FSD_PLAN_SERVICE] = "service",
	[FSD_PLAN_CONTAINER] = "container",
	[FSD_PLAN_COMPOSE] = "compose",
	[FSD_PLAN_ENGINE] = "engine",
	[FSD_PLAN_TRAITS] = "traits",
	[FSD_PLAN_USER] = "user",
	[FSD_PLAN_OWNERS] = "owners",
	[FSD_PLAN_MODE] = "mode",
	[FSD_PLAN_ELECTION_TIMEOUT] = "election-timeout",
	[FSD_PLAN_HEALTH] = "health",
	[FSD_PLAN_HEALTH_INTERVAL] = "health-interval",
	[FSD_PLAN_HEALTH_TIMEOUT] = "health-timeout",
	[FSD_PLAN_HEALTH_RETRIES] = "health-retries",
	[FSD_PLAN_HEALTH_START_PERIOD] = "health-start-period",
	[FSD_PLAN_FAILOVER_AFTER] = "failover-after",
	[FSD_PLAN_ADDRESS] = "address",
	[FSD_PLAN_ARCHIVE] = "archive",
	[FSD_PLAN_ARCHIVE_COMMAND] = "archive-command",
	[FSD_PLAN_ARCHIVE_LIST] = "archive-list",
	[FSD_PLAN_ARCHIVE_DELETE] = "archive-delete",
	[FSD_PLAN_ARCHIVE_KEEP] = "archive-keep",
	[FSD_PLAN_NOTIFY] = "notify",
	[FSD_PLAN_DIRECTORIES] = "directories",
	[FSD_PLAN_LEAVE] = "leave",
	[FSD_PLAN_MOUNT_OPTION] = "mount-option",
	[FSD_PLAN_REVISION] = "changed",
	[FSD_PLAN_MACHINES] = "machines",
	[FSD_PLAN_LISTEN] = "listen",
	[FSD_PLAN_ADVERTISE] = "advertise",
	[FSD_PLAN_HTTP] = "http",
	[FSD_PLAN_DATA] = "data",
	[FSD_PLAN_ROLE] = "role",
	[FSD_PLAN_COMMIT_INTERVAL] = "commit-interval",
	[FSD_PLAN_ID_MAP] = "id-map",
	[FSD_PLAN_JOIN] = "join",
	[FSD_PLAN_DATABASES] = "databases",
	[FSD_PLAN_STAGE] = "stage",
	[FSD_PLAN_MACHINE] = "machine",
	[FSD_PLAN_TIEBREAKER] = "tiebreaker",
	[FSD_PLAN_THEIR_DATA] = "their-data",
	[FSD_PLAN_APPLYING] = "applying",
	[FSD_PLAN_WAS_RUNNING] = "was-running",
	[FSD_PLAN_WAS_RETIRED] = "was-retired",
	[FSD_PLAN_ORIGINAL] = "original",
	[FSD_PLAN_EXPORT] = "export",
	[FSD_PLAN_BOUND] = "bound",
	[FSD_PLAN_ASIDE] = "aside",
	[FSD_PLAN_IMPORTED] = "imported",
	[FSD_PLAN_PAUSED] = "paused",
	[FSD_PLAN_ARCHIVED] = "archived",
	[FSD_PLAN_NODE_SUM] = "node-checksum",
	[FSD_PLAN_RUN_SUM] = "run-checksum",
	[FSD_PLAN_ADDRESS_SUM] = "address-checksum",
	[FSD_PLAN_ARCHIVE_SUM] = "archive-checksum",
	[FSD_PLAN_NOTIFY_SUM] = "notify-checksum",
};

const char *fsd_plan_name(enum fsd_plan_key key)
{
	return names[key];
}

bool fsd_plan_says(const struct fsd_plan *plan, enum fsd_plan_key key, const char *text)
{
	return plan->of[key] && text ? !strcmp(plan->of[key], text) : plan->of[key] == text;
}

bool fsd_plan_is_text(const char *text)
{
	AUTO_FREE char *shown = fsd_escaped(FSD_FOR_PEOPLE, text);
	size_t len = 0;

	for (; *text; text++)
		len += *text == '\\' ? 2 : 1;
	return shown && strlen(shown) == len;
}

json_t *fsd_plan_json(const struct fsd_plan *plan, unsigned count)
{
	json_t *object = json_object();

	for (unsigned key = 0; key < count; key++)
		if (plan->of[key] &&
		    json_object_set_new(object, names[key], json_string(plan->of[key])))
			abort(); /* all values are texts, so memory has run out */
	return object;
}

static bool is_valid(enum fsd_plan_key key, const char *value)
{
	char *copy = fsd_setup_text("%s", value);

	for (char *end;
	     (key == FSD_PLAN_MOUNT_OPTION || key == FSD_PLAN_DIRECTORIES || key == FSD_PLAN_LINK ||
	      key == FSD_PLAN_LEAVE || (key >= FSD_PLAN_BOUND && key <= FSD_PLAN_IMPORTED) ||
	      key == FSD_PLAN_OWNERS || key == FSD_PLAN_ID_MAP || key == FSD_PLAN_SERVICE ||
	      key == FSD_PLAN_CONTAINER || key == FSD_PLAN_TRAITS || key == FSD_PLAN_DATABASES) &&
	     (end = strchr(copy, '\n'));)
		*end = ' ';
	return fsd_plan_is_text(copy);
}

bool fsd_plan_of_json(const json_t *object, unsigned count, struct fsd_plan *out)
{
	*out = (struct fsd_plan){0};
	for (unsigned key = 0; key < count; key++) {
		const json_t *value = json_object_get(object, names[key]);

		if (!value)
			continue;
		if (!json_is_string(value) || !is_valid(key, json_string_value(value)))
			return false;
		out->of[key] = fsd_setup_text("%s", json_string_value(value));
	}
	return out->of[FSD_PLAN_ID] && out->of[FSD_PLAN_MODE] && out->of[FSD_PLAN_DIRECTORY] &&
	       out->of[FSD_PLAN_DIRECTORY][0] == '/';
}
