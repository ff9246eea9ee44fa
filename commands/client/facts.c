/* See facts.h. */
#include "client/facts.h"

bool fsd_facts_report(struct fsd_query *q, const char *topic, json_t *value, uint64_t valid_ms)
{
	json_auto_t *answer = fsd_query_ask(q, json_pack("{s:s, s:s, s:O?, s:o}", "command",
							 "facts", "topic", topic, "value", value,
							 "valid_ms", fsd_number_json(valid_ms)));

	return answer && !json_object_get(answer, "error");
}

json_t *fsd_facts_recall(struct fsd_query *q, const char *topic)
{
	json_auto_t *answer =
		fsd_query_ask(q, json_pack("{s:s, s:s}", "command", "facts", "topic", topic));

	return json_incref(json_object_get(answer, "last"));
}
