/* A leader that loses its majority, and what comes of its term and of what waits for a commit. Time is the
 * test's. */
#include <stdlib.h>
#include <string.h>
#include "../rig/server_rig.h"
#include "silence.h"

enum { ELECTION_MS = 500, HEARTBEAT_MS = 50 };

static struct rlog_request request;

static void submit(struct rig *r)
{
	memset(&request, 0, sizeof(request));
	request.done = on_done;
	request.buf = rlog_buf_new(100);
	memset(request.buf->data, 0, 100);
	rlog_server_submit(r->server, &request);
	turns(r);
}

/* Node 1 leads, and has for a while. */
static int set_up(void **state)
{
	struct rig *r = rig_new();

	r->lives[OTHER] = r->lives[THIRD] = true;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	lead(r);
	pass(r, 2 * ELECTION_MS);
	assert_true(r->server->delivery.view.ready);
	*state = r;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static uint64_t lose_majority(struct rig *r)
{
	const uint64_t term = r->server->raft.current_term;

	r->lives[OTHER] = r->lives[THIRD] = false;
	pass(r, ELECTION_MS - HEARTBEAT_MS);
	assert_int_equal(r->server->delivery.view.role, RLOG_LEADER);
	pass(r, 2 * HEARTBEAT_MS);
	assert_int_not_equal(r->server->delivery.view.role, RLOG_LEADER);
	assert_int_equal(r->server->delivery.view.leader_id, 0);
	r->sent_count = 0;
	return term;
}

/* Node 3 asks whether it would get this node's vote. True: it would. */
static bool is_asked_for_its_vote(struct rig *r)
{
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};

	m.vote = (struct raft_request_vote){.version = 2,
					    .term = r->server->raft.current_term + 1,
					    .candidate_id = THIRD,
					    .last_log_index = 100,
					    .last_log_term = r->server->raft.current_term,
					    .pre_vote = true};
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	for (unsigned i = r->sent_count; i-- > 0;)
		if (r->sent[i].m.type == RLOG_MSG_VOTE_RESULT)
			return r->sent[i].m.vote_result.vote_granted;
	fail_msg("no answer");
	return false;
}

static void leader_whose_majority_is_back_goes_on_in_its_term(void **state)
{
	struct rig *r = *state;
	const unsigned applied = r->applied_count;
	uint64_t term;

	r->lives[OTHER] = r->lives[THIRD] = false;
	submit(r);
	term = lose_majority(r);
	pass(r, 4 * ELECTION_MS);
	assert_int_equal(r->server->raft.current_term, term);
	assert_int_equal(r->applied_count, applied);
	r->sent_count = 0;
	r->lives[OTHER] = true;
	rlog_server_reads(r->server, OTHER, "node2:1", RLOG_FORMAT_LEVEL); /* a greeting */
	pass(r, 10);
	assert_int_equal(r->server->delivery.view.role, RLOG_LEADER);
	assert_true(r->server->delivery.view.ready);
	assert_int_equal(r->server->raft.current_term, term);
	assert_int_equal(r->committed, 1);
	assert_int_equal(r->unknown, 0);
}

static void leader_refuses_its_vote_to_a_node_that_makes_its_majority(void **state)
{
	struct rig *r = *state;
	const uint64_t term = lose_majority(r);

	assert_false(is_asked_for_its_vote(r));
	r->lives[THIRD] = true;
	pass(r, 10);
	assert_true(r->server->delivery.view.ready);
	assert_int_equal(r->server->raft.current_term, term);
}

/* It is heard, and does not hear: somebody else has to lead. */
static void leader_that_is_not_answered_votes_the_next_time(void **state)
{
	struct rig *r = *state;

	lose_majority(r);
	assert_false(is_asked_for_its_vote(r));
	pass(r, ELECTION_MS + 2 * HEARTBEAT_MS);
	assert_int_not_equal(r->server->delivery.view.role, RLOG_LEADER);
	r->sent_count = 0;
	assert_true(is_asked_for_its_vote(r));
	assert_int_not_equal(r->server->delivery.view.role, RLOG_LEADER);
}

static void leader_of_a_term_that_has_passed_does_not_go_on(void **state)
{
	struct rig *r = *state;
	const uint64_t term = lose_majority(r);
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};

	m.vote = (struct raft_request_vote){.version = 2,
					    .term = term + 1,
					    .candidate_id = THIRD,
					    .last_log_index = 1};
	m.vote.last_log_term = 1;
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	assert_int_equal(r->server->raft.current_term, term + 1);
	turns(r);
	rlog_server_reads(r->server, OTHER, "node2:1", RLOG_FORMAT_LEVEL);
	turns(r);
	assert_int_not_equal(r->server->delivery.view.role, RLOG_LEADER);
}

/* Its log may have lost what it had sent in that term. */
static void leader_that_started_again_does_not_go_on(void **state)
{
	struct rig *r = *state;

	lose_majority(r);
	stop(r);
	start(r);
	rlog_server_reads(r->server, OTHER, "node2:1", RLOG_FORMAT_LEVEL);
	turns(r);
	assert_int_not_equal(r->server->delivery.view.role, RLOG_LEADER);
	assert_true(is_asked_for_its_vote(r));
}

static void sole_writer_waits_for_voters_that_are_held_up(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = r->machines_answer = true;
	r->lives[OTHER] = r->lives[THIRD] = false;
	pass(r, RLOG_HELD_UP_MS);
	assert_true(rlog_server_leads(r->server));
	pass(r, ELECTION_MS + HEARTBEAT_MS);
	assert_false(rlog_server_leads(r->server));
}

static void sole_writer_that_is_cut_off_steps_down_like_any_leader(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = true;
	lose_majority(r);
}

static void patient_leader_outlasts_a_pause_and_steps_down_before_an_election(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = true;
	r->server->timing.election_timeout_ms = 2500;
	raft_set_election_timeout(&r->server->raft, 2500);
	r->lives[OTHER] = r->lives[THIRD] = false;
	for (unsigned ms = 100; ms <= 4400; ms += 100) {
		r->sent_count = 0;
		pass(r, 100);
		assert_true(ms > 4200 || rlog_server_leads(r->server));
	}
	assert_false(rlog_server_leads(r->server));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(leader_whose_majority_is_back_goes_on_in_its_term),
		TEST(leader_refuses_its_vote_to_a_node_that_makes_its_majority),
		TEST(leader_that_is_not_answered_votes_the_next_time),
		TEST(leader_of_a_term_that_has_passed_does_not_go_on),
		TEST(leader_that_started_again_does_not_go_on),
		TEST(patient_leader_outlasts_a_pause_and_steps_down_before_an_election),
		TEST(sole_writer_waits_for_voters_that_are_held_up),
		TEST(sole_writer_that_is_cut_off_steps_down_like_any_leader),
	};

	return cmocka_run_group_tests_name("raftlog_regain", tests, NULL, NULL);
}
