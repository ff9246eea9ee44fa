/* Members taken out of the cluster, by hand or by whoever comes back at their address. Time is the test's. */
#include <errno.h>
#include <string.h>
#include "../rig/server_rig.h"
#include "base/configuration.h"

enum { ELECTION_MS = 500, NEWCOMER = 9 };

/* Node 1 leads, and has for a while; the others answer. */
static int set_up(void **state)
{
	struct rig *r = rig_new();

	r->lives[OTHER] = r->lives[THIRD] = true;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	lead(r);
	pass(r, 2 * ELECTION_MS);
	*state = r;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static bool is_member(const struct rig *r, uint64_t id)
{
	struct rlog_member members[RLOG_MEMBERS_MAX];
	unsigned count = rlog_server_members(r->server, members);

	for (unsigned i = 0; i < count; i++)
		if (members[i].id == id)
			return true;
	return false;
}

static void member_is_removed_by_an_entry(void **state)
{
	struct rlog_quorum left;
	struct rig *r = *state;
	uint64_t index, term;

	r->lives[THIRD] = false;
	pass(r, 2 * ELECTION_MS);
	assert_int_equal(rlog_server_remove(r->server, THIRD, &left, &index, &term), 0);
	assert_int_equal(rlog_server_outcome_of(r->server, index, term), 0);
	pass(r, 100);
	assert_int_equal(rlog_server_outcome_of(r->server, index, term), 1);
	assert_false(is_member(r, THIRD));
	assert_int_equal(rlog_server_remove(r->server, THIRD, &left, &index, &term), -ENOENT);
}

static void removal_without_a_majority_left_is_refused(void **state)
{
	struct rlog_quorum left;
	struct rig *r = *state;
	uint64_t index, term;

	r->lives[THIRD] = false;
	pass(r, 2 * ELECTION_MS);
	assert_int_equal(rlog_server_remove(r->server, OTHER, &left, &index, &term), -EHOSTUNREACH);
	assert_int_equal(left.voters, 2);
	assert_int_equal(left.needed, 2);
	assert_int_equal(left.answering, 1);
	assert_int_equal(rlog_server_remove(r->server, SELF, &left, &index, &term), -EBUSY);
	pass(r, 100);
	assert_true(is_member(r, OTHER) && is_member(r, SELF));
}

/* RLOG_SPARE: it is no member. */
static enum rlog_member_role role_of(const struct rig *r, uint64_t id)
{
	struct rlog_member members[RLOG_MEMBERS_MAX];
	unsigned count = rlog_server_members(r->server, members);

	for (unsigned i = 0; i < count; i++)
		if (members[i].id == id)
			return members[i].role;
	return RLOG_SPARE;
}

/* Node 3 answers for `ms` as who has only the first entry, and had acknowledged more. */
static void forgets(struct rig *r, unsigned ms)
{
	r->lives[THIRD] = false;
	for (unsigned i = 0; i < ms && role_of(r, THIRD) == RLOG_VOTER; i += 50) {
		struct rlog_message m = {.type = RLOG_MSG_APPEND_RESULT};

		m.append_result.term = r->server->raft.current_term;
		m.append_result.rejected = rlog_log_last(r->log);
		m.append_result.last_log_index = 1;
		m.append_result.version = 2;
		m.append_result.features = 1;
		rlog_server_receive(r->server, THIRD, "node3:1", &m);
		pass(r, 50);
	}
}

static void member_that_lost_what_it_acknowledged_begins_again_as_a_standby(void **state)
{
	struct rig *r = *state;

	forgets(r, ELECTION_MS / 2); /* a moment says nothing */
	assert_int_equal(role_of(r, THIRD), RLOG_VOTER);
	forgets(r, 2 * ELECTION_MS);
	pass(r, 100);
	assert_int_equal(role_of(r, THIRD), RLOG_STANDBY);
	r->lives[THIRD] = true;
	pass(r, ELECTION_MS);
	assert_int_equal(role_of(r, THIRD), RLOG_VOTER);
}

static void member_that_lost_what_it_acknowledged_makes_no_majority(void **state)
{
	struct rlog_quorum left;
	struct rig *r = *state;
	uint64_t index, term;

	r->lives[OTHER] = false;
	pass(r, ELECTION_MS - 100);
	forgets(r, 2 * ELECTION_MS);
	assert_int_equal(role_of(r, THIRD), RLOG_VOTER);
	assert_int_equal(rlog_server_remove(r->server, OTHER, &left, &index, &term), -EHOSTUNREACH);
	assert_int_equal(left.answering, 1);
}

enum { STANDBY = THIRD + 1, REPLACE_MS = 10000 };

static void answers_as(struct rig *r, bool stands_by, uint16_t zone, unsigned ms)
{
	for (; ms > 0; ms -= 100) {
		struct rlog_message m = {.type = RLOG_MSG_APPEND_RESULT,
					 .stands_by = stands_by,
					 .zone = zone};

		m.append_result.term = r->server->raft.current_term;
		m.append_result.last_log_index = rlog_log_last(r->log);
		m.append_result.version = 2;
		m.append_result.features = 1;
		rlog_server_receive(r->server, STANDBY, "node4:1", &m);
		pass(r, 100);
	}
}

static void answers_as_standby(struct rig *r, unsigned ms)
{
	answers_as(r, true, 0, ms);
}

static void standby_votes_for_whom_is_gone_and_stays_when_that_is_taken_out(void **state)
{
	struct rlog_quorum left;
	struct rig *r = *state;
	uint64_t index, term;

	r->server->members.replace_after_ms = REPLACE_MS;
	assert_int_equal(rlog_server_add(r->server, STANDBY, "node4:1", &index, &term), 0);
	answers_as_standby(r, 2 * REPLACE_MS);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY); /* nobody is gone */
	r->lives[THIRD] = false;
	answers_as_standby(r, REPLACE_MS - 1000);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY); /* not for long enough */
	answers_as_standby(r, 4000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER);
	assert_int_equal(role_of(r, THIRD), RLOG_SPARE);
	assert_int_equal(rlog_server_remove(r->server, THIRD, &left, &index, &term), 0);
	answers_as_standby(r, 4000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER); /* two voters are worse than three */
}

static void standby_votes_no_more_when_the_other_is_back(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	r->server->members.replace_after_ms = REPLACE_MS;
	assert_int_equal(rlog_server_add(r->server, STANDBY, "node4:1", &index, &term), 0);
	r->lives[THIRD] = false;
	answers_as_standby(r, REPLACE_MS + 4000);
	assert_int_equal(role_of(r, THIRD), RLOG_SPARE);
	r->lives[THIRD] = true;
	rlog_server_reads(r->server, THIRD, "node3:1", RLOG_FORMAT_LEVEL); /* it greets */
	answers_as_standby(r, 4000);
	assert_int_equal(role_of(r, THIRD), RLOG_VOTER);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY);
}

static void leader_with_a_spare_sleeps_between_heartbeats(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	r->server->members.replace_after_ms = REPLACE_MS;
	assert_int_equal(rlog_server_add(r->server, STANDBY, "node4:1", &index, &term), 0);
	r->lives[THIRD] = false;
	answers_as_standby(r, REPLACE_MS + 4000);
	assert_int_equal(role_of(r, THIRD), RLOG_SPARE);
	rlog_server_tick(r->server);
	turns(r);
	assert_in_range(rlog_server_deadline(r->server), r->now + 1,
			r->now + r->server->timing.heartbeat_ms);
}

/* Node 4 answers, and wants to vote. */
static void answers_as_fourth(struct rig *r, unsigned ms)
{
	answers_as(r, false, 0, ms);
}

static void want(struct rig *r, unsigned voters)
{
	uint64_t index, term;

	assert_int_equal(rlog_server_want_voters(r->server, voters, &index, &term), 0);
	answers_as_fourth(r, 200);
	assert_int_equal(rlog_server_outcome_of(r->server, index, term), 1);
	assert_int_equal(r->server->members.voters, voters);
}

static void fourth_node_votes_only_when_a_voter_is_gone_and_keeps_the_vote(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	r->server->members.replace_after_ms = REPLACE_MS;
	want(r, 3);
	assert_int_equal(rlog_server_add(r->server, STANDBY, "node4:1", &index, &term), 0);
	answers_as_fourth(r, 2 * REPLACE_MS);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY);
	r->lives[THIRD] = false;
	answers_as_fourth(r, REPLACE_MS - 1000);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY);
	answers_as_fourth(r, 4000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER);
	assert_int_equal(role_of(r, THIRD), RLOG_SPARE);
	r->lives[THIRD] = true;
	rlog_server_reads(r->server, THIRD, "node3:1", RLOG_FORMAT_LEVEL); /* it greets */
	answers_as_fourth(r, 4000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER);
	assert_int_equal(role_of(r, THIRD), RLOG_STANDBY);
	assert_int_equal(r->server->members.voters, 3); /* after all these changes */
}

static void number_of_voters_is_followed_up_and_down(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	assert_int_equal(rlog_server_add(r->server, STANDBY, "node4:1", &index, &term), 0);
	answers_as_fourth(r, 1000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER); /* nobody has said how many */
	r->server->lead.since_ms = r->now;		   /* it does not know yet who answers */
	want(r, 3);
	answers_as_fourth(r, 2000);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY);
	want(r, 5);
	answers_as_fourth(r, 1000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER);
	r->lives[OTHER] = false; /* who does not answer goes first */
	answers_as_fourth(r, 1000);
	want(r, 3);
	answers_as_fourth(r, 1000);
	assert_int_equal(role_of(r, OTHER), RLOG_STANDBY);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER);
}

static void voters_are_spread_over_the_zones(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	r->server->members.zone = r->zone[OTHER] = 1;
	r->zone[THIRD] = 2;
	want(r, 3);
	assert_int_equal(rlog_server_add(r->server, STANDBY, "node4:1", &index, &term), 0);
	answers_as(r, false, 2, 5000);
	assert_int_equal(role_of(r, STANDBY), RLOG_STANDBY); /* it is no better */
	answers_as(r, false, 3, 5000);
	assert_int_equal(role_of(r, STANDBY), RLOG_VOTER);
	assert_int_equal(role_of(r, OTHER), RLOG_STANDBY);
	index = r->server->members.committed;
	answers_as(r, false, 3, 5000);
	assert_int_equal(r->server->members.committed, index); /* and that is the end of it */
}

static void newcomer_replaces_who_is_gone_from_its_address(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	r->lives[THIRD] = false;
	pass(r, 1); /* it may live yet */
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node3:1", &index, &term), -EAGAIN);
	pass(r, 100);
	assert_true(is_member(r, THIRD));
	pass(r, 2 * ELECTION_MS);
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node3:1", &index, &term), -EAGAIN);
	pass(r, 100);
	assert_false(is_member(r, THIRD));
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node3:1", &index, &term), 0);
	pass(r, 100);
	assert_int_equal(rlog_server_outcome_of(r->server, index, term), 1);
	assert_true(is_member(r, NEWCOMER));
}

/* Node 2 listens where node 3 did, which is gone: node 3 can be removed, and others join, all the same. */
static void address_of_one_that_is_gone_keeps_no_change_back(void **state)
{
	struct rlog_quorum left;
	struct rig *r = *state;
	uint64_t index, term;

	r->lives[THIRD] = false;
	pass(r, 2 * ELECTION_MS);
	rlog_server_listens(r->server, OTHER, "node3:1");
	pass(r, 200);
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node9:1", &index, &term), 0);
	pass(r, 200);
	assert_true(is_member(r, NEWCOMER) && is_member(r, THIRD));
	assert_int_equal(rlog_server_remove(r->server, THIRD, &left, &index, &term), 0);
	pass(r, 200);
	assert_false(is_member(r, THIRD));
	assert_string_equal(rlog_configuration_find(&r->server->raft.configuration, OTHER)->address,
			    "node3:1");
}

/* A leader may have missed the greeting that came from the new address. */
static void earlier_greeting_does_not_undo_a_change_of_address(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	rlog_server_listens(r->server, OTHER, "node2:2");
	pass(r, 200);
	rlog_server_listens(r->server, THIRD, "node3:1");
	for (uint64_t id = OTHER; id <= THIRD; id++) {
		const char *address = id == OTHER ? "node2:3" : "node3:3";

		assert_int_equal(rlog_server_add(r->server, id, address, &index, &term), 0);
		pass(r, 200);
		assert_string_equal(
			rlog_configuration_find(&r->server->raft.configuration, id)->address,
			address);
	}
}

static void newcomer_does_not_replace_who_answers(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;

	for (unsigned i = 0; i < 20; i++) {
		assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node3:1", &index, &term),
				 -EAGAIN);
		pass(r, 100);
	}
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node1:1", &index, &term),
			 -EADDRINUSE);
	assert_true(is_member(r, THIRD) && is_member(r, SELF));
}

static void invented_standby_makes_place_for_a_newcomer(void **state)
{
	struct rig *r = *state;
	uint64_t index, term;
	char address[32];

	for (unsigned id = 100; id < 100 + RLOG_MEMBERS_MAX - 3; id++) {
		snprintf(address, sizeof address, "invented%u:1", id);
		assert_int_equal(rlog_server_add(r->server, id, address, &index, &term), 0);
		pass(r, 100);
	}
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node9:1", &index, &term), -EAGAIN);
	pass(r, 100);
	assert_int_equal(rlog_server_add(r->server, NEWCOMER, "node9:1", &index, &term), 0);
	pass(r, 100);
	assert_true(is_member(r, NEWCOMER) && is_member(r, THIRD));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(member_is_removed_by_an_entry, set_up, tear_down),
		cmocka_unit_test_setup_teardown(earlier_greeting_does_not_undo_a_change_of_address,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(removal_without_a_majority_left_is_refused, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(
			member_that_lost_what_it_acknowledged_begins_again_as_a_standby, set_up,
			tear_down),
		cmocka_unit_test_setup_teardown(
			member_that_lost_what_it_acknowledged_makes_no_majority, set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			standby_votes_for_whom_is_gone_and_stays_when_that_is_taken_out, set_up,
			tear_down),
		cmocka_unit_test_setup_teardown(standby_votes_no_more_when_the_other_is_back,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			fourth_node_votes_only_when_a_voter_is_gone_and_keeps_the_vote, set_up,
			tear_down),
		cmocka_unit_test_setup_teardown(number_of_voters_is_followed_up_and_down, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(leader_with_a_spare_sleeps_between_heartbeats,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(voters_are_spread_over_the_zones, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(newcomer_replaces_who_is_gone_from_its_address,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(address_of_one_that_is_gone_keeps_no_change_back,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(newcomer_does_not_replace_who_answers, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(invented_standby_makes_place_for_a_newcomer, set_up,
						tear_down),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
