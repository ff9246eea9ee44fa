#include "supervise/run/report.h"

#include "base/json.h"

static bool is_due(const struct fsd_run_reporter *r, const struct fsd_application_report *report)
{
	return rlog_clock_ms() >= r->next_ms || r->reply == FSD_RUN_NO_REPLY ||
	       r->reply == FSD_RUN_HANDS_OVER || report->state != r->sent.state ||
	       report->failover != r->sent.failover || report->hindrance != r->sent.hindrance ||
	       report->failures != r->sent.failures;
}

static enum fsd_run_reply reply_of(const json_t *answer)
{
	if (!answer)
		return FSD_RUN_NO_REPLY;
	if (json_object_get(answer, "error"))
		return fsd_flag_at(answer, "denied") ? FSD_RUN_DENIED : FSD_RUN_NOT_UNDERSTOOD;
	return fsd_flag_at(answer, "hands_over") ? FSD_RUN_HANDS_OVER : FSD_RUN_NOTED;
}

void fsd_run_report(struct fsd_run_reporter *r, const struct fsd_application_report *report,
		    uint64_t busy_ms)
{
	const enum fsd_run_reply previous = r->reply;
	json_auto_t *answer = NULL;
	char why[FSD_SHOWN_SIZE];

	if (!busy_ms && !is_due(r, report))
		return;
	answer = fsd_query_ask(
		r->query,
		json_pack("{s:s, s:o, s:i, s:i, s:o, s:o, s:s, s:i, s:i, s:i, s:i, s:o, s:O*}",
			  "command", "application", "id", fsd_number_json(r->id), "state",
			  (int)report->state, "failover", (int)report->failover, "failures",
			  fsd_number_json(report->failures), "yielded_ago_s",
			  fsd_number_json(report->yielded_ago_s), "cause", report->cause,
			  "operator_stop", (int)report->operator_stop, "hindrance",
			  (int)report->hindrance, "turns", (int)report->turns, "partial",
			  (int)report->partial, "busy_ms", fsd_number_json(busy_ms), "proof",
			  *r->proof));
	r->sent = *report;
	r->next_ms = rlog_clock_ms() + FSD_APP_REPORT_MS;
	r->reply = reply_of(answer);
	if (json_object_get(answer, "ticket"))
		r->ticket = (uint32_t)fsd_number_at(answer, "ticket");
	if (r->reply == previous || !json_object_get(answer, "error"))
		return;
	fsd_complain("%s: %s",
		     report->failover ? "--failover-after cannot move leadership"
				      : "'dqlitefs status' will not show the application",
		     fsd_client_text(answer, "error", why));
}
