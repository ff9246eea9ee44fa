/* One stop of a tour: the application must start there, be healthy, be reached, and have all its data. See drill.h. */
#include <unistd.h>
#include "base/application.h"
#include "base/outdated.h"
#include "cli/drill/drill.h"
#include "conditions/uses.h"

#define REPORTS_MS (3 * FSD_APP_REPORT_MS)
#define REST_MS 25000	/* for a standby that rests after failures, or whose instance still ends */
#define RETURN_MS 20000 /* for a transfer to succeed, as after an election */

/* Adds the move to the tour's outage, by the measurement that is closest to a client. If the name stays behind, the time between
 * the moves counts too. */
static void count_outage(struct fsd_drill *d)
{
	const struct fsd_drill_move *m = &d->move;
	const json_t *measured = m->name_down_ms ? m->name_down_ms
				 : m->reached_ms ? m->reached_ms
						 : m->down_ms;
	const uint64_t ms = measured && !json_is_false(m->reached) ? fsd_number_of(measured)
								   : fsd_drill_elapsed_ms(d);

	d->outage_ms += d->stayed_ms ? m->begun_ms + ms - d->stayed_ms : ms;
	if (d->stayed_ms)
		d->stayed_ms = m->begun_ms + ms;
}

static json_t *end_visit(struct fsd_drill *d, enum fsd_drill_result result, bool is_return)
{
	json_t *visit = fsd_drill_move_json(d, result);

	json_object_set(visit, "node", fsd_at(d->move.to, "node"));
	json_object_set_new(visit, "is_return", json_boolean(is_return));
	json_object_set_new(visit, "last_lines", json_array());
	json_object_set_new(visit, "depends_on",
			    d->move.depends_on ? json_incref(d->move.depends_on) : json_array());
	if (d->move.handover_ms)
		count_outage(d);
	fsd_drill_print_visit(d, visit);
	/* Clients also wait during a failed visit, and the time of the move back does not include that. */
	if (result == FSD_DRILL_FAILED && d->move.handover_ms && !json_is_true(d->move.reached))
		fsd_drill_say(d, "clients may have got no answer for %.1f s so far",
			      (double)fsd_drill_elapsed_ms(d) / FSD_SECOND_MS);
	return visit;
}

/* ---- before the move ---------------------------------------------------------------------------- */

static bool has_all_data(struct fsd_drill *d)
{
	const json_t *entry =
		fsd_conditions_find(d->status, "state-undecided", fsd_text_at(d->move.to, "node"));

	if (!entry)
		return true;
	d->move.left_behind = json_incref(fsd_at(entry, "message"));
	fsd_drill_explain(d, "%s: %s", fsd_text_at(entry, "message"), fsd_text_at(entry, "remedy"));
	return false;
}

static bool has_same_version(struct fsd_drill *d)
{
	const json_t *its = fsd_drill_proof(d, d->move.to);
	const json_t *running = fsd_drill_proof(d, d->move.from);
	const char *version = fsd_text_at(its, "version");

	if (!fsd_versions_differ(its, running) &&
	    !version[0] == !fsd_text_at(running, "version")[0])
		return true;
	d->move.lacks_condition = !fsd_versions_differ(its, running);
	fsd_drill_explain(d, "%s has another version of the application: %s instead of %s",
			  FSD_DRILL_LABEL(d, d->move.to), version[0] ? version : "unknown",
			  fsd_text_at(running, "version")[0] ? fsd_text_at(running, "version")
							     : "unknown");
	return false;
}

static uint64_t patience_ms(const struct fsd_drill *d, const struct fsd_obstacle *obstacle)
{
	if (fsd_drill_is_in_state(d, d->move.to, "failed") ||
	    fsd_drill_is_in_state(d, d->move.to, "stopping"))
		return REST_MS;
	return obstacle->may_end_soon ? REPORTS_MS : 0;
}

/* Aims the move at the standby, and waits a while until that can take over. False with a reason. */
static bool may_visit(struct fsd_drill *d, json_t *standby)
{
	const uint64_t begun_ms = rlog_clock_ms();

	fsd_drill_aim(d, standby);
	for (; fsd_drill_survey(d); usleep(FSD_DRILL_LOOK_MS * 1000)) {
		json_t *member = fsd_entry_about(fsd_at(d->status, "members"), standby);
		struct fsd_obstacle obstacle;

		fsd_drill_aim(d, member ? member : standby);
		obstacle = fsd_takeover_obstacle(d->status, d->move.to, FSD_TAKEOVER_RETRY);
		if (!obstacle.why)
			return has_same_version(d) && has_all_data(d) && fsd_drill_try_claim(d);
		if (rlog_clock_ms() - begun_ms >= patience_ms(d, &obstacle) ||
		    fsd_drill_is_cancelled()) {
			fsd_drill_explain_obstacle(d, d->move.to, &obstacle);
			break;
		}
	}
	return false;
}

/* ---- after the move ----------------------------------------------------------------------------- */

/* Does the moved application run, answer, and have all its data? An instance may open its databases and connections only for a
 * request, so those are observed last. */
static bool works(struct fsd_drill *d)
{
	if (!fsd_drill_await_arrival(d) || !fsd_drill_await_reach(d) ||
	    !fsd_drill_keeps_running(d) || !fsd_drill_renew_proofs(d, d->move.to) ||
	    !fsd_drill_survey(d))
		return false;
	d->move.depends_on = json_incref(fsd_uses_at(d->status, d->move.to, "depends_on"));
	return fsd_drill_still_runs(d) && has_all_data(d);
}

json_t *fsd_drill_visit(struct fsd_drill *d, json_t *standby)
{
	json_auto_t *differs = NULL;
	json_t *visit;
	bool has_passed;

	if (!may_visit(d, standby))
		return end_visit(d, FSD_DRILL_SKIPPED, false);
	/* Only a standby has this condition, so it is read before the move. */
	differs = json_incref(fsd_conditions_find(d->status, "configuration-differs",
						  fsd_text_at(standby, "node")));
	if (differs)
		fsd_drill_hurry(d);
	fsd_drill_say(d, "moving the application from %s to %s", FSD_DRILL_LABEL(d, d->move.from),
		      FSD_DRILL_LABEL(d, d->move.to));
	d->may_be_cancelled = true;
	has_passed = fsd_drill_transfer(d) && works(d) && fsd_drill_doubt_name(d) &&
		     (!d->doubts_home || fsd_drill_find_targets(d));
	d->may_be_cancelled = false;
	visit = end_visit(d, has_passed ? FSD_DRILL_PASSED : FSD_DRILL_FAILED, false);
	if (!has_passed && differs && !fsd_drill_is_cancelled())
		fsd_complain("a possible cause: %s: %s", fsd_text_at(differs, "message"),
			     fsd_text_at(differs, "remedy"));
	return visit;
}

/* Moves leadership back to `member`, and retries for up to RETURN_MS. A transfer to the leader succeeds at once. */
static bool transfer_back(struct fsd_drill *d, json_t *member)
{
	const uint64_t until_ms = rlog_clock_ms() + RETURN_MS;
	char line[FSD_SHOWN_SIZE];

	for (;; usleep(5 * FSD_DRILL_LOOK_MS * 1000)) {
		const bool is_known = fsd_drill_refresh(d);

		fsd_drill_aim(d, member);
		if (fsd_drill_transfer(d) && is_known)
			return true;
		if (rlog_clock_ms() >= until_ms ||
		    fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line))
			return false;
	}
}

json_t *fsd_drill_return(struct fsd_drill *d, json_t *member)
{
	fsd_drill_say(d, "returning the application to %s", FSD_DRILL_LABEL(d, member));
	return end_visit(d,
			 transfer_back(d, member) && works(d) ? FSD_DRILL_PASSED : FSD_DRILL_FAILED,
			 true);
}

/* ---- the last lines ----------------------------------------------------------------------------- */

static json_t *call_for_lines(struct fsd_drill *d, const json_t *visit, bool orders)
{
	json_auto_t *replies =
		fsd_drill_call(d,
			       json_pack("{s:s, s:b, s:o}", "name", "last_lines", "order",
					 (int)orders, "age_ms",
					 fsd_number_json(rlog_clock_ms() - d->tour_begun_ms)),
			       "only", visit);

	return json_incref(json_object_get(replies, fsd_text_at(visit, "node")));
}

void fsd_drill_add_last_lines(struct fsd_drill *d, json_t *visit)
{
	json_auto_t *order = call_for_lines(d, visit, true), *reply = NULL;

	if (!json_is_object(order))
		return;
	fsd_drill_renew_proofs(d, visit);
	reply = call_for_lines(d, visit, false);
	FSD_EACH(line, fsd_at(reply, "lines"))
		if (json_is_string(line))
			json_array_append(fsd_at(visit, "last_lines"), line);
}
