/* The heartbeat of a leader that rests (rest.h). Time is the test's. */
#include "../rig/server_rig.h"
#include "rest.h"

enum { ELECTION_MS = 2500, REST_MS = 250, HEARTBEAT_MS = 50 };

/* Node 1 leads, and the others have all its entries. */
static int set_up(void **state)
{
	struct rig *r = rig_new();

	r->lives[OTHER] = r->lives[THIRD] = true;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	lead(r);
	pass(r, 1000);
	assert_false(rlog_server_may_rest(r->server)); /* with the default timeout */
	r->server->timing.election_timeout_ms = ELECTION_MS;
	raft_set_election_timeout(&r->server->raft, ELECTION_MS);
	assert_true(rlog_server_may_rest(r->server));
	rlog_server_rest(r->server, true);
	*state = r;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

/* Lets `ms` pass. Returns the longest time in which node 2 has acknowledged nothing. */
static unsigned longest_silence(struct rig *r, unsigned ms)
{
	const struct peer *other = rlog_server_member(r->server, OTHER);
	unsigned longest = 0;

	while (ms--) {
		r->sent_count = 0;
		pass(r, 1);
		if (r->now - other->acknowledged_ms + 1 > longest)
			longest = (unsigned)(r->now - other->acknowledged_ms + 1);
	}
	return longest;
}

static void ask_for_vote(struct rig *r)
{
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};

	m.vote = (struct raft_request_vote){.version = 2,
					    .term = r->server->raft.current_term + 1,
					    .candidate_id = THIRD,
					    .pre_vote = true};
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
}

static void period_is_a_tenth_of_the_timeout_within_limits(void **state)
{
	(void)state;
	assert_int_equal(rlog_rest_period_ms(100), RLOG_TICK_MS);
	assert_int_equal(rlog_rest_period_ms(RLOG_ELECTION_TIMEOUT_MS), RLOG_TICK_MS);
	assert_int_equal(rlog_rest_period_ms(1000), 100);
	assert_int_equal(rlog_rest_period_ms(60000), RLOG_REST_MAX_MS);
}

static void heartbeat_is_slow_during_the_rest_and_short_at_once_after_it(void **state)
{
	struct rig *r = *state;

	assert_int_equal(longest_silence(r, 4 * ELECTION_MS), REST_MS);
	assert_true(rlog_server_leads(r->server));
	rlog_server_rest(r->server, false);
	pass(r, 1);
	assert_int_equal(longest_silence(r, ELECTION_MS), HEARTBEAT_MS);
}

static void leader_outlasts_a_pause_of_two_seconds_but_not_the_loss_of_its_majority(void **state)
{
	struct rig *r = *state;

	for (unsigned phase_ms = 1; phase_ms < REST_MS; phase_ms += 31) {
		longest_silence(r, REST_MS + phase_ms);
		r->lives[OTHER] = r->lives[THIRD] = false;
		longest_silence(r, 2000);
		assert_true(rlog_server_leads(r->server));
		r->lives[OTHER] = r->lives[THIRD] = true;
		longest_silence(r, 2 * REST_MS);
	}
	r->lives[OTHER] = r->lives[THIRD] = false;
	longest_silence(r, ELECTION_MS + 2 * REST_MS);
	assert_false(rlog_server_leads(r->server));
	assert_false(rlog_server_may_rest(r->server));
}

static void impatient_member_ends_the_rest_but_one_that_returns_does_not(void **state)
{
	struct rig *r = *state;

	r->lives[THIRD] = false;
	longest_silence(r, ELECTION_MS);
	ask_for_vote(r);
	assert_true(rlog_server_may_rest(r->server));
	r->lives[THIRD] = true;
	longest_silence(r, ELECTION_MS);
	ask_for_vote(r);
	assert_false(rlog_server_may_rest(r->server));
}

static void leader_does_not_rest_during_a_transfer(void **state)
{
	struct rig *r = *state;

	assert_int_equal(rlog_server_transfer(r->server, OTHER, 1000), 0);
	assert_false(rlog_server_may_rest(r->server));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(period_is_a_tenth_of_the_timeout_within_limits),
		TEST(heartbeat_is_slow_during_the_rest_and_short_at_once_after_it),
		TEST(leader_outlasts_a_pause_of_two_seconds_but_not_the_loss_of_its_majority),
		TEST(impatient_member_ends_the_rest_but_one_that_returns_does_not),
		TEST(leader_does_not_rest_during_a_transfer),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
