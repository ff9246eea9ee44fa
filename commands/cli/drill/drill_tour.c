/* `drill --all`: visits every standby, and ends where it began. See drill.h.
 *
 * The tour keeps a trail of the machines on which the application has worked, with its home at the bottom. After a failed visit it
 * returns to the top of the trail, and continues. A machine to which a return fails leaves the trail.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include "base/json.h"
#include "base/strv.h"
#include "cli/drill/drill.h"
#include "client/tours.h"
#include "scope.h"

struct tour {
	struct fsd_drill *drill;
	json_t *home, *standbys, *trail; /* members */
	json_t *visits;
	json_t *interrupted; /* the visit that a signal has ended, borrowed; or NULL */
	bool is_on_trail;    /* the application runs on the trail's top */
	/* The members that the application could not visit or leave because of a condition. They get no recorded failure, which
	 * would outlast that condition. */
	json_t *excused;
	bool is_partial; /* those are the only fault */
};

static json_t *last_of(const json_t *list)
{
	return json_array_get(list, json_array_size(list) - 1);
}

static bool has_result(const json_t *visit, const char *result)
{
	return fsd_says_at(visit, "result", result);
}

/* ---- before the first move ---------------------------------------------------------------------- */

/* The voting servers other than the leader, as a new array. A member without a vote cannot lead, so no failover goes there. */
static json_t *standbys_of(const struct fsd_drill *d)
{
	json_t *standbys = json_array();

	FSD_EACH(member, fsd_at(d->status, "members"))
		if (fsd_says_at(member, "role", "voter") && !fsd_flag_at(member, "tiebreaker") &&
		    !fsd_is_same_node(member, fsd_drill_leader(d)))
			json_array_append(standbys, member);
	return standbys;
}

const char *fsd_drill_defect_of(const struct fsd_drill *d, const json_t *member)
{
	const json_t *unhealthy = fsd_entry_about(fsd_at(d->status, "quorum.unhealthy"), member);

	if (!fsd_member_is_present(d->status, member))
		return "is not connected";
	if (fsd_flag_at(member, "tiebreaker") ? fsd_member_facts(d->status, member, "drain") != NULL
					      : fsd_flag_at(member, "drained"))
		return "is drained";
	return unhealthy ? fsd_text_at(unhealthy, "why") : NULL;
}

static bool is_whole(struct fsd_drill *d)
{
	const json_t *split = fsd_conditions_find(d->status, "split", NULL);

	FSD_EACH(member, fsd_at(d->status, "members")) {
		if (!fsd_drill_defect_of(d, member))
			continue;
		fsd_drill_explain(d, "%s %s", FSD_DRILL_LABEL(d, member),
				  fsd_drill_defect_of(d, member));
		return false;
	}
	if (split)
		fsd_drill_explain(d, "%s", fsd_text_at(split, "message"));
	return !split;
}

bool fsd_drill_leads(struct fsd_drill *d)
{
	if (!fsd_is_same_node(d->status, fsd_drill_leader(d)))
		fsd_drill_explain(d, "this node is not the leader");
	return fsd_is_same_node(d->status, fsd_drill_leader(d));
}

static bool may_begin(struct fsd_drill *d)
{
	return fsd_drill_await_start(d, false) &&
	       (!d->is_scheduled || (fsd_drill_leads(d) && is_whole(d)));
}

/* Checks that the tour may begin, and takes its lease. FSD_DRILL_PASSED: the tour may continue. */
static enum fsd_drill_result reserve(struct fsd_drill *d)
{
	const enum fsd_drill_result declined =
		d->is_scheduled ? FSD_DRILL_SKIPPED : FSD_DRILL_REFUSED;
	int rv;

	/* All timers fire at once, and a follower's must not keep the lease from the leader's. */
	if (!fsd_drill_refresh(d) || (d->is_scheduled && !fsd_drill_leads(d)))
		return declined;
	if (!fsd_drill_prepare(d))
		return FSD_DRILL_REFUSED;
	d->tour_begun_ms = rlog_clock_ms();
	rv = fsd_drill_take_lease(d);
	if (rv)
		return rv == -EBUSY ? declined : FSD_DRILL_REFUSED;
	return may_begin(d) ? FSD_DRILL_PASSED : declined;
}

/* Would the application have all its data wherever it goes, and could it come back? False with a reason. */
static bool may_leave_home(struct tour *t)
{
	struct fsd_drill *d = t->drill;

	FSD_EACH_STRING(name, FSD_STRV("state-undecided", "leader-unfit")) {
		const json_t *entry =
			fsd_conditions_find(d->status, name, fsd_text_at(t->home, "node"));

		if (!entry)
			continue;
		fsd_drill_explain(d, "%s: %s", fsd_text_at(entry, "message"),
				  fsd_text_at(entry, "remedy"));
		return false;
	}
	return true;
}

/* Takes the lease, checks the cluster, and finds the standbys and ports. FSD_DRILL_PASSED: the tour may continue. */
static enum fsd_drill_result prepare(struct tour *t)
{
	struct fsd_drill *d = t->drill;
	const enum fsd_drill_result result = reserve(d);

	if (result != FSD_DRILL_PASSED)
		return result;
	if (!fsd_drill_renew_proofs(d, NULL) || !may_begin(d))
		return FSD_DRILL_REFUSED;
	t->home = json_incref(fsd_drill_leader(d));
	t->standbys = standbys_of(d);
	if (!json_array_size(t->standbys)) {
		fsd_drill_explain(d, "the cluster has no other voting server: add one");
		return d->is_scheduled ? FSD_DRILL_SKIPPED : FSD_DRILL_REFUSED;
	}
	if (fsd_flag_at(fsd_entry_about(fsd_at(d->status, "members"), t->home), "drained")) {
		fsd_drill_explain(d, "%s is drained, so the application could not return there",
				  FSD_DRILL_LABEL(d, t->home));
		return FSD_DRILL_REFUSED;
	}
	if (!may_leave_home(t)) {
		json_array_append(t->excused, t->home);
		return FSD_DRILL_FAILED;
	}
	if (!fsd_drill_members_connect(d))
		return FSD_DRILL_FAILED;
	d->doubts_home =
		fsd_conditions_find(d->status, "tour-failed", fsd_text_at(t->home, "node"));
	if (!fsd_drill_try_claim(d))
		return d->is_scheduled ? FSD_DRILL_SKIPPED : FSD_DRILL_REFUSED;
	if (fsd_drill_find_targets(d))
		return FSD_DRILL_PASSED;
	return json_is_false(d->move.reached) ? FSD_DRILL_FAILED : FSD_DRILL_REFUSED;
}

/* ---- the visits --------------------------------------------------------------------------------- */

static bool is_in_maintenance(struct fsd_drill *d)
{
	char line[FSD_SHOWN_SIZE];

	return fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line);
}

/* Moves the application back to the machine at `index` of the trail. That machine becomes the trail's end, or drops out. */
static void return_to(struct tour *t, size_t index)
{
	json_auto_t *member = json_incref(json_array_get(t->trail, index));

	/* After a failure or an interruption, the application gets its best chance. */
	t->drill->kills = t->drill->crashes && t->is_on_trail && !fsd_drill_is_cancelled();
	json_array_append_new(t->visits, fsd_drill_return(t->drill, member));
	t->is_on_trail = has_result(last_of(t->visits), "passed");
	json_array_remove(t->trail, index);
	if (t->is_on_trail)
		json_array_append(t->trail, member);
}

static void return_to_trail(struct tour *t)
{
	while (!t->is_on_trail && json_array_size(t->trail) && !is_in_maintenance(t->drill))
		return_to(t, json_array_size(t->trail) - 1);
}

static void visit(struct tour *t, json_t *standby)
{
	json_t *visit;

	t->drill->kills = t->drill->crashes;
	visit = fsd_drill_visit(t->drill, standby);
	json_array_append_new(t->visits, visit);
	if (has_result(visit, "passed"))
		json_array_append(t->trail, standby);
	else if (fsd_drill_is_cancelled())
		t->interrupted = visit;
	else if (has_result(visit, "skipped") && !t->drill->move.lacks_condition)
		json_array_append(t->excused, standby);
	t->is_on_trail = !has_result(visit, "failed");
}

static void travel(struct tour *t)
{
	struct fsd_drill *d = t->drill;

	json_array_append(t->trail, t->home);
	t->is_on_trail = true;
	FSD_EACH(standby, t->standbys) {
		if (fsd_drill_is_cancelled())
			continue;
		return_to_trail(t);
		if (t->is_on_trail && !is_in_maintenance(d))
			visit(t, standby);
	}
	/* After the last visit, the way home is also the shortest way to a machine that works. */
	if (fsd_is_same_node(json_array_get(t->trail, 0), t->home) && !is_in_maintenance(d) &&
	    (!t->is_on_trail || json_array_size(t->trail) > 1))
		return_to(t, 0);
	return_to_trail(t);
}

/* ---- the result --------------------------------------------------------------------------------- */

static bool is_complete(const struct tour *t)
{
	FSD_EACH(standby, t->standbys)
		if (!fsd_entry_about(t->visits, standby))
			return false;
	return !t->interrupted;
}

static bool runs_at_home(const struct tour *t)
{
	return fsd_is_same_node(fsd_drill_leader(t->drill), t->home) &&
	       fsd_drill_is_in_state(t->drill, t->home, "running");
}

/* Judges the whole tour, and leaves its reason in the move. */
static enum fsd_drill_result conclude(struct tour *t)
{
	struct fsd_drill *d = t->drill;

	FSD_EACH(visit, t->visits)
		if (has_result(visit, "failed") && visit != t->interrupted)
			fsd_drill_add_last_lines(d, visit);
	fsd_drill_refresh(d);
	fsd_drill_aim(d, NULL);
	FSD_EACH(visit, t->visits) {
		AUTO_FREE char *reason = fsd_bytes_of(fsd_at(visit, "reason"));

		if (reason && visit != t->interrupted)
			fsd_drill_explain(d, "%s%s", d->move.reason[0] ? "; " : "", reason);
	}
	if (!is_complete(t))
		fsd_drill_explain(d, "%s%s", d->move.reason[0] ? "; " : "",
				  fsd_drill_is_cancelled() ? "it was interrupted"
							   : "it has not visited every standby");
	if (!d->move.reason[0] && !runs_at_home(t))
		fsd_drill_explain(d, "the application did not keep running on %s",
				  FSD_DRILL_LABEL(d, t->home));
	if (!d->move.reason[0])
		return FSD_DRILL_PASSED;
	fsd_drill_explain_whereabouts(d);
	return FSD_DRILL_FAILED;
}

/* "tour.last.name" in docs/reference/formats.md, or NULL. */
static const char *name_word(const struct fsd_drill *d)
{
	static const char *const words[FSD_NAME_FOLLOWS] = {[FSD_NAME_SILENT] = "silent",
							    [FSD_NAME_LOCAL] = "local",
							    [FSD_NAME_STAYS] = "stays"};

	if (d->name >= FSD_NAME_FOLLOWS)
		return d->has_checked_name ? "follows" : NULL;
	return words[d->name];
}

/* Stores the tour's result in the cluster, with each machine's last visit. If an operator has ended the tour, or if its
 * only fault is an excused member, only its visits count. */
static void record(struct tour *t, enum fsd_drill_result result)
{
	struct fsd_drill *d = t->drill;
	struct fsd_visit visits[RLOG_MEMBERS_MAX];
	struct fsd_tour_result all = {.visits = visits,
				      .reach = fsd_drill_reach_word(d),
				      .name = name_word(d),
				      .is_tour =
					      !fsd_drill_is_cancelled() && !is_in_maintenance(d)};
	json_auto_t *counted = json_array();
	char error[FSD_SHOWN_SIZE];
	bool has_cause = false;

	for (size_t i = json_array_size(t->visits); i-- && all.visit_count < RLOG_MEMBERS_MAX;) {
		json_t *visit = json_array_get(t->visits, i);
		const char *failure = fsd_string_at(visit, "reason");

		all.depends |= json_array_size(fsd_at(visit, "depends_on")) > 0;
		if (visit == t->interrupted || fsd_entry_about(t->excused, visit) ||
		    fsd_entry_about(counted, visit) || (failure && is_in_maintenance(d)))
			continue;
		json_array_append(counted, visit);
		visits[all.visit_count++] = (struct fsd_visit){fsd_text_at(visit, "node"), failure};
		has_cause |= failure != NULL;
	}
	all.is_partial = all.is_tour && !has_cause && json_array_size(t->excused) &&
			 (runs_at_home(t) || fsd_entry_about(t->excused, t->home));
	all.is_tour &= !all.is_partial;
	t->is_partial = all.is_partial;
	if (result == FSD_DRILL_FAILED && !has_cause && all.is_tour)
		all.failure = d->move.reason;
	if (!fsd_tours_record(&d->query, &all, error))
		fsd_complain("warning: the cluster does not remember this tour: %s", error);
}

int fsd_drill_tour(struct fsd_drill *d)
{
	json_auto_t *trail = json_array(), *visits = json_array(), *excused = json_array();
	struct tour t = {.drill = d, .trail = trail, .visits = visits, .excused = excused};
	enum fsd_drill_result result = prepare(&t);

	if (result == FSD_DRILL_PASSED) {
		d->reports_progress = true;
		fsd_tours_report_progress(&d->query);
		travel(&t);
		/* If no machine of the trail works, the cluster's own failover may find one. */
		if (!t.is_on_trail)
			fsd_drill_end_lease(d);
		result = conclude(&t);
	}
	if (result == FSD_DRILL_PASSED || result == FSD_DRILL_FAILED)
		record(&t, result);
	fsd_drill_end_lease(d);
	fsd_drill_print_tour(d, result, t.home, visits);
	json_decref(t.home);
	json_decref(t.standbys);
	if (t.is_partial && getenv("DQLITEFS_DRILL_UNIT")) /* see dqlitefs-drill@.service */
		return EX_TEMPFAIL;
	return result == FSD_DRILL_PASSED || result == FSD_DRILL_SKIPPED ? 0 : FSD_EXIT_FAILED;
}
