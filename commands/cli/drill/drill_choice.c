/* Whether a drill may move the application, and to which member. Nothing here changes the cluster. See drill.h. */
#include <unistd.h>
#include "base/application.h"
#include "cli/cmd_address.h"
#include "cli/drill/drill.h"
#include "client/conditions.h"

/* Within this time, a node that has just started hears all reports. */
#define REPORTS_MS (3 * FSD_APP_REPORT_MS)

enum verdict { READY, NOT_YET, NOT_READY };

/* Is there an application to move? */
static enum verdict judge_application(struct fsd_drill *d)
{
	const json_t *leader = fsd_drill_leader(d);
	const json_t *claim_failure = fsd_conditions_find(d->status, "claim-failed", NULL);
	const bool lacks_report =
		!fsd_drill_report(d, leader) || fsd_drill_is_in_state(d, leader, "stopped");
	char line[FSD_SHOWN_SIZE], other[FSD_SHOWN_SIZE];
	const enum fsd_health health = fsd_health_of(d->status, line);
	const bool is_in_maintenance =
		fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, other);

	if (health == FSD_NO_LEADER || health == FSD_NOT_READY || health == FSD_REMOVED) {
		fsd_drill_explain(d, "%s", line);
	} else if (is_in_maintenance) {
		fsd_drill_explain(d, "%s", other);
	} else if (!json_array_size(fsd_at(d->status, "application"))) {
		fsd_drill_explain(
			d,
			"no node reports an application: start it with 'dqlitefs run --on-leader' "
			"and --health or --failover-after, or move only leadership with "
			"'dqlitefs transfer'; if a scheduler starts it, let that scheduler move it");
	} else if (!fsd_drill_is_in_state(d, leader, "running")) {
		fsd_drill_explain(d, "the application is not healthy on the leader, %s",
				  FSD_DRILL_LABEL(d, leader));
		fsd_drill_explain_whereabouts(d);
		fsd_drill_explain_output(d);
	} else if (fsd_member_down_part(d->status, leader)) {
		fsd_drill_explain(d, "%s is down on the leader, %s: see 'dqlitefs status'",
				  fsd_client_text(fsd_member_down_part(d->status, leader), "name",
						  line),
				  FSD_DRILL_LABEL(d, leader));
	} else if (claim_failure) {
		fsd_drill_explain(d, "%s, so clients would not follow a move",
				  fsd_client_text(claim_failure, "message", line));
	} else {
		return READY;
	}
	return lacks_report && !is_in_maintenance ? NOT_YET : NOT_READY;
}

void fsd_drill_explain_obstacle(struct fsd_drill *d, const json_t *member,
				const struct fsd_obstacle *obstacle)
{
	const json_t *condition = obstacle->condition;

	/* The message of a cluster's condition names the member itself. */
	if (!fsd_says_at(condition, "scope", "cluster"))
		fsd_drill_explain(d, "%s %s%s", FSD_DRILL_LABEL(d, member), obstacle->why,
				  condition ? ": " : "");
	if (condition)
		fsd_drill_explain(d, "%s: %s", fsd_text_at(condition, "message"),
				  fsd_text_at(condition, "remedy"));
}

/* Aims the drill at the member without an obstacle whose turn comes first. Among equals it is the first after the leader, so that
 * repeated drills visit every node. */
static enum verdict choose(struct fsd_drill *d)
{
	const json_t *members = fsd_at(d->status, "members");
	const size_t count = json_array_size(members);
	char error[FSD_ERRMSG_SIZE];
	const json_t *wanted = d->wanted ? fsd_members_find(d->status, d->wanted, error) : NULL;
	json_t *best = NULL;
	struct fsd_candidate best_candidate = {0};
	enum verdict verdict = NOT_READY;
	size_t leader = 0, unfit = 0;

	d->move.from = json_incref(fsd_drill_leader(d));
	while (leader < count && !fsd_is_same_node(json_array_get(members, leader), d->move.from))
		leader++;
	for (size_t step = 1; step <= count; step++) {
		json_t *member = json_array_get(members, (leader + step) % count);
		const struct fsd_obstacle obstacle =
			fsd_takeover_obstacle(d->status, member,
					      d->wanted ? FSD_TAKEOVER_RETRY : FSD_TAKEOVER_DRILL);

		if (d->wanted ? member != wanted : fsd_is_same_node(member, d->move.from))
			continue;
		if (!obstacle.why) {
			const struct fsd_candidate c = fsd_takeover_candidate(d->status, member);

			if (!best || fsd_rank_precedes(&c, &best_candidate, 0)) {
				best = member;
				best_candidate = c;
			}
			continue;
		}
		if (!d->wanted)
			fsd_drill_explain(d, "%s",
					  unfit ? "; " : "no other node could take over: ");
		fsd_drill_explain_obstacle(d, member, &obstacle);
		if (obstacle.may_end_soon)
			verdict = NOT_YET;
		unfit++;
	}
	if (best) {
		fsd_drill_aim(d, best);
		return READY;
	}
	if (!unfit && d->wanted)
		fsd_drill_explain(d, "%s", error);
	else if (!unfit)
		fsd_drill_explain(d,
				  "no other node could take over: the cluster has only this one");
	return verdict;
}

bool fsd_drill_await_start(struct fsd_drill *d, bool chooses)
{
	const uint64_t until_ms = rlog_clock_ms() + REPORTS_MS;

	for (;; usleep(FSD_DRILL_LOOK_MS * 1000)) {
		enum verdict verdict;

		fsd_drill_aim(d, NULL);
		if (!fsd_drill_survey(d))
			return false;
		verdict = judge_application(d);
		if (verdict == READY && chooses)
			verdict = choose(d);
		if (verdict != NOT_YET || rlog_clock_ms() >= until_ms)
			return verdict == READY;
	}
}

static bool read_url_of_setup(struct fsd_drill *d)
{
	if (fsd_url_of_setup(d->query.mount.mountpoint, &d->url))
		return true;
	fsd_drill_explain(d, "give 'dqlitefs setup' another --url");
	return false;
}

bool fsd_drill_prepare(struct fsd_drill *d)
{
	char why[FSD_SHOWN_SIZE];

	if (!d->query.uses_control) {
		fsd_drill_explain(
			d,
			"only root can move leadership: run this command as root on the daemon's "
			"host, or in its container");
		return false;
	}
	if (fsd_addresses_of_mount(d->query.mount.mountpoint, d->addresses, &d->address_count, why))
		return d->url.port || read_url_of_setup(d);
	fsd_drill_explain(d, "%s", why);
	return false;
}

void fsd_drill_warn_of_risk(const struct fsd_drill *d)
{
	const json_t *entry = fsd_conditions_failure(d->status, FSD_CHECK_CLUSTER);
	char line[FSD_SHOWN_SIZE];

	if (entry)
		fsd_complain("warning: a drill can pass, but the cluster is at risk: %s",
			     fsd_condition_line(d->status, entry, line));
}
