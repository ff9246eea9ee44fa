/* See move.h. The daemon waits a moment before each answer. */
#include "client/move.h"

#include "client/client.h"
#include "node/json.h"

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
