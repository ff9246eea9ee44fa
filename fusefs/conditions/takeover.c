/* See takeover.h. */
#include "conditions/takeover.h"

#include "base/report_json.h"
#include "base/strv.h"
#include "conditions/predicates.h"

typedef void predicate_fn(struct fsd_inquiry *q);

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

/* Does one of the `predicates` find more than a remark about the member? The list ends with NULL. */
static bool has(const json_t *status, const json_t *member, predicate_fn *const *predicates)
{
	static const struct fsd_condition any = {.name = "",
						 .summary = "",
						 .remedy = "",
						 .effect = FSD_BLOCKS_FAILOVER};
	json_auto_t *found = json_array();
	struct fsd_inquiry q = {.status = status, .mountpoint = "/", .row = &any, .found = found};

	while (*predicates)
		(*predicates++)(&q);
	FSD_EACH(entry, found)
		if (fsd_is_same_node(entry, member) && fsd_flag_at(entry, "blocks_failover"))
			return true;
	return false;
}

#define HAS(status, member, ...) has(status, member, (predicate_fn *const[]){__VA_ARGS__, NULL})

/* Has the follower's node a fault of its own? In a status that is not judged, only the lasting ones count, because the report of
 * the others outlives them. */
static bool has_faulty_node(const json_t *status, const json_t *member)
{
	const json_t *told = fsd_member_facts(status, member, FSD_CONDITIONS_TOPIC);

	if (!fsd_at(status, "conditions"))
		return fsd_at(told, "repair-failed") || fsd_at(told, "cannot-open") ||
		       fsd_at(told, "mount-lost");
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (fsd_is_same_node(entry, member) && fsd_says_at(entry, "scope", "node") &&
		    fsd_flag_at(entry, "disables_node"))
			return true;
	return false;
}

static const json_t *unhealthy_entry(const json_t *status, const json_t *member)
{
	return fsd_entry_about(fsd_at(status, "quorum.unhealthy"), member);
}

/* The member for the policy, but for `is_incomplete`, which depends on the others. Only a status with a "quorum" tells whether it
 * would refuse leadership now. */
static struct fsd_candidate by_itself(const json_t *status, const json_t *member)
{
	const json_t *facts = facts_of(status, member);
	const bool is_leader = fsd_is_same_node(member, fsd_at(status, "leader"));
	const bool refuses =
		fsd_strv_contains(FSD_STRV("silent", "disk-full", "request-stuck", "catching-up"),
				  fsd_text_at(unhealthy_entry(status, member), "code"));
	const bool is_faulty = has_faulty_node(status, member) ||
			       HAS(status, member, fsd_find_port_closed, fsd_find_handshake_refused,
				   fsd_find_voter_unhealthy);

	return (struct fsd_candidate){.is_leader = is_leader,
				      .is_voter = fsd_says_at(member, "role", "voter"),
				      .is_tiebreaker = fsd_flag_at(member, "tiebreaker"),
				      .is_connected = fsd_member_is_present(status, member),
				      .cannot_serve = refuses && !is_leader,
				      .is_behind = fsd_string_at(facts, "application.behind"),
				      .is_different = HAS(status, member, fsd_find_standby_differs,
							  fsd_find_configuration_differs),
				      .has_failed_visit = HAS(status, member, fsd_find_tour_failed),
				      .is_doubtful =
					      (is_faulty && !is_leader) ||
					      HAS(status, member, fsd_find_standby_port_taken,
						  fsd_find_standby_lacks_path),
				      .has_failed = HAS(status, member, fsd_find_standby_failed),
				      .is_unfit = fsd_string_at(facts, "application.missing"),
				      .has_address = json_is_boolean(fsd_at(facts, "address.held")),
				      .report = fsd_application_report_of(
					      fsd_entry_about(fsd_at(status, "application"),
							      member))};
}

/* Can the member hold a floating address, and has no other a claim to more of them? */
static bool holds_most(const json_t *status, const json_t *member)
{
	const size_t own = count_usable(facts_of(status, member));

	FSD_EACH(other, fsd_at(status, "members"))
		if (count_usable(facts_of(status, other)) > own) {
			const struct fsd_candidate rival = by_itself(status, other),
						   it = by_itself(status, member);

			if (fsd_rank_claims_addresses(&rival, &it))
				return false;
		}
	return own;
}

/* Returns what the member's setup lacks by its facts (daemon/facts.h), or NULL. */
static const char *why_incomplete(const json_t *status, const json_t *member)
{
	const json_t *facts = facts_of(status, member);
	const json_t *of_leader = facts_of(status, fsd_at(status, "leader"));

	/* A member whose facts have not arrived has shown no unit or container. */
	FSD_EACH(name, fsd_at(of_leader, "application.members"))
		if ((!facts || fsd_at(facts, "application")) && !covers(facts, name))
			return "it is not set up for all of the leader's units or containers: see 'dqlitefs status'";
	if (facts && !fsd_at(facts, "address") &&
	    json_is_boolean(fsd_at(of_leader, "address.held")))
		return "it is not set up for the floating address: see 'dqlitefs status'";
	return holds_most(status, member) ? NULL : fsd_string_at(facts, "address.problem");
}

const char *fsd_takeover_lack(const json_t *status, const json_t *member)
{
	const char *missing = fsd_string_at(facts_of(status, member), "application.missing");

	return missing ? missing : why_incomplete(status, member);
}

struct fsd_candidate fsd_takeover_candidate(const json_t *status, const json_t *member)
{
	struct fsd_candidate c = by_itself(status, member);

	c.is_incomplete = why_incomplete(status, member);
	return c;
}

/* ---- the obstacle, in words ---------------------------------------------------------------------- */

/* The member for the policy, without what a report says only for the moment. */
static struct fsd_candidate settled(const json_t *status, const json_t *member,
				    enum fsd_takeover purpose)
{
	const bool is_in_maintenance = json_is_object(fsd_at(status, "maintenance"));
	struct fsd_candidate c = fsd_takeover_candidate(status, member);

	/* The answer to "ask" is newer than the report. */
	if (json_is_boolean(fsd_at(member, "drained")))
		c.report.is_drained = fsd_flag_at(member, "drained");
	/* The facts of a member that has just connected are still due, which is no reason for an alarm. */
	c.is_incomplete &= facts_of(status, member) || purpose != FSD_TAKEOVER_FAILOVER;
	/* In maintenance, each `run` counts its node as down. */
	if (c.report.hindrance == FSD_HINDRANCE_NODE_DOWN && is_in_maintenance)
		c.report.hindrance = FSD_HINDRANCE_NONE;
	return c;
}

const json_t *fsd_takeover_cause(const json_t *status, const json_t *member,
				 enum fsd_takeover purpose)
{
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (fsd_flag_at(entry, "disables_node") && fsd_is_same_node(entry, member) &&
		    (purpose != FSD_TAKEOVER_RETRY ||
		     !fsd_says_at(entry, "name", "standby-failed")))
			return entry;
	return NULL;
}

struct fsd_obstacle fsd_takeover_obstacle(const json_t *status, const json_t *member,
					  enum fsd_takeover purpose)
{
	/* The other ranks have a condition, which says more. */
	static const char *const clauses[FSD_RANKS] = {
		[FSD_RANK_DRAINED] = "is drained ('dqlitefs drain --undo' there ends that)",
		[FSD_RANK_RESTING] =
			"rests after the application has failed there (wait, or restart its 'dqlitefs run')",
		[FSD_RANK_NO_RUN] =
			"has no 'dqlitefs run' with --health or --failover-after (start that service there)",
		[FSD_RANK_PREVIOUS_INSTANCE] =
			"has an instance already (it is still ending, or its 'dqlitefs run' lacks --on-leader)",
		[FSD_RANK_NON_VOTER] = "is not a voter",
		[FSD_RANK_TIEBREAKER] = "is a tiebreaker"};
	const struct fsd_candidate c = settled(status, member, purpose);
	const enum fsd_rank rank = fsd_rank_obstacle(&c, purpose);
	const json_t *cause = fsd_takeover_cause(status, member, purpose);

	if (c.is_leader)
		return (struct fsd_obstacle){.why = "is the leader already"};
	if (rank == FSD_RANK_READY)
		return (struct fsd_obstacle){0};
	if (unhealthy_entry(status, member))
		return (struct fsd_obstacle){
			.why = fsd_text_at(unhealthy_entry(status, member), "why")};
	if (clauses[rank])
		return (struct fsd_obstacle){.why = clauses[rank],
					     .may_end_soon = rank == FSD_RANK_NO_RUN ||
							     rank == FSD_RANK_PREVIOUS_INSTANCE};
	return (struct fsd_obstacle){
		.why = cause		 ? "is not ready"
		       : c.is_incomplete ? "is not set up like the leader (see 'dqlitefs status')"
					 : "is not ready (see the output of 'dqlitefs run' there)",
		.condition = cause,
		.may_end_soon = true};
}
