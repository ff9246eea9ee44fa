/* A drill in the mode all, where no application moves with leadership. See drill.h.
 *
 * One machine at a time steps aside, as for a reboot (daemon/leaving.h): it gives up leadership, its load balancers let it go, and its
 * instance stops. Then the instance must come back. The order expires, so an interrupted drill leaves nothing stopped.
 */
#include <unistd.h>
#include "base/application.h"
#include "cli/drill/drill.h"
#include "client/tours.h"

#define ASIDE_MS 12000 /* longer than one look takes */
#define STAY_MS \
	2000 /* for a start that fails late, and for the balancers to take the machine back */

bool fsd_drill_makes_rounds(struct fsd_drill *d)
{
	json_auto_t *replies = NULL;
	const char *node;
	json_t *reply;
	json_auto_t *status = fsd_query_ask(&d->query, fsd_client_brief_status());

	if (!fsd_flag_at(status, "follow_writer.on"))
		return false;
	replies = fsd_drill_call(d, json_pack("{s:s}", "name", "leave"), NULL, NULL);
	json_object_foreach(replies, node, reply)
	{
		if (fsd_flag_at(reply, "has_leaders_run"))
			return false;
	}
	return true;
}

/* Has `member` step aside for `ms`, which is consumed, and returns its reply. With NULL, it only replies. */
static json_t *step_aside(struct fsd_drill *d, const json_t *member, json_t *ms)
{
	json_auto_t *replies =
		fsd_drill_call(d,
			       json_pack("{s:s, s:o*, s:b, s:b}", "name", "leave", "aside_ms", ms,
					 "stops", 1, "crash", (int)d->crashes),
			       "only", member);
	json_t *reply = json_object_get(replies, fsd_text_at(member, "node"));

	if (fsd_at(reply, "runs_instance"))
		return json_incref(reply);
	if (replies)
		fsd_drill_explain(
			d, "%s %s", FSD_DRILL_LABEL(d, member),
			json_is_object(reply)
				? "runs a release without drills in the mode all: upgrade it"
				: "does not answer: see 'dqlitefs status'");
	return NULL;
}

static bool has_application(const struct fsd_drill *d)
{
	return json_array_size(fsd_at(d->status, "application"));
}

/* Why the member serves no clients, or NULL. */
static const char *defect_of(const struct fsd_drill *d, const json_t *member)
{
	const char *defect = fsd_drill_defect_of(d, member);

	if (defect || !has_application(d) || fsd_drill_is_in_state(d, member, "running"))
		return defect;
	return "has no healthy instance of the application";
}

/* The first voting server after `member` that serves clients; or NULL. */
static json_t *successor_of(const struct fsd_drill *d, const json_t *member)
{
	json_t *first = NULL;
	bool is_after = false;

	FSD_EACH(other, fsd_at(d->status, "members")) {
		if (fsd_is_same_node(other, member))
			is_after = true;
		else if (!fsd_says_at(other, "role", "voter") || fsd_flag_at(other, "tiebreaker") ||
			 defect_of(d, other))
			continue;
		else if (is_after)
			return other;
		else if (!first)
			first = other;
	}
	return first;
}

/* Requests the URL, if there is one. */
static bool clients_are_served(struct fsd_drill *d)
{
	json_auto_t *cause = d->url.port ? fsd_site_request(&d->url, NULL) : NULL;

	if (cause)
		fsd_drill_explain(d, "%s gave no answer: %s", d->url.shown,
				  json_string_value(cause));
	return !cause;
}

/* Does the member serve, and could the others do without it? Waits for the reports of a node that has just started. */
static bool may_visit(struct fsd_drill *d, const json_t *node)
{
	const uint64_t until_ms = rlog_clock_ms() + 3 * FSD_APP_REPORT_MS;
	char line[FSD_SHOWN_SIZE];

	for (; fsd_drill_survey(d); usleep(FSD_DRILL_LOOK_MS * 1000)) {
		const json_t *member = fsd_entry_about(fsd_at(d->status, "members"), node);
		const char *defect = defect_of(d, member);
		const enum fsd_health health = fsd_health_of(d->status, line);

		if (health == FSD_NO_LEADER || health == FSD_NOT_READY || health == FSD_REMOVED ||
		    fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line)) {
			fsd_drill_explain(d, "%s", line);
			break;
		}
		if (!defect && successor_of(d, node)) {
			json_auto_t *reply = step_aside(d, node, NULL);

			if (has_application(d) || !fsd_flag_at(reply, "runs_instance"))
				return reply && clients_are_served(d);
			defect =
				"runs a command that the drill cannot check, as its 'dqlitefs run' lacks --health or --failover-after";
		}
		if (rlog_clock_ms() < until_ms)
			continue;
		fsd_drill_explain(d, "%s %s: see 'dqlitefs status'", FSD_DRILL_LABEL(d, node),
				  defect ? defect : "is the only voter that serves clients");
		break;
	}
	return false;
}

/* Pauses between two looks. False if clients get no answer, or the time for `what` is over. */
static bool goes_on(struct fsd_drill *d, const char *what)
{
	usleep(FSD_DRILL_LOOK_MS * 1000);
	if (fsd_drill_elapsed_ms(d) < d->timeout_ms)
		return clients_are_served(d) && fsd_drill_refresh(d);
	fsd_drill_explain(d, "the application on %s has not %s within --timeout",
			  FSD_DRILL_LABEL(d, d->move.to), what);
	return false;
}

static bool takes_out(struct fsd_drill *d)
{
	while (goes_on(d, "stopped")) {
		json_auto_t *reply = step_aside(d, d->move.to, json_integer(ASIDE_MS));

		if (!reply)
			break;
		if (fsd_flag_at(reply, "has_clients"))
			d->move.had_balancer = true;
		else if (!fsd_flag_at(reply, "runs_instance") &&
			 !fsd_drill_is_in_state(d, d->move.to, "running"))
			return true;
	}
	return false;
}

static bool comes_back(struct fsd_drill *d)
{
	for (uint64_t down_ms = 0; goes_on(d, "become healthy again");) {
		char cause[FSD_SHOWN_SIZE];

		if (fsd_drill_new_failures(d)) {
			fsd_drill_explain(d, "the application has failed on %s (%s)",
					  FSD_DRILL_LABEL(d, d->move.to),
					  fsd_client_text(fsd_drill_report(d, d->move.to),
							  "last_failure", cause));
			fsd_drill_explain_output(d);
			break;
		}
		if (!down_ms || defect_of(d, d->move.to))
			down_ms = fsd_drill_elapsed_ms(d);
		if (fsd_drill_elapsed_ms(d) >= down_ms + STAY_MS) {
			d->move.down_ms = fsd_number_json(down_ms);
			return true;
		}
	}
	return false;
}

static bool visit(struct fsd_drill *d, json_t *member)
{
	json_auto_t *reply = NULL;
	bool is_out;

	fsd_drill_say(d, "taking %s out of service", FSD_DRILL_LABEL(d, member));
	if (fsd_is_same_node(member, fsd_drill_leader(d))) {
		fsd_drill_aim(d, successor_of(d, member));
		if (!fsd_drill_transfer(d))
			return false;
	}
	fsd_drill_aim(d, member);
	is_out = takes_out(d);
	reply = step_aside(d, member, json_integer(0));
	return is_out && reply && comes_back(d);
}

/* Fills `members` with those to visit: all servers, that of --to, or else the leader, so that repeated drills visit each. */
static bool choose(struct fsd_drill *d, json_t *members)
{
	char error[FSD_ERRMSG_SIZE] = "there is no leader: see 'dqlitefs status'";
	const json_t *one =
		d->wanted ? fsd_members_find(d->status, d->wanted, error) : fsd_drill_leader(d);

	FSD_EACH(member, fsd_at(d->status, "members"))
		if (!fsd_flag_at(member, "tiebreaker") &&
		    (d->is_tour || fsd_is_same_node(member, one)))
			json_array_append(members, member);
	if (!json_array_size(members))
		fsd_drill_explain(
			d, "%s",
			json_is_object(one)
				? "a tiebreaker serves no clients: name a server with --to"
				: error);
	FSD_EACH(member, members)
		if (!may_visit(d, member))
			return false;
	return json_array_size(members);
}

/* Records the rounds of --all as a tour. Only the last visit can have failed. */
static void record(struct fsd_drill *d, const json_t *visits)
{
	const json_t *last = json_array_get(visits, json_array_size(visits) - 1);
	const struct fsd_tour_result all = {.is_tour = true,
					    .failure = fsd_string_at(last, "reason")};
	char error[FSD_SHOWN_SIZE];

	if (!fsd_tours_record(&d->query, &all, error))
		fsd_complain("warning: the cluster does not remember this tour: %s", error);
}

int fsd_drill_rounds(struct fsd_drill *d)
{
	json_auto_t *members = json_array(), *visits = json_array();
	enum fsd_drill_result result = d->is_scheduled ? FSD_DRILL_SKIPPED : FSD_DRILL_REFUSED;

	fsd_drill_aim(d, NULL);
	if (fsd_drill_prepare(d) && fsd_drill_refresh(d) &&
	    (!d->is_scheduled || fsd_drill_leads(d)) && !fsd_drill_take_lease(d) &&
	    choose(d, members)) {
		fsd_drill_warn_of_risk(d);
		result = FSD_DRILL_PASSED;
	}
	for (size_t i = 0; result == FSD_DRILL_PASSED && i < json_array_size(members); i++) {
		json_t *member = json_array_get(members, i);

		fsd_drill_aim(d, member);
		if (!may_visit(d, member) || !visit(d, member))
			result = FSD_DRILL_FAILED;
		json_array_append_new(visits, fsd_drill_end_round(d, result));
	}
	if (d->is_tour && json_array_size(visits))
		record(d, visits);
	fsd_drill_end_lease(d);
	fsd_drill_print_rounds(d, result, visits);
	return result == FSD_DRILL_PASSED || result == FSD_DRILL_SKIPPED ? 0 : FSD_EXIT_FAILED;
}
