/* dqlitefs events MOUNTPOINT [--recent] [--json]: what happens, a line each.
 *
 * The daemon is asked again and again for what is new (monitor/events.h). So it never waits for whoever reads the lines.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>
#include "cli/command.h"
#include "client/cli.h"
#include "client/client.h"

#define PAUSE_US 200000
#define PATIENCE_MS 3000 /* until a line reports that the daemon is silent */

static void print(json_t *event, bool as_json)
{
	char time[FSD_SHOWN_SIZE], kind[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];

	if (as_json) {
		json_dumpf(event, stdout, JSON_COMPACT | JSON_ENSURE_ASCII);
		putchar('\n');
	} else {
		printf("%s  %-18s %s\n", fsd_client_text(event, "time", time),
		       fsd_client_text(event, "kind", kind), fsd_client_text(event, "text", text));
	}
}

/* Waits for a paused daemon. Consumes the request. Returns NULL when the daemon has ended. */
static json_t *ask_patiently(struct fsd_query *q, json_t *request)
{
	json_t *answer = fsd_query_ask(q, json_incref(request));

	if (fsd_query_is_overdue(q))
		fsd_complain("the daemon does not answer: waiting for it");
	while (fsd_query_is_overdue(q)) {
		usleep(PAUSE_US);
		answer = fsd_query_ask(q, json_incref(request));
	}
	json_decref(request);
	return answer;
}

/* Until the daemon ends, or whoever reads does. */
static int follow(struct fsd_query *q, bool recent, bool as_json)
{
	json_t *request = json_pack("{s:s}", "command", "events"), *answer, *event;
	size_t i;

	if (recent)
		json_object_set_new(request, "after", json_integer(0));
	answer = fsd_query_call(q, request);
	if (!answer)
		return FSD_EXIT_FAILED;
	fsd_query_set_patience(q, PATIENCE_MS);
	while (answer) {
		const uint64_t missed = fsd_number_of(json_object_get(answer, "missed"));

		if (missed && !recent)
			fsd_complain("%" PRIu64
				     " events were lost because the output was read too slowly",
				     missed);
		recent = false;
		json_array_foreach(json_object_get(answer, "events"), i, event)
			print(event, as_json);
		request = json_pack("{s:s, s:O}", "command", "events", "after",
				    json_object_get(answer, "last"));
		json_decref(answer);
		if (fflush(stdout)) {
			json_decref(request);
			return FSD_EXIT_FAILED;
		}
		usleep(PAUSE_US);
		answer = ask_patiently(q, request);
	}
	fsd_complain("the daemon has stopped or does not answer");
	return FSD_EXIT_FAILED;
}

int fsd_cmd_events(int argc, char **argv)
{
	bool recent = false, as_json = false;
	struct fsd_query query;
	const char *mountpoint;
	int c, code;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		recent |= c == FSD_OPT_RECENT;
		as_json |= c == FSD_OPT_JSON;
	}
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (fsd_query_open(&query, mountpoint))
		return FSD_EXIT_FAILED;
	code = follow(&query, recent, as_json);
	fsd_query_close(&query);
	return code;
}
