/* See address_report.h. */
#include "supervise/run/address_report.h"

#include <string.h>
#include <sys/stat.h>
#include "base/log.h"
#include "base/values.h"

#define CONFIG_MS 1000

static bool has_config_changed(struct fsd_run_address *h)
{
	const struct timespec before = h->config_changed;
	struct stat st;

	if (rlog_clock_ms() < h->config_due_ms)
		return false;
	h->config_due_ms = rlog_clock_ms() + CONFIG_MS;
	h->config_changed = stat(h->config, &st) ? (struct timespec){0} : st.st_ctim;
	return before.tv_sec != h->config_changed.tv_sec ||
	       before.tv_nsec != h->config_changed.tv_nsec;
}

static json_t *report_of(const struct fsd_survey *s)
{
	const char *problem = s->count ? s->problem : "its configuration is missing or invalid";
	json_t *addresses = json_array(), *unusable = json_array();

	for (size_t i = 0; i < s->count; i++) {
		json_array_append_new(addresses, json_string(s->addresses[i].text));
		if (!s->is_usable[i])
			json_array_append_new(unusable, json_string(s->addresses[i].text));
	}
	return json_pack("{s:o, s:o, s:b, s:b, s:o?}", "addresses", addresses, "unusable", unusable,
			 "held", s->count && s->held == s->count, "held_any", s->held > 0,
			 "problem", problem[0] ? fsd_bytes_json(problem) : NULL);
}

static void log_change(const json_t *before, const json_t *now)
{
	if (json_is_string(now) && !json_equal(before, now))
		fsd_log('W', "dqlitefs: this machine cannot hold the floating address: %s",
			json_string_value(now));
	else if (json_is_string(before) && !json_is_string(now))
		fsd_log('I', "dqlitefs: this machine can hold the floating address again");
}

void fsd_run_address_update(struct fsd_run_address *h, const struct fsd_run_options *o,
			    bool is_idle)
{
	json_auto_t *before = NULL;

	/* The command reads its file when it starts, so an edit counts only while it does not run. */
	if (is_idle && (!h->report || has_config_changed(h))) {
		fsd_survey_close(&h->survey);
		o->read_addresses(o, h);
	}
	if (!fsd_survey_update(&h->survey))
		return;
	before = h->report;
	h->report = report_of(&h->survey);
	log_change(json_object_get(before, "problem"), json_object_get(h->report, "problem"));
}

void fsd_run_address_close(struct fsd_run_address *h)
{
	fsd_survey_close(&h->survey);
	json_decref(h->report);
}
