/* A copy-on-write disk has no space for an overwrite: of a segment, or of the term and vote. */
#include <errno.h>
#include "../rig/server_rig.h"

#define RETRY_MS 1000

/* The write in flight fails, although its bytes may have reached the disk. */
static void fail_write(struct rig *r)
{
	assert_true(r->writing);
	r->writing = false;
	memdisk_write_finish(r->disk);
	rlog_server_written(r->server, -ENOSPC);
}

/* Lets the retry come due, but no election. */
static void wait_for_retry(struct rig *r)
{
	r->now += RETRY_MS;
	rlog_server_now(r->server, r->now);
	r->sent_count = 0;
	turns(r);
}

static uint64_t stored_term(struct rig *r)
{
	uint64_t term, vote;

	stop(r);
	start(r);
	rlog_log_meta(r->log, &term, &vote);
	return term;
}

static void failed_write_is_repeated_and_not_acknowledged_before(void **state)
{
	struct rig *r = rig_new();

	(void)state;
	r->hangs = true;
	send_entries(r, 2, 1, 1, 2, 3, 1);
	for (int i = 0; i < 3; i++) {
		fail_write(r);
		turns(r);
		assert_false(r->writing);
		wait_for_retry(r);
		assert_true(r->server->disk.is_full);
		assert_int_equal(rlog_log_durable(r->log), 1);
		assert_int_equal(r->sent_count, 0);
	}
	r->hangs = false;
	turns(r);
	assert_false(r->server->disk.is_full);
	assert_int_equal(answer(r).last_log_index, 4);
	stop(r);
	start(r);
	assert_int_equal(rlog_log_last(r->log), 4);
	rig_free(r);
}

static void entries_replaced_during_a_failed_write_stay_replaced(void **state)
{
	struct rig *r = rig_new();
	uint64_t term;
	uint8_t type;
	size_t len;

	(void)state;
	r->hangs = true;
	send_entries(r, 2, 1, 1, 2, 3, 1);
	fail_write(r);
	send_entries(r, 3, 1, 1, 3, 1, 1);
	r->hangs = false;
	wait_for_retry(r);
	assert_int_equal(rlog_log_durable(r->log), 2);
	assert_int_equal(stored_term(r), 3);
	assert_int_equal(rlog_log_last(r->log), 2);
	assert_int_equal(rlog_log_describe(r->log, 2, &term, &type, &len), 0);
	assert_int_equal(term, 3);
	rig_free(r);
}

/* Node 2 asks for the vote in term 5. Storing it fails, and so does the first retry. */
static struct rig *asked_for_vote_without_space(void)
{
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};
	struct rig *r = rig_new();

	m.vote = (struct raft_request_vote){.version = 2,
					    .term = 5,
					    .candidate_id = OTHER,
					    .last_log_index = 1,
					    .last_log_term = 1};
	memdisk_fail_at(r->disk, 1, -ENOSPC);
	rlog_server_receive(r->server, OTHER, "node2:1", &m);
	memdisk_fail_at(r->disk, 1, -ENOSPC);
	turns(r);
	assert_int_equal(r->server->raft.voted_for, OTHER);
	assert_true(r->server->disk.is_full);
	assert_int_equal(r->sent_count, 0);
	return r;
}

static void nothing_leaves_before_the_term_is_stored(void **state)
{
	struct rig *r = asked_for_vote_without_space();

	(void)state;
	send_entries(r, 5, 1, 1, 5, 0, 1);
	assert_int_equal(r->sent_count, 0);
	send_entries(r, 5, 1, 1, 5, 2, 1);
	memdisk_fail_at(r->disk, 1, -ENOSPC);
	wait_for_retry(r);
	assert_int_equal(r->sent_count, 0);
	assert_int_equal(stored_term(r), 1);
	assert_int_equal(rlog_log_last(r->log), 1);
	rig_free(r);
}

static void term_is_stored_when_there_is_space_again(void **state)
{
	struct rig *r = asked_for_vote_without_space();

	(void)state;
	send_entries(r, 5, 1, 1, 5, 2, 1);
	wait_for_retry(r);
	assert_false(r->server->disk.is_full);
	assert_int_equal(answer(r).last_log_index, 3);
	assert_int_equal(stored_term(r), 5);
	assert_int_equal(r->server->raft.voted_for, OTHER);
	rig_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(failed_write_is_repeated_and_not_acknowledged_before),
		cmocka_unit_test(entries_replaced_during_a_failed_write_stay_replaced),
		cmocka_unit_test(nothing_leaves_before_the_term_is_stored),
		cmocka_unit_test(term_is_stored_when_there_is_space_again),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
