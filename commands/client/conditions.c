/* See conditions.h. */
#include "client/conditions.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include "base/text.h"
#include "base/version.h"
#include "client/client.h"
#include "client/members.h"
#include "conditions/labels.h"

/* Is the daemon of that status older than this program? */
static bool is_older(const json_t *status)
{
	return strverscmp(FSD_VERSION, fsd_text_at(status, "program_version")) > 0;
}

json_t *fsd_conditions_of(json_t *status, const char *mountpoint)
{
	if (status && !fsd_at(status, "conditions")) {
		fsd_conditions_judge(status, mountpoint);
	} else if (status && is_older(status)) {
		/* Only this program can find the notice "daemon-older". */
		json_auto_t *judged = json_copy(status);

		fsd_conditions_judge(judged, mountpoint);
		json_object_set(status, "notices", fsd_at(judged, "notices"));
	}
	return fsd_at(status, "conditions");
}

json_t *fsd_conditions_failure(const json_t *status, enum fsd_check check)
{
	for (const struct fsd_condition *row = fsd_conditions; row->name; row++) {
		json_t *entry =
			fsd_conditions_find(status, row->name,
					    row->scope == FSD_OF_NODE ? fsd_text_at(status, "node")
								      : NULL);

		if (entry && row->code && row->check == check)
			return entry;
	}
	return NULL;
}

json_t *fsd_conditions_worst(const json_t *list)
{
	/* An outage matters more than the lost machine that the table lists before it. */
	FSD_EACH(entry, list)
		if (fsd_says_at(entry, "name", "application-down"))
			return entry;
	return json_array_get(list, 0);
}

json_t *fsd_conditions_blocker(const json_t *status)
{
	const bool lacks_voters = fsd_conditions_find(status, "majority-at-risk", NULL);

	/* The table has each cause before its effect. */
	for (const struct fsd_condition *row = fsd_conditions; row->name; row++)
		FSD_EACH(entry, fsd_at(status, "conditions"))
			if (fsd_says_at(entry, "name", row->name) &&
			    (fsd_flag_at(entry, "blocks_failover") ||
			     (lacks_voters && row->effect == FSD_DISABLES_NODE)))
				return entry;
	return NULL;
}

const char *fsd_condition_message(const json_t *status, const json_t *entry,
				  char line[FSD_SHOWN_SIZE])
{
	const bool is_told =
		fsd_says_at(entry, "scope", "node") && !fsd_condition_is_own(status, entry);
	json_auto_t *where = fsd_label_addresses(status, fsd_text_at(entry, "address"));
	char text[FSD_SHOWN_SIZE];

	snprintf(text, sizeof(text), "%s%s%s%s", is_told ? "on " : "",
		 is_told && where ? json_string_value(where) : "", is_told ? ": " : "",
		 fsd_text_at(entry, "message"));
	fsd_unescape(text);
	return fsd_shown(text, line);
}

const char *fsd_condition_line(const json_t *status, const json_t *entry, char line[FSD_SHOWN_SIZE])
{
	char remedy[FSD_SHOWN_SIZE];

	fsd_condition_message(status, entry, line);
	fsd_text_append(line, FSD_SHOWN_SIZE, ": %s",
			fsd_client_text((json_t *)entry, "remedy", remedy));
	return line;
}

const char *fsd_age_text(uint64_t since, char out[FSD_QUANTITY_SIZE])
{
	static const struct {
		unsigned seconds;
		const char *name;
	} units[] = {{24 * 3600, "days"}, {3600, "h"}, {60, "min"}, {1, "s"}};
	const uint64_t now = (uint64_t)time(NULL), age_s = now > since ? now - since : 0;
	size_t i = 0;

	while (units[i].seconds > 1 && age_s / units[i].seconds < 2)
		i++;
	snprintf(out, FSD_QUANTITY_SIZE, "%" PRIu64 " %s", age_s / units[i].seconds, units[i].name);
	return out;
}

void fsd_condition_print(const json_t *status, json_t *entry)
{
	const bool is_elsewhere =
		fsd_text_at(entry, "node")[0] && !fsd_condition_is_own(status, entry);
	char text[FSD_SHOWN_SIZE];

	fsd_client_text(entry, "severity", text);
	for (char *c = text; *c; c++)
		*c = (char)toupper((unsigned char)*c);
	printf("%-8s ", text);
	fputs(fsd_client_text(entry, "name", text), stdout);
	if (fsd_text_at(entry, "node")[0])
		printf(" on %s", is_elsewhere ? FSD_MEMBER_SHOWN(status, entry) : "this node");
	if (fsd_number_at(entry, "since"))
		printf(", for %s", fsd_age_text(fsd_number_at(entry, "since"), text));
	printf("\n         %s", fsd_client_text(entry, "message", text));
	printf(": %s\n", fsd_client_text(entry, "remedy", text));
	if (fsd_text_at(entry, "command")[0])
		printf("         run%s: %s\n", is_elsewhere ? " there" : "",
		       fsd_client_text(entry, "command", text));
	FSD_EACH(machine, fsd_at(entry, "machines"))
		printf("         %s\n", fsd_client_text(machine, "message", text));
}
