/* Single decisions of the placement policy, and their words. The simulator checks what the decisions add up to. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "conditions/inquiry.h"
#include "conditions/takeover.h"
#include "notify/message.h"
#include "placement/backoff.h"
#include "placement/leader.h"

enum { NOW = 1000, SELF = 1, SECOND, THIRD };

static struct fsd_candidate standby(uint64_t id)
{
	return (struct fsd_candidate){.id = id,
				      .is_voter = true,
				      .is_connected = true,
				      .report = {.state = FSD_APP_STANDBY,
						 .failover = FSD_FAILOVER_ACCEPTS,
						 .hindrance = FSD_HINDRANCE_NONE,
						 .yielded_ago_s = UINT32_MAX}};
}

static struct fsd_placement_view healthy(void)
{
	struct fsd_placement_view v = {.self = standby(SELF),
				       .others = {standby(SECOND), standby(THIRD)},
				       .other_count = 2};

	v.self.is_leader = true;
	v.self.report.state = FSD_APP_RUNNING;
	v.self.report.failover = FSD_FAILOVER_DECLINES;
	v.self.report.hindrance = FSD_HINDRANCE_HAS_TURN;
	return v;
}

static void doubtful_leader_hands_on_only_if_no_server_chose_it(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.self.has_failed_visit = v.others[1].is_tiebreaker = true;
	v.handed_by = SECOND;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, 0);
	v.handed_by = THIRD;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, SECOND);
}

static void lapsed_lease_returns_the_application_but_an_ended_one_does_not(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.handed_by = SECOND;
	assert_true(fsd_placement_lease(&p, 7, THIRD, 100, NOW));
	assert_false(fsd_placement_lease(&p, 8, SELF, 100, NOW));
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 99).reason, FSD_STAY_HELD);
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 100).to, THIRD);
	assert_true(fsd_placement_lease(&p, 7, SELF, 0, NOW + 100));
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 100).to, 0);
}

static void failing_part_gives_each_machine_one_turn(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.self.report.failover = FSD_FAILOVER_YIELDS;
	v.self.report.partial = FSD_PARTIAL_UNCHECKED;
	v.self.report.yielded_ago_s = 0;
	v.others[0].report.yielded_ago_s = 299;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, THIRD);
	v.others[1].is_unfit = true;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, THIRD);
	v.others[1].report.yielded_ago_s = 1;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, 0);
	v.others[0].report.yielded_ago_s = 301;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, 0);
	v.self.report.partial = FSD_PARTIAL_UNSERVED;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, SECOND);
	v.self.report.partial = FSD_PARTIAL_UNCHECKED;
	v.others[1].report.yielded_ago_s = 300;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, SECOND);
	v.self.report.partial = FSD_PARTIAL_HEALTHY;
	v.others[0].report.yielded_ago_s = 86400;
	v.others[1].report.yielded_ago_s = UINT32_MAX;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, 0);
}

static void turn_with_a_failing_part_outlasts_a_reboot_but_not_a_healthy_run(void **state)
{
	struct fsd_placement_view v = healthy(), elsewhere = healthy();
	struct fsd_placement p = {0};

	v.self.report.failover = FSD_FAILOVER_YIELDS;
	v.self.report.partial = FSD_PARTIAL_HEALTHY;
	v.self.report.yielded_ago_s = 0;
	v.others[0].report.yielded_ago_s = v.others[1].report.yielded_ago_s = 86400;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, 0);
	v.others[0] = (struct fsd_candidate){.id = SECOND};
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 1000).to, 0);
	v.others[0] = standby(SECOND);
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 2000).to, 0);

	elsewhere.others[0] = elsewhere.self;
	elsewhere.others[0].id = SECOND;
	elsewhere.self = standby(SELF);
	fsd_placement_step(&p, &elsewhere, NOW + 3000);
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 4000).to, SECOND);
}

static void served_application_stays_until_its_claim_works(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.self.has_failed_visit = true;
	v.claim = FSD_CLAIM_PENDING;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).reason, FSD_STAY_WITH_CLIENTS);
	assert_false(fsd_placement_suits(&v, SECOND));
	v.claim = FSD_CLAIM_WORKS;
	assert_true(fsd_placement_needs_claim(&v));
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, SECOND);
	v.is_claim_doubted = true;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).reason, FSD_STAY_WITH_CLIENTS);
	v.claim = FSD_CLAIM_FAILS;
	v.is_url_down = true;
	assert_false(fsd_placement_needs_claim(&v));
}

static void application_returns_to_its_clients_unless_that_machine_is_drained(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.others[1].has_clients = v.others[1].has_failed = true;
	v.claim = FSD_CLAIM_PENDING;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, 0);
	assert_int_equal(fsd_placement_standby(&v)->id, THIRD);
	v.claim = FSD_CLAIM_FAILS;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, THIRD);
	v.claim = FSD_CLAIM_NONE; /* the stop has ended the calls */
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, THIRD);
	v.claim = FSD_CLAIM_FAILS;
	v.others[1].report.is_drained = true;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, SECOND);
}

static void pin_suspends_each_handover_but_the_return_to_the_clients(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {.pinned_until_ms = NOW + 1};

	v.claim = FSD_CLAIM_FAILS;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).reason, FSD_STAY_HELD);
	v.others[1].has_clients = true;
	assert_int_equal(fsd_placement_step(&p, &v, NOW).to, THIRD);
	assert_true(fsd_placement_lease(&p, 7, THIRD, 100, NOW));
	assert_int_equal(fsd_placement_step(&p, &v, NOW).reason, FSD_STAY_HELD);
}

/* The third member has the clients, and is lost. The second leads first. */
static void each_member_gets_one_turn_to_claim_until_a_claim_works(void **state)
{
	struct fsd_placement_view v = healthy(), before;
	struct fsd_placement p = {0};

	v.others[1].has_clients = true;
	v.others[1].is_connected = false;
	v.claim = FSD_CLAIM_FAILS;
	before = v;
	before.self.is_leader = false;
	before.others[0].is_leader = true;
	fsd_placement_step(&p, &before, NOW);
	assert_int_equal(fsd_placement_step(&p, &v, NOW + 1000).to, SECOND);
	fsd_placement_step(&p, &before, NOW + 10000);
	assert_int_equal(fsd_placement_step(&p, &v, NOW + FSD_CALM_MS).to, 0);
	v.claim = FSD_CLAIM_WORKS;
	fsd_placement_step(&p, &v, NOW + FSD_CALM_MS);
	v.claim = FSD_CLAIM_FAILS;
	assert_int_equal(fsd_placement_step(&p, &v, NOW + FSD_CALM_MS).to, SECOND);
}

/* The second member leads for half an hour, in which a part fails every five minutes. The third has had its turn before. */
static void standby_counts_no_turn_with_rare_failures_as_calm(void **state)
{
	const uint64_t turn_s = 1800, end_ms = NOW + turn_s * 1000;
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.others[0] = v.self;
	v.others[0].id = SECOND;
	v.self = standby(SELF);
	for (uint64_t s = 0; s < turn_s; s++) {
		v.others[0].report.failures = s / 300;
		fsd_placement_step(&p, &v, NOW + s * 1000);
	}
	assert_int_equal(p.running_since_ms, NOW); /* or such a part would hide `url-down` */
	v = healthy();
	v.self.report.failover = FSD_FAILOVER_YIELDS;
	v.self.report.partial = FSD_PARTIAL_HEALTHY;
	v.self.report.yielded_ago_s = 0;
	v.others[0].report.yielded_ago_s = turn_s;
	v.others[1].report.yielded_ago_s = 2 * turn_s;
	assert_int_equal(fsd_placement_step(&p, &v, end_ms + turn_s * 1000).to, 0);
}

static void ten_minutes_without_a_failure_give_each_machine_a_new_turn(void **state)
{
	struct fsd_placement_view v = healthy();
	struct fsd_placement p = {0};

	v.self.report.failures = 2;
	for (uint64_t ms = NOW; ms <= NOW + FSD_CALM_MS; ms += 1000)
		fsd_placement_step(&p, &v, ms);
	v.self.report.failures++;
	v.self.report.failover = FSD_FAILOVER_YIELDS;
	v.self.report.partial = FSD_PARTIAL_HEALTHY;
	v.others[0].report.yielded_ago_s = v.others[1].report.yielded_ago_s = 700;
	assert_int_equal(fsd_placement_step(&p, &v, NOW + FSD_CALM_MS + 1000).to, SECOND);
}

/* Is the first of two members incomplete, if they cannot hold so many of two floating addresses? `role` is the second's. */
static bool is_incomplete(size_t unusable_first, size_t unusable_second, const char *role)
{
	json_auto_t *status = json_pack("{s:[{s:s}, {s:s, s:s, s:b}], s:{}}", "members", "node",
					"1", "node", "2", "role", role, "connected", 1, "facts");

	for (size_t i = 0; i < 2; i++) {
		const size_t count = i ? unusable_second : unusable_first;

		json_object_set_new(fsd_at(status, "facts"), i ? "2" : "1",
				    json_pack("{s:{s:[s, s], s:[s*, s*], s:s?}}", "address",
					      "addresses", "a", "b", "unusable", count ? "a" : NULL,
					      count > 1 ? "b" : NULL, "problem",
					      count ? "no network" : NULL));
	}
	return fsd_takeover_candidate(status, json_array_get(fsd_at(status, "members"), 0))
		.is_incomplete;
}

static void address_that_all_machines_lack_keeps_none_from_its_turn(void **state)
{
	assert_false(is_incomplete(1, 1, "voter"));
	assert_true(is_incomplete(1, 0, "voter"));
	assert_false(is_incomplete(1, 0, "standby"));
	assert_true(is_incomplete(2, 2, "voter"));
}

static void standby_that_differs_comes_after_an_equal_one(void **state)
{
	json_auto_t *status =
		json_pack("{s:{s:s}, s:[{s:s}], s:{s:{s:{s:s}}, s:{s:{s:s}}}}", "leader", "node",
			  "1", "members", "node", "2", "facts", "1", "application", "version",
			  "new", "2", "application", "version", "old");
	struct fsd_placement_view v = healthy();

	v.others[0].is_different =
		fsd_takeover_candidate(status, json_array_get(fsd_at(status, "members"), 0))
			.is_different;
	assert_int_equal(fsd_placement_standby(&v)->id, THIRD);
	assert_false(fsd_placement_suits(&v, SECOND));
	v.others[1].is_different = true;
	assert_int_equal(fsd_placement_standby(&v)->id, SECOND);
	assert_true(fsd_placement_suits(&v, SECOND));
}

/* The message of `no-standby` if the only standby reports this, or "". `reason` is that of a maintenance, or NULL. */
static const char *no_standby(const char *state, const char *failover, const char *hindrance,
			      const char *reason)
{
	static char message[256];
	json_auto_t *status = json_pack(
		"{s:s, s:{s:s}, s:[{s:s, s:s, s:b}, {s:s, s:s, s:s, s:b}], s:[{s:s, s:s}, {s:s, s:s, s:s, s:s}], s:o?}",
		"application_state", "running", "leader", "node", "1", "members", "node", "1",
		"role", "voter", "connected", 1, "node", "2", "address", "m2", "role", "voter",
		"connected", 1, "application", "node", "1", "state", "running", "node", "2",
		"state", state, "failover", failover, "hindrance", hindrance, "maintenance",
		reason ? json_pack("{s:s}", "reason", reason) : NULL);

	fsd_conditions_judge(status, "/app");
	snprintf(message, sizeof(message), "%s",
		 fsd_text_at(fsd_conditions_find(status, "no-standby", NULL), "message"));
	return message;
}

static void standby_that_the_policy_passes_over_is_not_ready(void **state)
{
	assert_string_equal(no_standby("standby", "accepts", "none", NULL), "");
	assert_non_null(strstr(no_standby("stopping", "declines", "previous-instance", NULL),
			       "m2 has an instance already"));
	assert_string_not_equal(no_standby("standby", "declines", "node-down", NULL), "");
	assert_string_not_equal(no_standby("standby", "accepts", "unknown", NULL), "");
	assert_string_not_equal(no_standby("standby", "accepts", "a new word", NULL), "");
	assert_string_not_equal(no_standby("failed", "off", "has-turn", NULL), "");
}

static void maintenance_takes_no_standby_away(void **state)
{
	assert_string_equal(no_standby("standby", "declines", "node-down", "operator"), "");
}

static void notification_names_the_ban_of_a_machine(void **state)
{
	json_auto_t *status =
		json_pack("{s:s, s:[{s:s, s:s, s:s, s:b}], s:[{s:s, s:s, s:b}]}",
			  "application_state", "down", "members", "node", "1", "address", "m1:7000",
			  "role", "voter", "connected", 1, "application", "node", "1", "state",
			  "failed", "stopped_by_operator", 1);
	json_auto_t *message = NULL;

	fsd_conditions_judge(status, "/app");
	message = fsd_notify_message(FSD_NOTIFY_PROBLEM, "/app", fsd_at(status, "conditions"));
	assert_non_null(
		strstr(fsd_text_at(message, "text"),
		       "m1:7000 is banned by an operator's stop: run 'dqlitefs app start /app'\n"));
}

static void assert_first_machine(json_t *status, const char *expected)
{
	const json_t *machines;

	fsd_conditions_judge(status, "/app");
	machines = fsd_at(fsd_conditions_find(status, "application-down", NULL), "machines");
	assert_string_equal(fsd_text_at(json_array_get(machines, 0), "message"), expected);
}

/* Asserts what `application-down` says of a standby. `leader` is a node's ID, and `code` that of an unhealthy voter. */
static void assert_prospect(const char *leader, const char *hindrance, const char *code,
			    const char *expected)
{
	json_auto_t *status = json_pack(
		"{s:s, s:{s:s}, s:[{s:s, s:s, s:s, s:b}], s:[{s:s, s:s, s:s, s:s}], s:{s:[{s:s, s:s}]}}",
		"application_state", "down", "leader", "node", leader, "members", "node", "2",
		"address", "m2:7000", "role", "voter", "connected", 1, "application", "node", "2",
		"state", "standby", "failover", "accepts", "hindrance", hindrance, "quorum",
		"unhealthy", "node", "2", "code", code);

	assert_first_machine(status, expected);
}

static void standby_that_cannot_lead_promises_no_turn(void **state)
{
	assert_prospect("1", "none", "lacks-entries", "m2:7000 tries when the leader gives up");
	assert_prospect("1", "none", "disk-full",
			"m2:7000 cannot serve now: see 'dqlitefs status /app' there");
	assert_prospect("", "node-down", "no-leader", "m2:7000 waits for the election of a leader");
}

static void standby_promises_no_turn_after_an_operators_stop(void **state)
{
	json_auto_t *status = json_pack(
		"{s:s, s:{s:s}, s:[{s:s, s:s, s:s, s:b}], s:[{s:s, s:s, s:b}, {s:s, s:s, s:s, s:s}]}",
		"application_state", "down", "leader", "node", "1", "members", "node", "2",
		"address", "m2:7000", "role", "voter", "connected", 1, "application", "node", "1",
		"state", "failed", "stopped_by_operator", 1, "node", "2", "state", "standby",
		"failover", "accepts", "hindrance", "none");

	assert_first_machine(status,
			     "m2:7000 does not take over after an operator's stop on the leader");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(doubtful_leader_hands_on_only_if_no_server_chose_it),
		cmocka_unit_test(lapsed_lease_returns_the_application_but_an_ended_one_does_not),
		cmocka_unit_test(failing_part_gives_each_machine_one_turn),
		cmocka_unit_test(turn_with_a_failing_part_outlasts_a_reboot_but_not_a_healthy_run),
		cmocka_unit_test(served_application_stays_until_its_claim_works),
		cmocka_unit_test(application_returns_to_its_clients_unless_that_machine_is_drained),
		cmocka_unit_test(pin_suspends_each_handover_but_the_return_to_the_clients),
		cmocka_unit_test(each_member_gets_one_turn_to_claim_until_a_claim_works),
		cmocka_unit_test(standby_counts_no_turn_with_rare_failures_as_calm),
		cmocka_unit_test(ten_minutes_without_a_failure_give_each_machine_a_new_turn),
		cmocka_unit_test(address_that_all_machines_lack_keeps_none_from_its_turn),
		cmocka_unit_test(standby_that_differs_comes_after_an_equal_one),
		cmocka_unit_test(standby_that_the_policy_passes_over_is_not_ready),
		cmocka_unit_test(maintenance_takes_no_standby_away),
		cmocka_unit_test(notification_names_the_ban_of_a_machine),
		cmocka_unit_test(standby_that_cannot_lead_promises_no_turn),
		cmocka_unit_test(standby_promises_no_turn_after_an_operators_stop),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
