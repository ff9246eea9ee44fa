/* See url.h. Also has the predicates of `url-down` and `claim-failed`. */
#include "conditions/url.h"

#include "base/report_json.h"
#include "conditions/predicates.h"

static int badness_of(const json_t *fact)
{
	const int way = fsd_flag_at(fact, "by_name") ? 0 : 3;

	if (fsd_says_at(fact, "state", "fails"))
		return way + 1 + fsd_flag_at(fact, "is_lasting");
	return fsd_says_at(fact, "state", "answers") ? way : 6;
}

json_t *fsd_url_outcome(const json_t *status)
{
	json_t *best = NULL;

	FSD_EACH(member, fsd_at(status, "members")) {
		json_t *its = fsd_member_facts(status, member, "url");

		if (!json_is_object(its) || fsd_is_same_node(member, fsd_at(status, "leader")))
			continue;
		if (!best || badness_of(its) < badness_of(best) ||
		    (badness_of(its) == badness_of(best) &&
		     fsd_number_at(its, "at") > fsd_number_at(best, "at")))
			best = its;
	}
	return best;
}

/* While the application is down, other conditions say more. */
void fsd_find_url_down(struct fsd_inquiry *q)
{
	const json_t *outcome = fsd_url_outcome(q->status);

	if (fsd_flag_at(outcome, "is_lasting") &&
	    !fsd_says_at(q->status, "application_state", "down") &&
	    !json_is_object(fsd_at(q->status, "maintenance")))
		fsd_found(q, NULL, "the URL at %s fails for every standby%s (%s)",
			  fsd_text_at(outcome, "host"),
			  fsd_flag_at(outcome, "by_name") ? "" : ", through the floating address",
			  fsd_text_at(outcome, "cause"));
}

/* supervise/run/claim.h describes the fact. */
void fsd_find_claim_failed(struct fsd_inquiry *q)
{
	const json_t *leader =
		fsd_entry_about(fsd_at(q->status, "members"), fsd_at(q->status, "leader"));
	/* A leader that has the clients may fail for a moment. One that lacks them serves nobody. */
	const json_t *own = fsd_entry_about(fsd_at(q->status, "application"), leader);
	const char *failure =
		fsd_string_at(fsd_member_facts(q->status, leader, "claim"),
			      json_is_false(fsd_at(own, "has_clients")) ? "last_failure"
									: "failure");
	json_t *entry = failure ? fsd_found(q, leader, "the --claim command %s on the leader %s",
					    failure, fsd_text_at(leader, "address"))
				: NULL;

	FSD_EACH(report, fsd_at(q->status, "application"))
		if (entry && fsd_flag_at(report, "has_clients") &&
		    fsd_application_report_of(report).is_drained &&
		    !fsd_is_same_node(report, leader))
			fsd_found_remedy(
				q, entry,
				"clients still reach the drained machine: to bring the application back, run 'dqlitefs drain --undo' "
				"there; otherwise check the provider and the token",
				q->row->command);
}
