/* See tours.h. */
#include "client/tours.h"

#include <stdio.h>
#include <unistd.h>
#include "base/json.h"
#include "client/facts.h"

#define TOPIC "tour"
#define PROGRESS_MS 5000
#define PROGRESS_VALID_MS 30000
#define PATIENCE_MS 15000 /* for an election */
#define PAUSE_US 200000

void fsd_tours_report_progress(struct fsd_query *q)
{
	static uint64_t next_ms;
	json_auto_t *fact = NULL;

	if (rlog_clock_ms() < next_ms)
		return;
	next_ms = rlog_clock_ms() + PROGRESS_MS;
	fact = json_pack("{s:b}", "under_way", 1);
	fsd_facts_report(q, TOPIC, fact, PROGRESS_VALID_MS);
}

static json_t *cause_json(const char *failure)
{
	return failure ? fsd_bytes_json(failure) : json_null();
}

static json_t *request_for(const struct fsd_tour_result *result)
{
	json_t *visits = json_object();

	for (size_t i = 0; i < result->visit_count; i++)
		json_object_set_new(visits, result->visits[i].node,
				    cause_json(result->visits[i].failure));
	return json_pack("{s:s, s:o, s:b, s:o, s:b, s:b, s:s?, s:s?}", "command", "record_tour",
			 "visits", visits, "is_tour", (int)result->is_tour, "cause",
			 cause_json(result->failure), "partial", (int)result->is_partial, "depends",
			 (int)result->depends, "reach", result->reach, "name", result->name);
}

bool fsd_tours_record(struct fsd_query *q, const struct fsd_tour_result *result,
		      char error[FSD_SHOWN_SIZE])
{
	const uint64_t until_ms = rlog_clock_ms() + PATIENCE_MS;
	json_auto_t *answer = fsd_query_ask(q, request_for(result));

	while (fsd_flag_at(answer, "may_retry") && rlog_clock_ms() < until_ms) {
		usleep(PAUSE_US);
		json_decref(answer);
		answer = fsd_query_ask(q, request_for(result));
	}
	if (!answer) {
		snprintf(error, FSD_SHOWN_SIZE, "%s", fsd_query_why_silent(q));
		return false;
	}
	fsd_facts_report(q, TOPIC, NULL, 0);
	fsd_client_text(answer, "error", error);
	return !json_object_get(answer, "error");
}
