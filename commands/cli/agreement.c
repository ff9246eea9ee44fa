/* See agreement.h. */
#include "cli/agreement.h"

#include <unistd.h>
#include "client/client.h"

#define PATIENCE_MS 5000
#define PAUSE_US 20000

bool fsd_agreement_was_heard(const json_t *member)
{
	return json_string_length(json_object_get(member, "version")) > 0;
}

static bool is_settled(const json_t *member)
{
	return fsd_flag_at(member, "has_policy");
}

/* Does `condition` hold for every member of the answer? False if it lists none, as on a node that has just joined. */
static bool holds_for_all(const json_t *answer, bool (*condition)(const json_t *member))
{
	const json_t *members = json_object_get(answer, "members");

	for (size_t i = 0; i < json_array_size(members); i++)
		if (!condition(json_array_get(members, i)))
			return false;
	return json_array_size(members) > 0;
}

static json_t *ask_until(const char *data, json_t *request, bool (*condition)(const json_t *member))
{
	const uint64_t until_ms = rlog_clock_ms() + PATIENCE_MS;
	json_t *answer = fsd_client_call(data, request);

	while (answer && !holds_for_all(answer, condition) && rlog_clock_ms() < until_ms) {
		json_decref(answer);
		usleep(PAUSE_US);
		answer = fsd_client_call(data, json_pack("{s:s}", "command", "policy"));
	}
	if (!answer || json_array_size(json_object_get(answer, "members")))
		return answer;
	fsd_complain("this node does not know the members yet: run 'dqlitefs wait', and try again");
	json_decref(answer);
	return NULL;
}

json_t *fsd_agreement_reach(const char *data, json_t *request)
{
	return ask_until(data, request, is_settled);
}

json_t *fsd_agreement_survey(const char *data)
{
	return ask_until(data, json_pack("{s:s}", "command", "policy"), fsd_agreement_was_heard);
}

bool fsd_agreement_is_complete(json_t *answer)
{
	const json_t *members = json_object_get(answer, "members");
	char address[FSD_SHOWN_SIZE];

	FSD_EACH(member, members)
		if (!is_settled(member))
			fsd_complain(
				"this node has stored the change, but %s has not confirmed it: "
				"that member gets it when it is back; repeat the command then",
				fsd_client_text(member, "address", address));
	return holds_for_all(answer, is_settled);
}
