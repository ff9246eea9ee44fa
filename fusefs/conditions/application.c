/* The predicates about the application: does it run, and could another node take it over? */
#include <time.h>
#include "base/report_json.h"
#include "conditions/predicates.h"
#include "conditions/prospects.h"
#include "conditions/takeover.h"

static size_t count_in_state(const json_t *status, const char *state)
{
	size_t count = 0;

	FSD_EACH(report, fsd_at(status, "application"))
		count += fsd_says_at(report, "state", state);
	return count;
}

static bool has_application(const json_t *status)
{
	return fsd_text_at(status, "application_state")[0];
}

/* Makes `app start` the remedy of `entry` if an operator has stopped the application of `report`. */
static void advise_start_if_stopped(struct fsd_inquiry *q, json_t *entry, const json_t *report)
{
	if (fsd_says_at(report, "state", "failed") &&
	    fsd_application_report_of(report).operator_stop == FSD_OPERATOR_STOP_YES)
		fsd_found_remedy(q, entry,
				 "when the work is done, start it with 'dqlitefs app start {dir}'",
				 "dqlitefs app start {dir}");
}

void fsd_find_application_down(struct fsd_inquiry *q)
{
	const json_t *s = q->status;
	json_t *entry;

	if (!fsd_says_at(s, "application_state", "down"))
		return;
	entry = fsd_found(q, NULL, "%s", q->row->summary);
	json_object_set_new(entry, "machines", fsd_prospects_json(q));
	FSD_EACH(report, fsd_at(s, "application"))
		advise_start_if_stopped(q, entry, report);
	if (count_in_state(s, "starting"))
		fsd_found_remedy(
			q, entry,
			"it is starting, or its health check has not passed yet: see the output of 'dqlitefs run' there",
			q->row->command);
	else if (fsd_flag_at(s, "application_expected") &&
		 count_in_state(s, "stopped") == json_array_size(fsd_at(s, "application")))
		fsd_found_remedy(
			q, entry,
			"on every node, start its 'dqlitefs run' and enable that service (with a plain "
			"command, it reports only with --failover-after or --health); if the application is "
			"gone for good, run 'dqlitefs app forget {dir}'",
			"systemctl enable --now dqlitefs-run@{instance}");
}

/* Adds the entry "`what` at TIME on NODE`effect`" for the cluster's maintenance. */
static void find_maintenance(struct fsd_inquiry *q, const char *what, const char *effect)
{
	const time_t since = (time_t)fsd_number_at(q->status, "maintenance.since");
	const bool may_be_outdated = fsd_text_at(q->status, "why_no_leader")[0] ||
				     !fsd_says_at(q->status, "state", "serving");
	struct tm tm = {0};
	char when[32];

	gmtime_r(&since, &tm);
	strftime(when, sizeof(when), "%Y-%m-%dT%H:%M:%SZ", &tm);
	fsd_found(q, NULL, "%s%s at %s on %s%s",
		  may_be_outdated ? "as far as this node knows, " : "", what, when,
		  fsd_text_at(q->status, "maintenance.node"), effect);
}

void fsd_find_maintenance(struct fsd_inquiry *q)
{
	if (json_is_object(fsd_at(q->status, "maintenance")) &&
	    !fsd_says_at(q->status, "maintenance.reason", "restore"))
		find_maintenance(q, q->row->summary, "");
}

void fsd_find_restore_unfinished(struct fsd_inquiry *q)
{
	if (fsd_says_at(q->status, "maintenance.reason", "restore"))
		find_maintenance(q, "a restore began",
				 ", and the application stays stopped until it finishes");
}

void fsd_find_application_failed(struct fsd_inquiry *q)
{
	FSD_EACH(report, fsd_at(q->status, "application"))
		if (fsd_says_at(report, "state", "failed")) {
			json_t *entry =
				fsd_found(q, report, "the application has failed on %s (%s)",
					  fsd_text_at(report, "address"),
					  fsd_text_at(report, "last_failure"));

			advise_start_if_stopped(q, entry, report);
		}
}

void fsd_find_part_down(struct fsd_inquiry *q)
{
	FSD_EACH(report, fsd_at(q->status, "application")) {
		const json_t *part = fsd_member_down_part(q->status, report);
		const char *name = fsd_text_at(part, "name"),
			   *address = fsd_text_at(report, "address");

		if (fsd_flag_at(part, "has_failed"))
			fsd_found(q, report,
				  "%s fails on %s, while the rest of the application runs", name,
				  address);
		else if (part)
			fsd_found_remedy(
				q,
				fsd_found(
					q, report,
					"an operator has stopped %s on %s, while the rest of the application runs",
					name, address),
				"when the work is done, start it again, as with 'dqlitefs app start {dir}'",
				"dqlitefs app start {dir}");
	}
}

static bool is_voting_server(const json_t *status, const json_t *member)
{
	return fsd_says_at(member, "role", "voter") && !fsd_flag_at(member, "tiebreaker") &&
	       fsd_member_is_present(status, member);
}

static bool has_run(const json_t *status, const json_t *member)
{
	const json_t *report = fsd_entry_about(fsd_at(status, "application"), member);

	return report && !fsd_says_at(report, "state", "stopped");
}

void fsd_find_run_missing(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (has_application(q->status) && is_voting_server(q->status, member) &&
		    !has_run(q->status, member) && !fsd_member_owes_report(q->status, member))
			fsd_found(q, member,
				  "no 'dqlitefs run' for the application reports from %s",
				  fsd_text_at(member, "address"));
}

/* Adds an entry if no standby could take over the application, and marks its causes among the earlier entries. */
void fsd_find_no_standby(struct fsd_inquiry *q)
{
	json_auto_t *unexplained = json_string("");
	size_t runs = 0, standbys = 0;

	FSD_EACH(member, fsd_at(q->status, "members")) {
		const char *why =
			fsd_takeover_obstacle(q->status, member, FSD_TAKEOVER_FAILOVER).why;
		const bool is_server =
			is_voting_server(q->status, member) && has_run(q->status, member);

		runs += is_server;
		if (why && is_server && !fsd_is_same_node(member, fsd_at(q->status, "leader")) &&
		    !fsd_takeover_cause(q->status, member, FSD_TAKEOVER_FAILOVER)) {
			json_decref(unexplained);
			unexplained =
				json_sprintf(", and %s %s", fsd_text_at(member, "address"), why);
		}
		if (why)
			continue;
		standbys++;
		/* A condition can spare its member, as with an address that all machines lack. */
		FSD_EACH(entry, q->found)
			if (fsd_is_same_node(entry, member))
				json_object_set_new(entry, "disables_node", json_false());
	}
	if (!has_application(q->status) || (runs >= 2 && standbys))
		return;
	FSD_EACH(entry, q->found)
		if (fsd_flag_at(entry, "disables_node"))
			json_object_set_new(entry, "blocks_failover", json_true());
	fsd_found(q, NULL, "%s%s", q->row->summary, json_string_value(unexplained));
}
