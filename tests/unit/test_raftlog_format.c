/* A server's format levels: when it raises its log, and whom it refuses. */
#include <string.h>
#include "../rig/server_rig.h"

enum { TERM = 2, LAST = 4, OLDER = RLOG_FORMAT_OLDEST - 1, NEWER = RLOG_FORMAT_OLDEST + 1 };

static unsigned remedies;

static void on_log(void *ctx, char level, const char *line)
{
	remedies += strstr(line, RLOG_FORMAT_REMEDY) != NULL;
}

static int set_up(void **state)
{
	struct rig *r = *state = rig_new();

	send_entries(r, TERM, 1, 1, TERM, LAST - 1, LAST);
	r->server->cb.log = on_log;
	r->server->format.reads = NEWER;
	r->sent_count = remedies = 0;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static void receive(struct rig *r, uint64_t from, struct rlog_message m)
{
	rlog_server_receive(r->server, from, from == OTHER ? "node2:1" : "node3:1", &m);
	turns(r);
}

static void heartbeat(struct rig *r, uint64_t term, unsigned needs)
{
	receive(r, THIRD,
		(struct rlog_message){RLOG_MSG_APPEND, .reads = NEWER, .needs = needs,
				      .append = {term, LAST, TERM, LAST}});
}

static void ask_for_vote(struct rig *r, uint64_t last, unsigned needs)
{
	receive(r, THIRD,
		(struct rlog_message){RLOG_MSG_VOTE, .reads = NEWER, .needs = needs,
				      .vote = {.version = 2,
					       .term = TERM + 1,
					       .candidate_id = THIRD,
					       .last_log_index = last,
					       .last_log_term = TERM,
					       .disrupt_leader = true}});
}

static void acknowledge(struct rig *r, uint64_t from, unsigned reads)
{
	receive(r, from,
		(struct rlog_message){RLOG_MSG_APPEND_RESULT, .reads = reads, .needs = 1,
				      .append_result = {.version = 2,
							.term = r->server->raft.current_term,
							.last_log_index = rlog_log_last(r->log),
							.features = 1}});
}

static void older_leader_is_heard_but_not_followed_until_it_has_risen(void **state)
{
	struct rig *r = *state;
	const char *address;

	heartbeat(r, TERM + 1, OLDER);
	heartbeat(r, TERM + 1, OLDER);
	assert_int_equal(r->server->raft.current_term, TERM);
	assert_int_equal(remedies, 1);
	assert_int_equal(r->sent_count, 2);
	assert_int_equal(r->sent[1].m.type, RLOG_MSG_NOTE);
	heartbeat(r, TERM + 1, RLOG_FORMAT_OLDEST);
	assert_int_equal(rlog_server_leader(r->server, &address), THIRD);
}

static void older_leader_of_a_past_term_learns_the_current_one(void **state)
{
	struct rig *r = *state;

	heartbeat(r, TERM - 1, OLDER);
	assert_int_equal(r->sent[0].m.type, RLOG_MSG_APPEND_RESULT);
	assert_int_equal(r->sent[0].m.append_result.term, TERM);
	assert_int_equal(remedies, 0);
}

static void older_candidate_gets_no_vote(void **state)
{
	struct rig *r = *state;

	ask_for_vote(r, LAST - 1, OLDER); /* it has merely missed the rise */
	assert_int_equal(remedies, 0);
	ask_for_vote(r, LAST, OLDER);
	assert_int_equal(r->server->raft.voted_for, 0);
	assert_int_equal(remedies, 1);
	ask_for_vote(r, LAST, RLOG_FORMAT_OLDEST);
	assert_int_equal(r->server->raft.voted_for, THIRD);
}

static void follower_stores_the_level_of_its_leader(void **state)
{
	struct rig *r = *state;

	heartbeat(r, TERM + 1, NEWER + 1);
	assert_int_equal(rlog_log_format(r->log), RLOG_FORMAT_OLDEST);
	heartbeat(r, TERM + 1, NEWER);
	assert_int_equal(rlog_log_format(r->log), NEWER);
}

static void leader_rises_when_all_read_the_level_and_no_hold_forbids(void **state)
{
	struct rig *r = *state;

	lead(r);
	rlog_server_limit_format(r->server, NEWER);
	acknowledge(r, OTHER, NEWER);
	assert_true(rlog_server_ready(r->server));
	assert_int_equal(rlog_server_format_of(r->server, THIRD), RLOG_FORMAT_OLDEST); /* unheard */
	assert_int_equal(rlog_log_format(r->log), RLOG_FORMAT_OLDEST);
	acknowledge(r, THIRD, RLOG_FORMAT_OLDEST);
	assert_int_equal(rlog_log_format(r->log), RLOG_FORMAT_OLDEST);
	rlog_server_limit_format(r->server, RLOG_FORMAT_OLDEST);
	acknowledge(r, THIRD, NEWER);
	assert_int_equal(rlog_log_format(r->log), RLOG_FORMAT_OLDEST);
	rlog_server_limit_format(r->server, NEWER);
	turns(r);
	assert_int_equal(rlog_log_format(r->log), NEWER);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(older_leader_is_heard_but_not_followed_until_it_has_risen),
		TEST(older_leader_of_a_past_term_learns_the_current_one),
		TEST(older_candidate_gets_no_vote),
		TEST(follower_stores_the_level_of_its_leader),
		TEST(leader_rises_when_all_read_the_level_and_no_hold_forbids),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
