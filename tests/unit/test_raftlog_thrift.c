/* Which follower gets an entry when, and how often. Time is the test's. */
#include <stdlib.h>
#include <string.h>
#include "../rig/server_rig.h"
#include "server/inside.h"

enum {
	TERM = 2,
	LAST = 4,
	HEARTBEAT_MS = 50,
	ELECTION_MS = 500,
	BATCH_MS = 10,
	LATE_MS = 2,
	SMALL = 100,
	REQUESTS = 128
};

static struct rlog_request requests[REQUESTS];
static unsigned request_count;

/* The last entry that has been sent to that node. */
static uint64_t sent_to(const struct rig *r, uint64_t to)
{
	uint64_t last = 0;

	for (unsigned i = 0; i < r->sent_count; i++)
		if (r->sent[i].to == to && r->sent[i].m.type == RLOG_MSG_APPEND)
			last = r->sent[i].m.append.prev_index + r->sent[i].m.append.count;
	return last;
}

static bool has_all(const struct rig *r, uint64_t node)
{
	return sent_to(r, node) == rlog_log_last(r->log);
}

static void acknowledge(struct rig *r, uint64_t from)
{
	struct rlog_message m = {.type = RLOG_MSG_APPEND_RESULT, .reads = RLOG_FORMAT_LEVEL};

	m.append_result = (struct raft_append_entries_result){.version = 2,
							      .term = r->server->lead.term,
							      .last_log_index = sent_to(r, from)};
	rlog_server_receive(r->server, from, from == OTHER ? "node2:1" : "node3:1", &m);
	turns(r);
}

static void submit(struct rig *r, size_t bytes, bool urgent)
{
	struct rlog_request *req = &requests[request_count++];

	*req = (struct rlog_request){.buf = rlog_buf_new(bytes), .done = on_done, .urgent = urgent};
	memset(req->buf->data, 'x', bytes);
	rlog_server_submit(r->server, req);
	turns(r);
}

/* An entry after a pause, which goes to both followers, and which `fast` acknowledges first. */
static void race(struct rig *r, uint64_t fast)
{
	submit(r, SMALL, false);
	assert_true(has_all(r, OTHER) && has_all(r, THIRD));
	acknowledge(r, fast);
	acknowledge(r, OTHER + THIRD - fast);
}

static void commit_without(struct rig *r, uint64_t slow)
{
	const unsigned committed = r->committed;

	submit(r, SMALL, false);
	assert_false(has_all(r, slow));
	acknowledge(r, OTHER + THIRD - slow);
	assert_int_equal(r->committed, committed + 1);
}

/* A leader whose fast follower is node 3. */
static int set_up(void **state)
{
	struct rig *r = rig_new();

	send_entries(r, TERM, 1, 1, TERM, LAST - 1, LAST);
	lead(r);
	rlog_server_reads(r->server, OTHER, "node2:1", RLOG_FORMAT_LEVEL);
	rlog_server_reads(r->server, THIRD, "node3:1", RLOG_FORMAT_LEVEL);
	pass(r, HEARTBEAT_MS);
	for (int i = 0; i < 2; i++) {
		acknowledge(r, THIRD);
		acknowledge(r, OTHER);
	}
	assert_true(rlog_server_ready(r->server));
	pass(r, BATCH_MS + LATE_MS);
	acknowledge(r, OTHER);
	request_count = 0;
	race(r, THIRD);
	*state = r;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static void spare_follower_gets_one_batch_soon_after_the_last_entry(void **state)
{
	struct rig *r = *state;

	for (int i = 0; i < 5; i++)
		commit_without(r, OTHER);
	assert_in_range(rlog_server_deadline(r->server), r->now + 1, r->now + BATCH_MS + LATE_MS);
	r->sent_count = 0;
	pass(r, BATCH_MS + LATE_MS);
	assert_true(has_all(r, OTHER));
	assert_int_equal(r->sent_count, 1);
}

static void winner_of_a_race_is_the_fast_one(void **state)
{
	struct rig *r = *state;

	commit_without(r, OTHER);
	pass(r, BATCH_MS);
	race(r, OTHER);
	commit_without(r, THIRD);
}

static void silent_follower_delays_one_commit_and_is_replaced(void **state)
{
	struct rig *r = *state;

	submit(r, SMALL, false);
	assert_int_equal(rlog_server_deadline(r->server), r->now + LATE_MS);
	pass(r, LATE_MS);
	assert_true(has_all(r, OTHER));
	acknowledge(r, OTHER);
	commit_without(r, THIRD);
}

static void urgent_entry_and_those_after_it_go_to_all(void **state)
{
	struct rig *r = *state;

	commit_without(r, OTHER);
	submit(r, SMALL, true);
	assert_true(has_all(r, OTHER));
	acknowledge(r, THIRD);
	submit(r, SMALL, false);
	assert_true(has_all(r, OTHER));
}

static void note_does_not_overtake_entries(void **state)
{
	struct rig *r = *state;

	commit_without(r, OTHER);
	assert_int_equal(rlog_server_tell(r->server, OTHER, &(struct rlog_note){.len = 1}), 0);
	assert_true(has_all(r, OTHER));
	assert_int_equal(r->sent[r->sent_count - 1].m.type, RLOG_MSG_NOTE);
}

static void batch_is_bounded(void **state)
{
	struct rig *r = *state;

	for (int i = 0; i < 63; i++)
		commit_without(r, OTHER);
	race(r, THIRD);
	submit(r, 300000, false);
	assert_true(has_all(r, OTHER));
}

/* Node 3 answers every heartbeat, and node 2 none. Returns how many entries node 2 was sent. */
static unsigned pass_without_other(struct rig *r, unsigned heartbeats)
{
	unsigned entries = 0;

	while (heartbeats--) {
		r->sent_count = 0;
		pass(r, HEARTBEAT_MS);
		acknowledge(r, THIRD);
		for (unsigned i = 0; i < r->sent_count; i++)
			if (r->sent[i].to == OTHER && r->sent[i].m.type == RLOG_MSG_APPEND)
				entries += r->sent[i].m.append.count;
	}
	return entries;
}

static void entry_on_its_way_is_sent_again_only_after_a_rejection(void **state)
{
	struct rig *r = *state;
	struct rlog_message m = {.type = RLOG_MSG_APPEND_RESULT, .reads = RLOG_FORMAT_LEVEL};

	submit(r, 300000, false);
	assert_true(has_all(r, OTHER));
	assert_int_equal(pass_without_other(r, 3 * ELECTION_MS / HEARTBEAT_MS), 0);
	assert_true(has_all(r, OTHER)); /* the heartbeat names it */
	m.append_result =
		(struct raft_append_entries_result){.version = 2,
						    .term = r->server->lead.term,
						    .rejected = sent_to(r, OTHER),
						    .last_log_index = sent_to(r, OTHER) - 1};
	rlog_server_receive(r->server, OTHER, "node2:1", &m);
	assert_int_equal(pass_without_other(r, 3), 1);
}

static void follower_that_answers_late_gets_the_next_entry_at_once(void **state)
{
	struct rig *r = *state;

	pass_without_other(r, 3);
	acknowledge(r, OTHER);
	submit(r, SMALL, true);
	assert_true(has_all(r, OTHER));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(spare_follower_gets_one_batch_soon_after_the_last_entry),
		TEST(winner_of_a_race_is_the_fast_one),
		TEST(silent_follower_delays_one_commit_and_is_replaced),
		TEST(urgent_entry_and_those_after_it_go_to_all),
		TEST(note_does_not_overtake_entries),
		TEST(batch_is_bounded),
		TEST(entry_on_its_way_is_sent_again_only_after_a_rejection),
		TEST(follower_that_answers_late_gets_the_next_entry_at_once),
	};

	return cmocka_run_group_tests_name("raftlog_thrift", tests, NULL, NULL);
}
