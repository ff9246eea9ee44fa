/* See takeover.h. */
#include "conditions/takeover.h"

#include "conditions/predicates.h"
#include "node/report_json.h"
#include "node/strv.h"

/* Does the machine with these facts supervise the unit or container `name`? */
static bool covers(const json_t *facts, const json_t *name)
{
	FSD_EACH(own, fsd_at(facts, "application.members"))
		if (json_equal(own, name))
			return true;
	return false;
}

static const json_t *facts_of(const json_t *status, const json_t *member)
{
	return json_object_get(fsd_at(status, "facts"), fsd_text_at(member, "node"));
}

/* How many floating addresses the machine with these facts can hold. A problem that names no unusable one concerns all. */
static size_t count_usable(const json_t *facts)
{
	const size_t all = json_array_size(fsd_at(facts, "address.addresses"));
	const size_t unusable = json_array_size(fsd_at(facts, "address.unusable"));

	if (!fsd_string_at(facts, "address.problem"))
		return all;
	return unusable && unusable < all && !fsd_flag_at(facts, "address.stopped") ? all - unusable
										    : 0;
}

/* Could the address move to the member? Not if it is drained or banned, or has given up. */
static bool is_rival(const json_t *status, const json_t *member)
{
	const struct fsd_candidate c = {.is_leader =
						fsd_is_same_node(member, fsd_at(status, "leader")),
					.is_voter = fsd_says_at(member, "role", "voter"),
					.is_connected = true,
					.report = fsd_application_report_of(
						fsd_entry_about(fsd_at(status, "application"),
								member))};

	return fsd_rank_of(&c) < FSD_RANK_GAVE_UP || fsd_rank_of(&c) == FSD_RANK_NO_RUN;
}

/* Can the machine hold a floating address, and no rival more of them? */
static bool holds_most(const json_t *status, const json_t *facts)
{
	FSD_EACH(member, fsd_at(status, "members"))
		if (count_usable(facts_of(status, member)) > count_usable(facts) &&
		    is_rival(status, member))
			return false;
	return count_usable(facts);
}

/* Returns what a member's setup lacks by its own `facts` (daemon/facts.h), which may be NULL; or NULL. */
static const char *why_incomplete(const json_t *status, const json_t *facts)
{
	const json_t *of_leader = facts_of(status, fsd_at(status, "leader"));

	/* Release 0.5.0 has no facts, and runs only one unit or container. */
	FSD_EACH(name, fsd_at(of_leader, "application.members"))
		if ((!facts || fsd_at(facts, "application")) && !covers(facts, name))
			return "it is not set up for all of the leader's units or containers: see 'dqlitefs status'";
	if (facts && !fsd_at(facts, "address") &&
	    json_is_boolean(fsd_at(of_leader, "address.held")))
		return "it is not set up for the floating address: see 'dqlitefs status'";
	return holds_most(status, facts) ? NULL : fsd_string_at(facts, "address.problem");
}

const char *fsd_takeover_lack(const json_t *status, const json_t *member)
{
	const json_t *facts = facts_of(status, member);
	const char *missing = fsd_string_at(facts, "application.missing");

	return missing ? missing : why_incomplete(status, facts);
}

/* Does the member have a condition that makes it doubtful? */
static bool is_doubtful(const json_t *status, const json_t *member)
{
	static const struct fsd_condition any = {.name = "", .summary = "", .remedy = ""};
	json_auto_t *found = json_array();
	struct fsd_inquiry q = {.status = status, .mountpoint = "/", .row = &any, .found = found};

	fsd_find_tour_failed(&q);
	fsd_find_standby_port_taken(&q);
	fsd_find_standby_lacks_path(&q);
	return fsd_entry_about(found, member);
}

/* Would the member refuse leadership now? Only a status with a "quorum" tells. */
static bool cannot_serve(const json_t *status, const json_t *member)
{
	const json_t *unhealthy = fsd_entry_about(fsd_at(status, "quorum.unhealthy"), member);

	return !fsd_is_same_node(member, fsd_at(status, "leader")) &&
	       fsd_strv_contains(FSD_STRV("silent", "disk-full", "request-stuck", "catching-up"),
				 fsd_text_at(unhealthy, "code"));
}

struct fsd_candidate fsd_takeover_candidate(const json_t *status, const json_t *member)
{
	const json_t *facts = facts_of(status, member), *leader = fsd_at(status, "leader");

	return (struct fsd_candidate){.is_leader = fsd_is_same_node(member, leader),
				      .is_voter = fsd_says_at(member, "role", "voter"),
				      .is_tiebreaker = fsd_flag_at(member, "tiebreaker"),
				      .is_connected = fsd_member_is_present(status, member),
				      .cannot_serve = cannot_serve(status, member),
				      .is_behind = fsd_string_at(facts, "application.behind"),
				      .is_doubtful = is_doubtful(status, member),
				      .is_unfit = fsd_string_at(facts, "application.missing"),
				      .is_incomplete = why_incomplete(status, facts),
				      .has_address = json_is_boolean(fsd_at(facts, "address.held")),
				      .report = fsd_application_report_of(
					      fsd_entry_about(fsd_at(status, "application"),
							      member))};
}

const json_t *fsd_takeover_disability(const json_t *status, const json_t *member,
				      enum fsd_takeover purpose)
{
	FSD_EACH(entry, fsd_at(status, "conditions")) {
		if (purpose == FSD_TAKEOVER_RETRY && fsd_says_at(entry, "name", "standby-failed"))
			continue;
		if (fsd_flag_at(entry, "disables_node") && fsd_is_same_node(entry, member))
			return entry;
	}
	return NULL;
}

/* Returns why a drill must not move to the member, or NULL. A failover asks less: any server with a `run` is better than none. */
static const char *why_not_now(const json_t *member, const json_t *report)
{
	if (fsd_flag_at(member, "drained"))
		return "is drained ('dqlitefs drain --undo' there ends that)";
	if (fsd_says_at(report, "state", "failed"))
		return "rests after the application has failed there (wait, or restart its 'dqlitefs run')";
	if (report && !fsd_says_at(report, "state", "standby") &&
	    !fsd_says_at(report, "state", "stopped"))
		return "has an instance already (it is still ending, or its 'dqlitefs run' lacks --on-leader)";
	return NULL;
}

struct fsd_obstacle fsd_takeover_obstacle(const json_t *status, const json_t *member,
					  enum fsd_takeover purpose)
{
	const json_t *unhealthy = fsd_entry_about(fsd_at(status, "quorum.unhealthy"), member);
	const json_t *report = fsd_entry_about(fsd_at(status, "application"), member);
	const json_t *facts = facts_of(status, member);
	const char *lack = fsd_takeover_lack(status, member);
	const bool is_planned = purpose != FSD_TAKEOVER_FAILOVER;
	const bool lacks_run = !report || fsd_says_at(report, "state", "stopped");
	struct fsd_obstacle o = {.may_end_soon = lacks_run && !fsd_flag_at(member, "tiebreaker")};

	if (fsd_is_same_node(member, fsd_at(status, "leader")))
		o.why = "is the leader already";
	else if (!fsd_says_at(member, "role", "voter"))
		o.why = "is not a voter";
	else if (is_planned && unhealthy)
		o.why = fsd_text_at(unhealthy, "why");
	else if (fsd_flag_at(member, "tiebreaker"))
		o.why = "is a tiebreaker";
	else if (is_planned && why_not_now(member, report))
		o.why = why_not_now(member, report);
	else if (lacks_run)
		o.why = "has no 'dqlitefs run' with --health or --failover-after (start that service there)";
	else if (fsd_takeover_disability(status, member, purpose))
		o = (struct fsd_obstacle){.why = "is not ready",
					  .condition =
						  fsd_takeover_disability(status, member, purpose),
					  .may_end_soon = true};
	/* The facts of a member that has just connected are still due, which is no reason for an alarm. */
	else if (lack && (facts || is_planned))
		o = (struct fsd_obstacle){
			.why = "is not set up like the leader (see 'dqlitefs status')",
			.may_end_soon = true};
	return o;
}
