/* See tours.h. */
#include "daemon/app/tours.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include "base/escape.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "daemon/app/run_history.h"
#include "daemon/app/tour_results.h"
#include "daemon/settings.h"
#include "scope.h"

#define CAUSE_BYTES 256

/* The setting as a new object, without the members that were removed. */
static json_t *load(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *stored = fsd_tour_results(fs);
	json_t *failed = json_object();

	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *id = fsd_hex_json(8, status->members[i].id);
		const char *node = json_string_value(id);

		json_object_set(failed, node, json_object_get(fsd_at(stored, "failed"), node));
	}
	return json_pack("{s:O?, s:o, s:O*}", "last", fsd_at(stored, "last"), "failed", failed,
			 "partial_at", fsd_at(stored, "partial_at"));
}

/* ---- the status --------------------------------------------------------------------------------- */

static json_t *time_or_null(uint64_t at)
{
	return at ? fsd_number_json(at) : json_null();
}

static json_t *machines_json(const struct fsd *fs, const struct rlog_status *status,
			     const json_t *failed)
{
	json_auto_t *history = fsd_run_history_json(fs, status);
	json_t *list = json_array();

	for (const struct rlog_member *m = status->members;
	     m < status->members + status->member_count; m++) {
		json_auto_t *id = fsd_hex_json(8, m->id);
		const json_t *ran = json_object_get(history, json_string_value(id));

		if (m->profile.is_tiebreaker)
			continue;
		json_array_append_new(list,
				      json_pack("{s:O, s:o, s:o, s:b, s:O?}", "node", id, "address",
						fsd_bytes_json(m->address), "last_ran",
						time_or_null(fsd_number_of(ran)), "never_ran", !ran,
						"failed_visit",
						json_object_get(failed, json_string_value(id))));
	}
	return list;
}

json_t *fsd_tours_json(const struct fsd *fs, const struct rlog_status *status, json_t *facts)
{
	json_auto_t *known = load(fs, status);
	const uint64_t tried_at =
		MAX(fsd_number_at(known, "last.at"), fsd_number_at(known, "partial_at"));
	json_t *its, *schedule = NULL;
	uint64_t due = 0;
	bool is_under_way = false;
	const char *node;

	json_object_foreach(facts, node, its)
	{
		const json_t *drill = fsd_at(its, "options.drill");
		const uint64_t its_due = MAX(fsd_number_at(drill, "since"), tried_at) +
					 fsd_number_at(drill, "within_s");

		is_under_way |= fsd_flag_at(its, "tour.under_way");
		if (fsd_number_at(drill, "within_s") && (!due || its_due < due)) {
			due = its_due;
			schedule = fsd_at(drill, "schedule");
		}
	}
	return json_pack("{s:O?, s:O?, s:o, s:b, s:b, s:o}", "last", fsd_at(known, "last"),
			 "schedule", schedule, "due", time_or_null(due), "overdue",
			 due && (uint64_t)time(NULL) > due && !is_under_way, "under_way",
			 (int)is_under_way, "machines",
			 machines_json(fs, status, fsd_at(known, "failed")));
}

/* ---- recording ---------------------------------------------------------------------------------- */

/* Cuts the "cause" of `result` to fewer than `size` bytes, between two characters. */
static void shorten_cause(json_t *result, size_t size)
{
	AUTO_FREE char *bytes = fsd_bytes_of(fsd_at(result, "cause"));
	char text[CAUSE_BYTES];

	if (!bytes || strlen(fsd_text_at(result, "cause")) < size)
		return;
	fsd_escape(FSD_FOR_JSON, bytes, text, size - strlen("..."));
	json_object_set_new(result, "cause", json_sprintf("%s...", text));
}

/* Shortens the causes until all fit. Waits and returns as fsd_setting_set(). */
static int save(struct fsd *fs, json_t *known)
{
	for (size_t size = CAUSE_BYTES; size > sizeof("..."); size = size * 3 / 4) {
		AUTO_FREE char *text = NULL;
		const char *node;
		json_t *visit;

		shorten_cause(fsd_at(known, "last"), size);
		json_object_foreach(fsd_at(known, "failed"), node, visit)
			shorten_cause(visit, size);
		text = json_dumps(known, JSON_COMPACT);
		if (!text)
			return -ENOMEM;
		if (strlen(text) < FSD_SETTING_SIZE)
			return fsd_setting_set(fs, FSD_TOUR_SETTING, text);
	}
	return -E2BIG;
}

json_t *fsd_tours_answer(struct fsd *fs, const json_t *request)
{
	const json_int_t now = time(NULL);
	json_t *cause = fsd_at(request, "cause"), *its_cause;
	bool has_passed = !json_is_string(cause);
	json_auto_t *known = NULL;
	struct rlog_status status;
	const char *node;
	int rv;

	if (!json_is_object(fsd_at(request, "visits")))
		return json_pack("{s:s}", "error", "not a request");
	rlog_status(wrep_log(fs->wrep), &status);
	known = load(fs, &status);
	json_object_foreach(fsd_at(request, "visits"), node, its_cause)
	{
		if (json_is_string(its_cause)) {
			has_passed = false;
			json_object_set_new(fsd_at(known, "failed"), node,
					    json_pack("{s:I, s:O}", "at", now, "cause", its_cause));
		} else {
			json_object_del(fsd_at(known, "failed"), node);
			fsd_run_history_note(node);
		}
	}
	if (fsd_flag_at(request, "partial"))
		json_object_set_new(known, "partial_at", json_integer(now));
	if (fsd_flag_at(request, "is_tour"))
		json_object_set_new(known, "last",
				    json_pack("{s:I, s:b, s:O?, s:s?, s:s?, s:b}", "at", now,
					      "passed", (int)has_passed, "cause",
					      json_is_string(cause) ? cause : NULL, "reach",
					      fsd_string_at(request, "reach"), "name",
					      fsd_string_at(request, "name"), "depends",
					      (int)fsd_flag_at(request, "depends")));
	rv = save(fs, known);
	if (!rv)
		rv = fsd_run_history_save(fs);
	return rv ? json_pack("{s:s, s:b}", "error", fsd_setting_strerror(rv), "may_retry",
			      rv == -EROFS || rv == -EIO)
		  : json_object();
}

int fsd_tours_forget(struct fsd *fs)
{
	const int rv = fsd_setting_set(fs, FSD_TOUR_SETTING, NULL);

	return rv ? rv : fsd_setting_set(fs, FSD_RUN_HISTORY_SETTING, NULL);
}
