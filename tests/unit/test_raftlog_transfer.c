/* Leadership handed to a node that answers, and not to one that does not; how long nobody writes
 * meanwhile. Time is the test's. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "../rig/server_rig.h"

enum { ELECTION_MS = 500, HEARTBEAT_MS = 50, TIMEOUT_MS = 5000, REQUESTS_MAX = 2000 };

struct cluster {
	struct rig *rig;
	struct rlog_request requests[REQUESTS_MAX];
	unsigned submitted;
};

static bool transfers(const struct cluster *c)
{
	return c->rig->server->transfer.is_on;
}

/* Submit; true when it commits within `ms`. */
static bool write_within(struct cluster *c, unsigned ms)
{
	struct rlog_request *req = &c->requests[c->submitted++];
	const unsigned committed = c->rig->committed;

	assert_true(c->submitted < REQUESTS_MAX);
	memset(req, 0, sizeof(*req));
	req->done = on_done;
	req->buf = rlog_buf_new(100);
	rlog_server_submit(c->rig->server, req);
	turns(c->rig);
	for (; c->rig->committed == committed && ms > 0; ms--)
		pass(c->rig, 1);
	return c->rig->committed > committed;
}

/* Node 1 leads, and has for a while; the others answer. */
static int set_up(void **state)
{
	struct cluster *c = calloc(1, sizeof(*c));

	c->rig = rig_new();
	c->rig->lives[OTHER] = c->rig->lives[THIRD] = true;
	send_entries(c->rig, 1, 1, 1, 1, 3, 4);
	lead(c->rig);
	pass(c->rig, 2 * ELECTION_MS);
	assert_true(write_within(c, 10));
	*state = c;
	return 0;
}

static int tear_down(void **state)
{
	struct cluster *c = *state;

	rig_free(c->rig);
	free(c);
	return 0;
}

static void target_that_answers_is_told_to_take_over(void **state)
{
	struct cluster *c = *state;

	assert_int_equal(rlog_server_transfer(c->rig->server, THIRD, TIMEOUT_MS), 0);
	pass(c->rig, 100);
	assert_int_equal(c->rig->asked[THIRD], 1);
	assert_int_equal(c->rig->asked[OTHER], 0);
}

static void silent_target_is_refused_at_once_and_nothing_waits(void **state)
{
	struct cluster *c = *state;

	c->rig->lives[THIRD] = false;
	pass(c->rig, ELECTION_MS + 100);
	assert_int_equal(rlog_server_transfer(c->rig->server, THIRD, TIMEOUT_MS), -EHOSTUNREACH);
	assert_false(transfers(c));
	assert_true(write_within(c, 10));
	/* Any other: that which answers. */
	assert_int_equal(rlog_server_transfer(c->rig->server, 0, TIMEOUT_MS), 0);
	pass(c->rig, 100);
	assert_int_equal(c->rig->asked[OTHER], 1);
}

static void target_that_falls_silent_lets_writes_go_on_as_soon_as_that_is_known(void **state)
{
	struct cluster *c = *state;

	c->rig->lives[THIRD] = false;
	pass(c->rig, 1); /* nobody can know yet */
	assert_int_equal(rlog_server_transfer(c->rig->server, THIRD, TIMEOUT_MS), 0);
	assert_true(write_within(c, ELECTION_MS + HEARTBEAT_MS + 10));
	assert_false(transfers(c));
	assert_int_equal(rlog_server_transfer_result(c->rig->server), -EHOSTUNREACH);
	assert_true(write_within(c, 10));
}

/* It answers, but never leads. */
static void target_that_does_not_take_over_holds_writes_half_of_the_time(void **state)
{
	struct cluster *c = *state;
	const uint64_t begun = c->rig->now;
	unsigned longest = 0, held = 0;

	assert_int_equal(rlog_server_transfer(c->rig->server, THIRD, TIMEOUT_MS), 0);
	while (transfers(c)) {
		const uint64_t at = c->rig->now;

		assert_true(write_within(c, TIMEOUT_MS));
		held += (unsigned)(c->rig->now - at);
		if (c->rig->now - at > longest)
			longest = (unsigned)(c->rig->now - at);
		pass(c->rig, 10);
	}
	assert_int_equal(rlog_server_transfer_result(c->rig->server), -ETIMEDOUT);
	assert_in_range(c->rig->now - begun, TIMEOUT_MS, TIMEOUT_MS + 20);
	/* What comes after a pause, libraft may send with the next heartbeat only. */
	assert_in_range(longest, 1, ELECTION_MS + HEARTBEAT_MS + 10);
	assert_in_range(held, ELECTION_MS, TIMEOUT_MS / 2 + ELECTION_MS);
	assert_true(c->rig->asked[THIRD] > 1);
	assert_true(write_within(c, 10));
}

/* It leads since just now, and has not heard node 3. */
static void transfer_as_new_leader(struct cluster *c)
{
	rig_free(c->rig);
	c->rig = rig_new();
	send_entries(c->rig, 1, 1, 1, 1, 3, 4);
	c->rig->lives[OTHER] = true;
	lead(c->rig);
	assert_int_equal(rlog_server_transfer(c->rig->server, THIRD, TIMEOUT_MS), 0);
}

/* Whom a new leader has not heard yet may well live. */
static void new_leader_waits_until_it_can_know_who_answers(void **state)
{
	struct cluster *c = *state;

	transfer_as_new_leader(c);
	assert_true(write_within(c, 10)); /* this one does not wait */
	c->rig->lives[THIRD] = true;
	pass(c->rig, 200);
	assert_int_equal(c->rig->asked[THIRD], 1);
}

static void new_leader_gives_up_when_it_can_know(void **state)
{
	struct cluster *c = *state;

	transfer_as_new_leader(c);
	pass(c->rig, ELECTION_MS + 10);
	assert_false(transfers(c));
	assert_int_equal(rlog_server_transfer_result(c->rig->server), -EHOSTUNREACH);
	assert_int_equal(c->rig->asked[THIRD], 0);
}

/* ---- who can serve -------------------------------------------------------------------------- */

static void any_target_is_one_whose_files_are_up_to_date(void **state)
{
	struct cluster *c = *state;

	for (unsigned lags = OTHER; lags <= THIRD; lags++) {
		struct rig *r = c->rig;
		const unsigned other = OTHER + THIRD - lags;

		r->missing[lags] = 3;
		r->missing[other] = 0;
		r->asked[OTHER] = r->asked[THIRD] = 0;
		pass(r, 2 * HEARTBEAT_MS);
		assert_int_equal(rlog_server_transfer(r->server, 0, TIMEOUT_MS), 0);
		pass(r, 100);
		assert_int_equal(r->asked[other], 1);
		assert_int_equal(r->asked[lags], 0);
		while (transfers(c)) /* nobody takes it */
			pass(r, 10);
	}
	/* But the one that was asked for. */
	c->rig->asked[THIRD] = 0;
	c->rig->missing[THIRD] = 3;
	assert_int_equal(rlog_server_transfer(c->rig->server, THIRD, TIMEOUT_MS), 0);
	pass(c->rig, 100);
	assert_int_equal(c->rig->asked[THIRD], 1);
}

enum { YIELD_MS = 3000 };

/* It leads, and its files lack what was written before. */
static struct rig *lead_behind(struct cluster *c)
{
	rig_free(c->rig);
	c->rig = rig_new();
	c->rig->lives[OTHER] = c->rig->lives[THIRD] = true;
	c->rig->missing[SELF] = 3;
	send_entries(c->rig, 1, 1, 1, 1, 3, 4);
	lead(c->rig);
	return c->rig;
}

static void leader_that_cannot_serve_hands_over_to_a_node_that_can(void **state)
{
	struct rig *r = lead_behind(*state);

	r->missing[OTHER] = 2;
	pass(r, YIELD_MS - 1);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	pass(r, 2 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER], 0);
	assert_int_equal(r->asked[THIRD], 1);
}

static void tiebreaker_hands_over_as_soon_as_a_server_has_its_entries(void **state)
{
	struct rig *r = lead_behind(*state);

	r->server->members.is_tiebreaker = true;
	r->missing[SELF] = 1;
	r->missing[OTHER] = 1; /* another tiebreaker */
	r->missing[THIRD] = 4;
	pass(r, 4 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	r->missing[THIRD] = 0;
	pass(r, 2 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER], 0);
	assert_int_equal(r->asked[THIRD], 1);
}

static void leader_that_cannot_serve_stays_where_nobody_can(void **state)
{
	struct rig *r = lead_behind(*state);

	r->missing[OTHER] = r->missing[THIRD] = 4;
	pass(r, 2 * YIELD_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	r->missing[OTHER] = 0;
	pass(r, 2 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER], 1);
}

static void leader_that_could_serve_once_does_not_hand_over(void **state)
{
	struct rig *r = lead_behind(*state);

	pass(r, YIELD_MS - 100);
	r->missing[SELF] = 0;
	pass(r, 200);
	/* What it writes itself may be on its way to the files for long. */
	assert_true(write_within(*state, 10));
	r->missing[SELF] = r->server->delivery.index;
	pass(r, 2 * YIELD_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
}

static void leader_that_resumes_its_term_has_served_in_it(void **state)
{
	struct rig *r = ((struct cluster *)*state)->rig;

	r->missing[SELF] = r->server->delivery.index;
	r->lives[OTHER] = r->lives[THIRD] = false;
	pass(r, 2 * ELECTION_MS);
	assert_false(rlog_server_leads(r->server));
	r->lives[OTHER] = r->lives[THIRD] = true;
	rlog_server_receive(r->server, OTHER, "node2:1",
			    &(struct rlog_message){.type = RLOG_MSG_NOTE});
	pass(r, 2 * YIELD_MS);
	assert_true(rlog_server_ready(r->server));
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
}

/* ---- a disk that does not answer ------------------------------------------------------------- */

static void leader_whose_write_the_others_have_outrun_hands_over_soon(void **state)
{
	struct cluster *c = *state;
	struct rig *r = c->rig;

	r->hangs = true;
	assert_false(write_within(c, ELECTION_MS * 5 / 4 - HEARTBEAT_MS));
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	pass(r, 3 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 1);
}

/* One other voter is no majority, so the disk is not outrun. */
static void leader_whose_write_does_not_end_hands_over(void **state)
{
	struct cluster *c = *state;
	struct rig *r = c->rig;

	r->hangs = true;
	r->lives[THIRD] = false;
	assert_false(write_within(c, YIELD_MS - 2 * HEARTBEAT_MS));
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	pass(r, 4 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 1);
}

/* Applications hang before they come to commit. */
static void leader_that_writes_nothing_sees_that_its_disk_hangs(void **state)
{
	struct cluster *c = *state;
	struct rig *r = c->rig;

	pass(r, 2 * YIELD_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	r->hangs = true;
	pass(r, YIELD_MS - HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	pass(r, 1000 + 4 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 1);
}

enum { SOLE_WRITER_MS = 15000 };

static void sole_writer_outlasts_a_pause_but_not_a_disk_that_hangs(void **state)
{
	struct cluster *c = *state;
	struct rig *r = c->rig;

	r->server->guests.are_refused = true;
	r->hangs = true;
	assert_false(write_within(c, SOLE_WRITER_MS - 2 * HEARTBEAT_MS));
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	pass(r, 4 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 1);
}

static void idle_sole_writer_is_as_patient(void **state)
{
	struct rig *r = ((struct cluster *)*state)->rig;

	r->server->guests.are_refused = true;
	r->hangs = true;
	pass(r, SOLE_WRITER_MS - HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 0);
	pass(r, 1000 + 4 * HEARTBEAT_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 1);
}

/* One voter alone could not be elected without this node's disk. */
static void sole_writer_stays_until_the_others_have_stored_more(void **state)
{
	struct cluster *c = *state;
	struct rig *r = c->rig;

	r->server->guests.are_refused = true;
	r->hangs = true;
	r->lives[THIRD] = false;
	assert_false(write_within(c, 2 * SOLE_WRITER_MS));
	assert_int_equal(r->asked[OTHER], 0);
	r->lives[THIRD] = true;
	pass(r, ELECTION_MS);
	assert_int_equal(r->asked[OTHER] + r->asked[THIRD], 1);
}

static unsigned answers_to_a_vote(struct rig *r, uint64_t term)
{
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};
	unsigned count = 0;

	m.vote = (struct raft_request_vote){.version = 2,
					    .term = term,
					    .candidate_id = THIRD,
					    .last_log_index = 1000,
					    .last_log_term = term - 1,
					    .disrupt_leader = true};
	r->sent_count = 0;
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	for (unsigned i = 0; i < r->sent_count; i++)
		count += r->sent[i].m.type == RLOG_MSG_VOTE_RESULT;
	return count;
}

/* It could not store the term, and would answer nobody any more. */
static void node_whose_disk_hangs_takes_part_in_no_later_term(void **state)
{
	struct cluster *c = *state;
	struct rig *r = c->rig;
	const uint64_t term = r->server->raft.current_term;

	r->hangs = true;
	write_within(c, YIELD_MS + 2 * HEARTBEAT_MS);
	assert_int_equal(answers_to_a_vote(r, term + 1), 0);
	assert_int_equal(r->server->raft.current_term, term);
	r->hangs = false;
	turns(r);
	assert_int_equal(answers_to_a_vote(r, term + 1), 1);
	assert_int_equal(r->server->raft.current_term, term + 1);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(target_that_answers_is_told_to_take_over),
		TEST(silent_target_is_refused_at_once_and_nothing_waits),
		TEST(target_that_falls_silent_lets_writes_go_on_as_soon_as_that_is_known),
		TEST(target_that_does_not_take_over_holds_writes_half_of_the_time),
		TEST(new_leader_waits_until_it_can_know_who_answers),
		TEST(new_leader_gives_up_when_it_can_know),
		TEST(any_target_is_one_whose_files_are_up_to_date),
		TEST(leader_that_cannot_serve_hands_over_to_a_node_that_can),
		TEST(tiebreaker_hands_over_as_soon_as_a_server_has_its_entries),
		TEST(leader_that_cannot_serve_stays_where_nobody_can),
		TEST(leader_that_could_serve_once_does_not_hand_over),
		TEST(leader_that_resumes_its_term_has_served_in_it),
		TEST(leader_whose_write_the_others_have_outrun_hands_over_soon),
		TEST(leader_whose_write_does_not_end_hands_over),
		TEST(sole_writer_outlasts_a_pause_but_not_a_disk_that_hangs),
		TEST(idle_sole_writer_is_as_patient),
		TEST(sole_writer_stays_until_the_others_have_stored_more),
		TEST(leader_that_writes_nothing_sees_that_its_disk_hangs),
		TEST(node_whose_disk_hangs_takes_part_in_no_later_term),
	};

	return cmocka_run_group_tests_name("raftlog_transfer", tests, NULL, NULL);
}
