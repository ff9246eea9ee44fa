/* A leader whose process has ended, and one of which that was said wrongly. Time is the test's. */
#include <stdlib.h>
#include <string.h>
#include "../rig/server_rig.h"
#include "silence.h"

enum { ELECTION_MS = 500, HEARTBEAT_MS = 50, AT_ONCE_MS = HEARTBEAT_MS / 2 + 1, TERM = 3 };

/* How often it has asked node `to` for a vote, or (`pre_vote`) whether it would get one. */
static unsigned asked(const struct rig *r, uint64_t to, bool pre_vote)
{
	unsigned count = 0;

	for (unsigned i = 0; i < r->sent_count; i++)
		count += r->sent[i].to == to && r->sent[i].m.type == RLOG_MSG_VOTE &&
			 r->sent[i].m.vote.pre_vote == pre_vote;
	return count;
}

static void answer_pre_vote(struct rig *r, bool granted)
{
	struct rlog_message m = {.type = RLOG_MSG_VOTE_RESULT};

	m.vote_result = (struct raft_request_vote_result){.version = 2,
							  .term = TERM + 1,
							  .vote_granted = granted,
							  .pre_vote = true};
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	turns(r);
}

/* Does it say that it would vote for node 3? */
static bool would_vote(struct rig *r)
{
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};

	m.vote = (struct raft_request_vote){.version = 2,
					    .term = TERM + 1,
					    .candidate_id = THIRD,
					    .last_log_index = 4,
					    .last_log_term = TERM,
					    .pre_vote = true};
	r->sent_count = 0;
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	assert_int_equal(r->sent_count, 1);
	assert_int_equal(r->sent[0].m.type, RLOG_MSG_VOTE_RESULT);
	return r->sent[0].m.vote_result.vote_granted;
}

/* Node 1 follows node 2, and has its entries. */
static int set_up(void **state)
{
	struct rig *r = rig_new();

	send_entries(r, TERM, 1, 1, TERM, 3, 4);
	pass(r, 10);
	r->sent_count = 0;
	*state = r;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static void follower_of_a_leader_that_has_gone_asks_for_votes_at_once(void **state)
{
	struct rig *r = *state;

	rlog_server_gone(r->server, OTHER);
	pass(r, AT_ONCE_MS);
	assert_int_equal(asked(r, THIRD, true), 1);
	assert_int_equal(r->server->raft.current_term, TERM);
	answer_pre_vote(r, true);
	assert_int_equal(asked(r, THIRD, false), 1);
	assert_int_equal(r->server->raft.current_term, TERM + 1);
}

static void new_leader_knows_that_the_former_one_has_voted(void **state)
{
	struct rig *r = *state;

	lead(r);
	assert_true(r->server->delivery.view.former_leader_answers);
}

static void vote_of_another_node_is_no_sign_of_the_former_leader(void **state)
{
	struct rig *r = *state;

	rlog_server_gone(r->server, OTHER);
	pass(r, AT_ONCE_MS);
	answer_pre_vote(r, true);
	assert_int_equal(r->server->delivery.view.term, TERM + 1);
	assert_false(r->server->delivery.view.former_leader_answers);
}

/* Two nodes whose terms are apart, where the one behind has the longer log: only it can win. */
static void candidate_of_a_former_term_learns_the_newest_from_who_refuses(void **state)
{
	struct rig *r = *state, *ahead = rig_new();
	const struct rlog_message *question = NULL;
	struct rlog_message m;

	send_entries(ahead, TERM + 20, 1, 1, TERM, 1, 2);
	pass(ahead, 3 * ELECTION_MS);
	rlog_server_gone(r->server, OTHER);
	pass(r, AT_ONCE_MS);
	for (unsigned i = 0; i < r->sent_count; i++)
		if (r->sent[i].to == THIRD && r->sent[i].m.type == RLOG_MSG_VOTE)
			question = &r->sent[i].m;
	assert_non_null(question);
	m = *question;
	ahead->sent_count = 0;
	m.vote.candidate_id = THIRD; /* both are node 1 */
	rlog_server_receive(ahead->server, THIRD, "node3:1", &m);
	assert_int_equal(ahead->sent_count, 1);
	m = ahead->sent[0].m;
	assert_int_equal(m.type, RLOG_MSG_VOTE_RESULT);
	rig_free(ahead);
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	assert_int_equal(r->server->raft.current_term, TERM + 20);
}

/* Node 3 has not heard of it yet. */
static void refused_follower_asks_again_and_no_term_passes(void **state)
{
	struct rig *r = *state;

	rlog_server_gone(r->server, OTHER);
	for (unsigned i = 0; i < ELECTION_MS; i++) {
		const unsigned before = asked(r, THIRD, true);

		pass(r, 1);
		if (asked(r, THIRD, true) > before)
			answer_pre_vote(r, false);
	}
	assert_in_range(asked(r, THIRD, true), 3, ELECTION_MS / HEARTBEAT_MS);
	assert_int_equal(r->server->raft.current_term, TERM);
	/* From then on as after any leader that fell silent. */
	r->sent_count = 0;
	pass(r, 2 * ELECTION_MS);
	assert_in_range(asked(r, THIRD, true), 1, 2);
}

/* Else each node would take votes from those that began before. */
static void vote_itself_is_not_hurried(void **state)
{
	struct rig *r = *state;

	rlog_server_gone(r->server, OTHER);
	pass(r, AT_ONCE_MS);
	answer_pre_vote(r, true);
	pass(r, ELECTION_MS - 1);
	assert_int_equal(asked(r, THIRD, false), 1);
	assert_int_equal(r->server->raft.current_term, TERM + 1);
}

static void follower_votes_for_another_as_soon_as_its_leader_has_gone(void **state)
{
	struct rig *r = *state;

	assert_false(would_vote(r));
	rlog_server_gone(r->server, THIRD);
	assert_false(would_vote(r));
	rlog_server_gone(r->server, OTHER);
	assert_true(would_vote(r));
}

static void leader_that_speaks_again_is_followed_again(void **state)
{
	struct rig *r = *state;

	rlog_server_gone(r->server, OTHER);
	pass(r, AT_ONCE_MS);
	assert_int_equal(r->server->raft.state, RAFT_CANDIDATE);
	send_entries(r, TERM, 4, TERM, TERM, 0, 4);
	assert_int_equal(r->server->delivery.view.leader_id, OTHER);
	pass(r, ELECTION_MS - 1);
	assert_int_equal(asked(r, THIRD, true), 0);
	assert_int_equal(r->server->raft.current_term, TERM);
}

/* libraft would let its timer begin anew. */
static void follower_that_still_writes_asks_when_that_has_ended(void **state)
{
	struct rig *r = *state;
	struct rlog_message m = {.type = RLOG_MSG_APPEND, .needs = RLOG_FORMAT_OLDEST};

	m.append.term = TERM;
	m.append.prev_index = 4;
	m.append.prev_term = TERM;
	m.append.count = 1;
	m.append.records = calloc(1, sizeof(*m.append.records));
	m.append.records[0] = (struct rlog_record){5, TERM, RAFT_COMMAND, rlog_buf_new(10)};
	memset(m.append.records[0].buf->data, 0, 10);
	rlog_server_receive(r->server, OTHER, "node2:1", &m);
	rlog_server_turn(r->server);
	assert_true(r->writing);
	rlog_server_gone(r->server, OTHER);
	for (unsigned i = 0; i < 2 * AT_ONCE_MS; i++) {
		rlog_server_now(r->server, ++r->now);
		assert_true(rlog_server_deadline(r->server) > r->now);
		rlog_server_turn(r->server);
	}
	assert_int_equal(asked(r, THIRD, true), 0);
	turns(r);
	assert_int_equal(asked(r, THIRD, true), 1);
}

/* And says so in its answers, as they are to be understood. */
static void follower_whose_files_lag_lets_others_ask_first(void **state)
{
	struct rig *r = *state;

	r->missing[SELF] = 3;
	for (unsigned i = 0; i < 4; i++) {
		pass(r, ELECTION_MS - 1);
		send_entries(r, TERM, 4, TERM, TERM, 0, 4);
		pass(r, ELECTION_MS - 1);
		send_entries(r, TERM, 4, TERM, TERM, 0, 4);
		assert_int_equal(r->sent[r->sent_count - 1].m.missing, 3);
	}
	r->sent_count = 0;
	rlog_server_gone(r->server, OTHER);
	pass(r, 3 * HEARTBEAT_MS - 1);
	assert_int_equal(asked(r, THIRD, true), 0);
	pass(r, HEARTBEAT_MS);
	assert_int_equal(asked(r, THIRD, true), 1);
}

static void follower_that_is_asked_by_a_shorter_log_asks_in_its_place(void **state)
{
	struct rig *r = *state;

	rlog_server_gone(r->server, OTHER);
	assert_true(would_vote(r));
	turns(r);
	assert_int_equal(asked(r, THIRD, true), 0);
	send_entries(r, TERM, 4, TERM, TERM, 1, 4);
	rlog_server_gone(r->server, OTHER);
	assert_false(would_vote(r));
	turns(r);
	assert_int_equal(asked(r, THIRD, true), 1);
}

/* Otherwise it would depose every leader that the other voters elect. */
static void successor_that_cannot_win_goes_back_to_pre_votes(void **state)
{
	struct rlog_message m = {.type = RLOG_MSG_TIMEOUT_NOW,
				 .timeout_now = {.term = TERM,
						 .last_log_index = 4,
						 .last_log_term = TERM}};
	struct rig *r = *state;

	rlog_server_receive(r->server, OTHER, "node2:1", &m);
	assert_int_equal(asked(r, THIRD, false), 1);
	r->sent_count = 0;
	pass(r, 10 * ELECTION_MS);
	assert_int_equal(r->server->raft.current_term, TERM + 1);
	assert_true(asked(r, THIRD, true) > 1);
	for (unsigned i = 0; i < r->sent_count; i++)
		assert_false(r->sent[i].m.type == RLOG_MSG_VOTE &&
			     r->sent[i].m.vote.disrupt_leader);
	lead(r);
}

static void sole_writer_that_is_held_up_gets_more_time(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = r->machines_answer = true;
	pass(r, RLOG_HELD_UP_MS);
	assert_int_equal(asked(r, THIRD, true), 0);
	pass(r, 2 * ELECTION_MS + HEARTBEAT_MS);
	assert_true(asked(r, THIRD, true) > 0);
}

/* A follower that was held up has sent nothing that the leader's machine could acknowledge. */
static void follower_that_was_held_up_first_tries_the_leaders_machine(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = true;
	r->now += 2ULL * ELECTION_MS;
	pass(r, ELECTION_MS / 4);
	assert_int_equal(asked(r, THIRD, true), 0);
	assert_false(would_vote(r));
	pass(r, ELECTION_MS / 4 + HEARTBEAT_MS);
	assert_true(asked(r, THIRD, true) > 0);
}

static void send_note(struct rig *r)
{
	struct rlog_message m = {.type = RLOG_MSG_NOTE,
				 .reads = RLOG_FORMAT_LEVEL,
				 .note = {.len = 1}};

	rlog_server_receive(r->server, OTHER, "node2:1", &m);
}

/* A leader that wakes may send a note before its next heartbeat. One that sends only notes has stopped leading. */
static void single_note_of_a_held_up_leader_does_not_end_its_time(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = r->machines_answer = true;
	pass(r, 2 * ELECTION_MS);
	send_note(r);
	pass(r, ELECTION_MS);
	assert_int_equal(asked(r, THIRD, true), 0);
	for (unsigned ms = 0; ms < ELECTION_MS; ms += HEARTBEAT_MS) {
		send_note(r);
		pass(r, HEARTBEAT_MS);
	}
	assert_true(asked(r, THIRD, true) > 0);
}

static void no_other_silent_leader_gets_more_time(void **state)
{
	struct rig *r = *state;

	for (int is_sole_writer = 0; is_sole_writer < 2; is_sole_writer++) {
		r->server->guests.are_refused = is_sole_writer;
		r->machines_answer = !is_sole_writer;
		send_entries(r, TERM, 4, TERM, TERM, 0, 4);
		pass(r, 2 * ELECTION_MS);
		assert_true(asked(r, THIRD, true) > 0);
	}
}

static void follow_patiently(struct rig *r)
{
	r->server->guests.are_refused = true;
	r->server->timing.election_timeout_ms = 2500;
	raft_set_election_timeout(&r->server->raft, 2500);
	send_entries(r, TERM, 4, TERM, TERM, 0, 4);
	r->sent_count = 0;
}

/* TCP can stretch a pause of 2 s to 4.2 s of silence. Each round would draw another random timer. */
static void patient_follower_outlasts_a_pause_and_then_keeps_asking(void **state)
{
	struct rig *r = *state;

	for (int round = 0; round < 10; round++) {
		follow_patiently(r);
		pass(r, 4400);
		assert_int_equal(asked(r, THIRD, true), 0);
		assert_false(would_vote(r));
		pass(r, 200);
		assert_int_equal(asked(r, THIRD, true), 1);
		answer_pre_vote(r, false);
		pass(r, 3 * HEARTBEAT_MS);
		assert_int_equal(asked(r, THIRD, true), 2);
	}
}

static void patient_follower_waits_for_a_held_up_leader_but_not_for_an_ended_one(void **state)
{
	struct rig *r = *state;

	follow_patiently(r);
	r->machines_answer = true;
	pass(r, 4400 + RLOG_HELD_UP_MS);
	assert_int_equal(asked(r, THIRD, true), 0);
	follow_patiently(r);
	rlog_server_gone(r->server, OTHER);
	pass(r, HEARTBEAT_MS);
	assert_int_equal(asked(r, THIRD, true), 1);
}

static void tiebreaker_is_ready_for_a_patient_server_and_stands_in_for_its_shorter_log(void **state)
{
	struct rig *r = *state;

	r->server->members.is_tiebreaker = true;
	raft_set_election_timeout(&r->server->raft, 2500);
	for (int round = 0; round < 20; round++) {
		struct rlog_message m = {.type = RLOG_MSG_VOTE,
					 .needs = RLOG_FORMAT_OLDEST,
					 .vote = {.version = 2,
						  .term = TERM + 1,
						  .candidate_id = THIRD,
						  .last_log_index = 3,
						  .last_log_term = TERM,
						  .pre_vote = true}};

		send_entries(r, TERM, 4, TERM, TERM, 0, 4);
		pass(r, 4400);
		assert_true(would_vote(r));
		rlog_server_receive(r->server, THIRD, "node3:1", &m);
		assert_int_equal(asked(r, THIRD, true), 1);
	}
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(candidate_of_a_former_term_learns_the_newest_from_who_refuses),
		TEST(follower_of_a_leader_that_has_gone_asks_for_votes_at_once),
		TEST(new_leader_knows_that_the_former_one_has_voted),
		TEST(vote_of_another_node_is_no_sign_of_the_former_leader),
		TEST(refused_follower_asks_again_and_no_term_passes),
		TEST(follower_that_is_asked_by_a_shorter_log_asks_in_its_place),
		TEST(vote_itself_is_not_hurried),
		TEST(tiebreaker_is_ready_for_a_patient_server_and_stands_in_for_its_shorter_log),
		TEST(patient_follower_outlasts_a_pause_and_then_keeps_asking),
		TEST(patient_follower_waits_for_a_held_up_leader_but_not_for_an_ended_one),
		TEST(sole_writer_that_is_held_up_gets_more_time),
		TEST(follower_that_was_held_up_first_tries_the_leaders_machine),
		TEST(single_note_of_a_held_up_leader_does_not_end_its_time),
		TEST(no_other_silent_leader_gets_more_time),
		TEST(successor_that_cannot_win_goes_back_to_pre_votes),
		TEST(follower_votes_for_another_as_soon_as_its_leader_has_gone),
		TEST(leader_that_speaks_again_is_followed_again),
		TEST(follower_that_still_writes_asks_when_that_has_ended),
		TEST(follower_whose_files_lag_lets_others_ask_first),
	};

	return cmocka_run_group_tests_name("raftlog_campaign", tests, NULL, NULL);
}
