/* See report_json.h. */
#include "base/report_json.h"

#include "base/json.h"
#include "base/values.h"

static const char *const states[FSD_APP_STATES] = {"stopped",  "standby",  "running",
						   "starting", "stopping", "failed"};
static const char *const failovers[FSD_FAILOVERS] = {"off", "accepts", "declines", "yields"};
static const char *const hindrances[FSD_HINDRANCES] = {"unknown",  "none",
						       "unproven", "has-turn",
						       "resting",  "node-down",
						       "missing",  "previous-instance",
						       "unbound",  "replaced"};

json_t *fsd_application_report_json(const struct fsd_application_report *r, uint64_t node,
				    const char *address)
{
	return json_pack("{s:o, s:o, s:s, s:o, s:o, s:b, s:s, s:s, s:b, s:i, s:o?}", "node",
			 fsd_hex_json(8, node), "address", fsd_bytes_json(address), "state",
			 states[r->state], "failures", fsd_number_json(r->failures), "last_failure",
			 r->cause[0] ? fsd_bytes_json(r->cause) : json_null(),
			 "stopped_by_operator", r->operator_stop == FSD_OPERATOR_STOP_YES,
			 "failover", failovers[r->failover], "hindrance", hindrances[r->hindrance],
			 "drained", (int)r->is_drained, "turns", (int)r->turns, "gave_up_seconds",
			 r->yielded_ago_s == UINT32_MAX ? NULL : fsd_number_json(r->yielded_ago_s));
}

/* The index of the text at `key` among `count` words; 0 if it is none of them. */
static unsigned index_at(const json_t *entry, const char *key, const char *const *words,
			 unsigned count)
{
	while (--count && !fsd_says_at(entry, key, words[count]))
		;
	return count;
}

struct fsd_application_report fsd_application_report_of(const json_t *entry)
{
	const bool is_stopped = fsd_flag_at(entry, "stopped_by_operator");
	const json_t *ago = fsd_at(entry, "gave_up_seconds");

	return (struct fsd_application_report){
		.state = index_at(entry, "state", states, FSD_APP_STATES),
		.failover = index_at(entry, "failover", failovers, FSD_FAILOVERS),
		.operator_stop = is_stopped ? FSD_OPERATOR_STOP_YES : FSD_OPERATOR_STOP_NO,
		.hindrance = index_at(entry, "hindrance", hindrances, FSD_HINDRANCES),
		.is_drained = fsd_flag_at(entry, "drained"),
		.turns = (unsigned)fsd_number_at(entry, "turns"),
		.yielded_ago_s = json_is_integer(ago) ? (uint32_t)fsd_number_of(ago) : UINT32_MAX};
}
