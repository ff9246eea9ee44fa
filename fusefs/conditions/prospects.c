/* See prospects.h. */
#include "conditions/prospects.h"

#include "base/report_json.h"
#include "conditions/labels.h"
#include "conditions/takeover.h"
#include "placement/backoff.h"

#define IF_OTHERS_FAIL "tries if the better machines fail: "

static const char *const clauses[FSD_RANKS] = {
	[FSD_RANK_READY] = "tries when the leader gives up",
	[FSD_RANK_BEHIND] = IF_OTHERS_FAIL "it has an older package",
	[FSD_RANK_DIFFERENT] = IF_OTHERS_FAIL "it differs from the leader",
	[FSD_RANK_UNPROVEN] = IF_OTHERS_FAIL "its first proof has not ended",
	[FSD_RANK_DOUBTFUL] = IF_OTHERS_FAIL
	"it has failed a tour, or lacks a port or a path, or its node has a fault",
	[FSD_RANK_GAVE_UP] = "tries again when the others have had their turn",
	[FSD_RANK_DRAINED] = IF_OTHERS_FAIL "it is drained",
	[FSD_RANK_UNFIT] = IF_OTHERS_FAIL "its proof has failed",
	[FSD_RANK_INCOMPLETE] = "cannot run it",
	[FSD_RANK_NO_RUN] =
		"has no 'dqlitefs run': start it there, as with 'systemctl restart dqlitefs-run@{instance}'",
	[FSD_RANK_UNAVAILABLE] = "does not accept it now: see the output of 'dqlitefs run' there",
	[FSD_RANK_PREVIOUS_INSTANCE] =
		"is banned until its previous instance has ended: if that hangs, reboot the machine",
	[FSD_RANK_UNBOUND] =
		"is banned until {dir} shows the cluster's files there: see 'findmnt {dir}'",
	[FSD_RANK_REPLACED] = "is banned for its version",
	[FSD_RANK_OPERATOR_STOP] =
		"is banned by an operator's stop: run 'dqlitefs app start {dir}'",
	[FSD_RANK_CANNOT_SERVE] = "cannot serve now: see 'dqlitefs status {dir}' there",
	[FSD_RANK_NON_VOTER] =
		"is not a voter: to let it try, run 'dqlitefs member promote {dir}' there",
	[FSD_RANK_AWAY] = "is not connected: start that machine, or its node",
	[FSD_RANK_TIEBREAKER] = "is a tiebreaker, which runs no application",
};

/* Returns the clause of a member that waits, as a new string. It consumes `wait`, and adds the command that ends it. */
static json_t *with_shortcut(const struct fsd_inquiry *q, json_t *wait)
{
	json_auto_t *first = wait;
	json_auto_t *command = fsd_inquiry_expand(q, NULL, "dqlitefs app start {dir}");

	if (!first || !json_is_string(command))
		return NULL;
	return json_sprintf("%s, or at once after '%s'", json_string_value(first),
			    json_string_value(command));
}

static bool is_stopped_on_leader(const json_t *status)
{
	const json_t *report =
		fsd_entry_about(fsd_at(status, "application"), fsd_at(status, "leader"));

	return fsd_application_report_of(report).operator_stop == FSD_OPERATOR_STOP_YES;
}

/* Returns what follows the member's name, as a new string. */
static json_t *clause_of(const struct fsd_inquiry *q, const struct fsd_candidate *c)
{
	const struct fsd_application_report *r = &c->report;
	const enum fsd_rank rank = fsd_rank_of(c);
	const uint64_t rest_s = fsd_backoff_rest_ms(r->turns ? r->turns : FSD_APP_TURNS_MAX) / 1000;

	if (!fsd_text_at(q->status, "leader.node")[0] &&
	    (rank == FSD_RANK_UNAVAILABLE ||
	     (rank <= FSD_RANK_RESTING && r->state != FSD_APP_STOPPING)))
		return json_string("waits for the election of a leader");
	if (rank > FSD_RANK_RESTING)
		return fsd_inquiry_expand(q, NULL, clauses[rank]);
	if (r->state == FSD_APP_STOPPING)
		return json_string("is stopping it");
	if (r->failover && is_stopped_on_leader(q->status))
		return json_string("does not take over after an operator's stop on the leader");
	if (r->state == FSD_APP_FAILED && (c->is_leader || !r->failover))
		return with_shortcut(
			q,
			json_sprintf(
				"tries again or hands over within %d s of the failed instance's end",
				FSD_RESTART_MAX_MS / 1000));
	if (r->state == FSD_APP_STARTING || c->is_leader)
		return json_string("is starting it");
	if (!r->failover)
		return json_string(
			"tries only as the leader: its 'dqlitefs run' lacks --failover-after");
	if (rank == FSD_RANK_RESTING)
		return with_shortcut(
			q, json_sprintf("has given up, and accepts it again within %" PRIu64 " s",
					rest_s > r->yielded_ago_s ? rest_s - r->yielded_ago_s : 1));
	return json_string(clauses[rank]);
}

static json_t *prospect_of(const struct fsd_inquiry *q, const json_t *member)
{
	const struct fsd_candidate c = fsd_takeover_candidate(q->status, member);
	const enum fsd_rank rank = fsd_rank_of(&c);
	const char *lack = fsd_rank_can_lead(&c) ? fsd_takeover_lack(q->status, member) : NULL;
	json_auto_t *name = fsd_label_addresses(q->status, fsd_text_at(member, "address"));
	json_auto_t *clause = clause_of(q, &c);

	if (!json_is_string(name) || !json_is_string(clause))
		return NULL;
	return json_pack("{s:O, s:b, s:o}", "node", fsd_at(member, "node"), "banned",
			 rank >= FSD_RANK_PREVIOUS_INSTANCE && rank <= FSD_RANK_OPERATOR_STOP,
			 "message",
			 json_sprintf("%s %s%s%s", json_string_value(name),
				      json_string_value(clause), lack ? "; " : "",
				      lack ? lack : ""));
}

json_t *fsd_prospects_json(const struct fsd_inquiry *q)
{
	json_t *list = json_array();

	FSD_EACH(member, fsd_at(q->status, "members"))
		json_array_append_new(list, prospect_of(q, member));
	return list;
}
