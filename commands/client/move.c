/* See move.h. The daemon waits a moment before each answer. */
#include "client/move.h"

#include <unistd.h>
#include "base/json.h"
#include "client/client.h"

#define LOOK_US 50000
#define CALL_MS 3000

json_t *fsd_client_move(const char *data, json_t *request)
{
	static const char *const awaited_of[] = {"the application to stop", "the --claim command"};
	json_t *answer;

	json_object_set_new(request, "repeats", json_true());
	for (const char *told = NULL, *awaited;; told = awaited) {
		answer = fsd_client_call(data, json_incref(request));
		if (!json_object_get(answer, "stopping"))
			break;
		json_object_update(request, answer);
		awaited = awaited_of[fsd_flag_at(answer, "claiming")];
		json_decref(answer);
		if (awaited != told)
			fsd_complain("waiting for %s", awaited);
	}
	json_decref(request);
	return answer;
}

json_t *fsd_client_try_claim(struct fsd_query *q, const char *leader, const char *to)
{
	for (;; usleep(LOOK_US)) {
		json_t *request =
			json_pack("{s:s, s:{s:s, s:s*}, s:s, s:i}", "command", "call", "call",
				  "name", "claim", "to", to, "only", leader, "wait_ms", CALL_MS);
		json_auto_t *answer = fsd_query_call(q, request);
		json_t *reply = json_object_get(fsd_at(answer, "replies"), leader);

		if (!fsd_flag_at(reply, "is_pending"))
			return reply || !answer ? json_incref(reply) : json_object();
	}
}
