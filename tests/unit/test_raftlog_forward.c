/* Forwarding and the read index, one message at a time. tests/sim runs them in whole clusters. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "../rig/server_rig.h"
#include "log/disk.h"
#include "server/inside.h"

enum { TERM = 2, LAST = 4, STREAM = 77, ELECTION_MS = 500, HEARTBEAT_MS = 50, WAITS = 1 };

static int sync_result;

static void on_synced(struct rlog_sync *sync, int result)
{
	sync_result = result;
}

static bool understands_nothing(void *ctx, const struct rlog_buf *buf)
{
	return false;
}

static struct rlog_buf *entry(void)
{
	struct rlog_buf *buf = rlog_buf_new(100);

	memset(buf->data, 'x', buf->len);
	return buf;
}

static void receive(struct rig *r, uint64_t from, struct rlog_message m)
{
	m.reads = RLOG_FORMAT_LEVEL;
	m.needs = RLOG_FORMAT_OLDEST;
	rlog_server_receive(r->server, from, from == OTHER ? "node2:1" : "node3:1", &m);
	turns(r);
}

/* The last message of that type since the previous call, or NULL. */
static const struct rlog_message *sent(struct rig *r, enum rlog_message_type type)
{
	const struct rlog_message *found = NULL;

	for (unsigned i = 0; i < r->sent_count; i++)
		if (r->sent[i].m.type == type)
			found = &r->sent[i].m;
	r->sent_count = 0;
	return found;
}

static int set_up_follower(void **state)
{
	struct rig *r = rig_new();

	send_entries(r, TERM, 1, 1, TERM, LAST - 1, LAST);
	rlog_server_forward(r->server, true);
	r->applied_count = 0;
	*state = r;
	return 0;
}

/* The third node has stored the whole log. */
static void acknowledge(struct rig *r)
{
	struct rlog_message m = {.type = RLOG_MSG_APPEND_RESULT};

	m.append_result =
		(struct raft_append_entries_result){.version = 2,
						    .term = r->server->lead.term,
						    .last_log_index = rlog_log_last(r->log)};
	receive(r, THIRD, m);
}

static int set_up_leader(void **state)
{
	struct rig *r;

	set_up_follower(state);
	r = *state;
	lead(r);
	acknowledge(r);
	assert_true(rlog_server_ready(r->server));
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

/* ---- the leader ---------------------------------------------------------------------------- */

/* Returns how many entries the leader has appended upon it. */
static uint64_t forward(struct rig *r, struct rlog_forward f)
{
	const uint64_t last = rlog_log_last(r->log);

	f.term = f.term != 0 ? f.term : r->server->lead.term;
	f.stream += STREAM;
	f.buf = entry();
	r->sent_count = 0;
	receive(r, OTHER, (struct rlog_message){RLOG_MSG_FORWARD, .forward = f});
	return (rlog_log_last(r->log) - last) / 2;
}

static void assert_answer(struct rig *r, uint64_t sequence, enum rlog_forward_verdict verdict)
{
	const struct rlog_message *m = sent(r, RLOG_MSG_FORWARD_RESULT);

	assert_non_null(m);
	assert_int_equal(m->forward_result.sequence, sequence);
	assert_int_equal(m->forward_result.verdict, verdict);
}

static void leader_appends_once_in_order_and_in_the_named_term(void **state)
{
	struct rig *r = *state;

	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 1);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 3, .first = 1}), 0);
	assert_answer(r, 2, RLOG_FORWARD_RESUME);
	/* A later process of that node does not make the leader forget the earlier one. */
	assert_int_equal(forward(r, (struct rlog_forward){.stream = 1, .sequence = 1, .first = 1}),
			 1);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_int_equal(forward(r, (struct rlog_forward){TERM, .sequence = 2, .first = 1}), 0);
	/* The origin has given up the second. */
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 3, .first = 3}), 1);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 2, .first = 1}), 0);
}

static void refusal_holds_when_its_cause_has_gone(void **state)
{
	struct rig *r = *state;

	r->server->disk.is_full = true;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_answer(r, 1, RLOG_FORWARD_NO_SPACE);
	r->server->disk.is_full = false;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_answer(r, 1, RLOG_FORWARD_NO_SPACE);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 2, .first = 2}), 1);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);

	forward(r,
		(struct rlog_forward){.sequence = 3, .first = 3, .format = RLOG_FORMAT_LEVEL + 1});
	assert_answer(r, 3, RLOG_FORWARD_UNREADABLE);
	r->server->guests.are_refused = true;
	forward(r, (struct rlog_forward){.sequence = 4, .first = 4});
	assert_answer(r, 4, RLOG_FORWARD_UNWANTED);
}

static bool welcomes_all(void *ctx, const struct rlog_buf *buf)
{
	return true;
}

static void leader_that_refuses_entries_appends_a_welcome_one(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = true;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_answer(r, 1, RLOG_FORWARD_UNWANTED);
	r->server->cb.is_always_welcome = welcomes_all;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 2, .first = 2}), 1);
}

static void damaged_entry_stays_out_of_the_log(void **state)
{
	struct rig *r = *state;

	r->server->cb.understands = understands_nothing;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_int_equal(r->server->refusals.count, 1);
}

/* The origin may deliver the entry as soon as it has stored it, so the leader's own syncs wait for it. */
static void only_those_that_wait_are_told_and_the_leader_then_waits_too(void **state)
{
	struct rig *r = *state;
	struct rlog_request own = {.buf = entry(), .done = on_done};

	rlog_server_submit(r->server, &own);
	turns(r);
	assert_true(rlog_server_synced_until(r->server) > r->now);
	acknowledge(r);
	assert_int_equal(r->committed, 1);
	assert_null(sent(r, RLOG_MSG_COMMITTED));

	forward(r, (struct rlog_forward){.sequence = 1, .first = 1});
	assert_int_equal(r->sent[r->sent_count - 1].to, OTHER);
	assert_int_equal(r->sent[r->sent_count - 1].m.committed.stored, rlog_log_last(r->log));
	assert_int_equal(rlog_server_synced_until(r->server), 0);
	acknowledge(r);
	assert_in_range(rlog_server_synced_until(r->server), r->now, r->now + ELECTION_MS);
}

/* The target may take over at any moment, while older acknowledgements are still on their way. */
static void leader_gives_no_read_index_right_after_a_failed_transfer(void **state)
{
	struct rig *r = *state;

	assert_int_equal(rlog_server_transfer(r->server, THIRD, HEARTBEAT_MS), 0);
	turns(r);
	assert_non_null(sent(r, RLOG_MSG_TIMEOUT_NOW));
	pass(r, 2 * HEARTBEAT_MS);
	assert_int_equal(rlog_server_transfer_result(r->server), -ETIMEDOUT);
	acknowledge(r);
	assert_int_equal(rlog_server_synced_until(r->server), 0);
	for (unsigned ms = 0; ms < ELECTION_MS; ms += HEARTBEAT_MS) {
		r->sent_count = 0;
		pass(r, HEARTBEAT_MS);
		acknowledge(r);
	}
	assert_true(rlog_server_synced_until(r->server) > r->now);
}

/* The answer that a process of the second node gets, or 0. */
static uint64_t read_index_for(struct rig *r, uint64_t stream)
{
	const struct rlog_question question = {r->server->lead.term, stream, 1};

	r->sent_count = 0;
	receive(r, OTHER, (struct rlog_message){RLOG_MSG_SYNC, .question = question});
	for (unsigned i = 0; i < r->sent_count; i++)
		if (r->sent[i].m.type == RLOG_MSG_COMMITTED && r->sent[i].m.committed.serial != 0)
			return r->sent[i].m.committed.read_index;
	return 0;
}

static void read_index_covers_the_entries_of_an_earlier_process(void **state)
{
	struct rig *r = *state;
	const uint64_t committed = rlog_log_last(r->log);

	r->hangs = true;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 1);
	assert_int_equal(read_index_for(r, STREAM), committed);
	assert_int_equal(read_index_for(r, STREAM + 1), rlog_log_last(r->log));
	r->hangs = false;
	turns(r);
}

/* The leader appends nothing during a transfer. */
static void read_index_waits_for_a_queued_entry_of_an_earlier_process(void **state)
{
	struct rig *r = *state;
	const uint64_t before = rlog_log_last(r->log);

	assert_int_equal(rlog_server_transfer(r->server, OTHER, HEARTBEAT_MS), 0);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_int_equal(read_index_for(r, STREAM), before);
	assert_int_equal(read_index_for(r, STREAM + 1), 0);
	pass(r, 2 * HEARTBEAT_MS);
	assert_int_equal(read_index_for(r, STREAM + 1), before + 2);
}

static int verdict;
static uint64_t promised_index;

static int admit(void *ctx, uint64_t from, const struct rlog_buf *buf, uint64_t index)
{
	promised_index = index;
	return verdict;
}

static void owner_defers_admits_and_refuses_entries(void **state)
{
	struct rig *r = *state;
	const struct rlog_forward probe = {.term = r->server->lead.term,
					   .stream = STREAM,
					   .sequence = 3,
					   .first = 1};
	struct rlog_request own = {.buf = entry(), .done = on_done};

	r->server->cb.admit = admit;
	verdict = -EAGAIN;
	rlog_server_submit(r->server, &own);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 2, .first = 1}), 0);
	assert_null(sent(r, RLOG_MSG_FORWARD_RESULT));
	assert_int_equal(r->refused, 0);
	verdict = -EROFS;
	receive(r, OTHER, (struct rlog_message){RLOG_MSG_FORWARD, .forward = probe});
	assert_answer(r, 1, RLOG_FORWARD_RESUME);
	assert_int_equal(own.error, -EROFS);
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 1, .first = 1}), 0);
	assert_answer(r, 1, RLOG_FORWARD_UNWANTED);
	verdict = 0;
	assert_int_equal(forward(r, (struct rlog_forward){.sequence = 2, .first = 2}), 1);
	assert_int_equal(promised_index, rlog_log_last(r->log));
}

/* ---- a follower ---------------------------------------------------------------------------- */

static void receive_tagged(struct rig *r, uint64_t origin, uint64_t stream)
{
	const uint64_t last = rlog_log_last(r->log);
	struct rlog_message m = {RLOG_MSG_APPEND, .needs = RLOG_FORMAT_OLDEST,
				 .append = {TERM, last, TERM, last + 2, NULL, 2}};
	struct rlog_record *records = calloc(2, sizeof *records);

	m.append.records = records;
	records[0] =
		(struct rlog_record){last + 1, TERM, RAFT_BARRIER, rlog_buf_new(RLOG_TAG_BYTES)};
	records[1] = (struct rlog_record){last + 2, TERM, RAFT_COMMAND, entry()};
	rlog_tag_write(&(struct rlog_tag){origin, stream, 1}, records[0].buf->data);
	rlog_server_receive(r->server, OTHER, "node2:1", &m);
	turns(r);
}

static void same_bytes_of_another_node_or_process_are_not_ours(void **state)
{
	struct rig *r = *state;
	struct rlog_request req = {.buf = entry(), .done = on_done};

	rlog_server_submit(r->server, &req);
	turns(r);
	receive_tagged(r, THIRD, r->server->stream);
	receive_tagged(r, SELF, r->server->stream + 1);
	assert_int_equal(r->applied_count, 2);
	assert_int_equal(r->committed, 0);
	receive_tagged(r, SELF, r->server->stream);
	assert_int_equal(r->committed, 1);
}

static void marked_request_is_forwarded_between_refused_ones(void **state)
{
	struct rig *r = *state;
	struct rlog_request requests[3];

	rlog_server_forward(r->server, false);
	for (unsigned i = 0; i < 3; i++) {
		requests[i] = (struct rlog_request){.buf = entry(),
						    .done = on_done,
						    .always_forwards = i == 1};
		rlog_server_submit(r->server, &requests[i]);
	}
	turns(r);
	assert_int_equal(r->refused, 2);
	assert_int_equal(sent(r, RLOG_MSG_FORWARD)->forward.sequence, 1);
	receive_tagged(r, SELF, r->server->stream);
	assert_int_equal(r->committed, 1);
}

static void only_the_leader_refuses(void **state)
{
	struct rig *r = *state;
	struct rlog_request req = {.buf = entry(), .done = on_done};
	const struct rlog_message refusal = {RLOG_MSG_FORWARD_RESULT,
					     .forward_result = {TERM, r->server->stream, 1, 0,
								RLOG_FORWARD_NO_SPACE}};

	rlog_server_submit(r->server, &req);
	turns(r);
	receive(r, THIRD, refusal);
	assert_int_equal(r->refused, 0);
	receive(r, OTHER, refusal);
	assert_int_equal(r->refused, 1);
	assert_int_equal(req.error, -ENOSPC);
}

static void follower_commits_only_what_it_has_stored_of_its_leader(void **state)
{
	struct rig *r = *state;
	struct rlog_message notice = {RLOG_MSG_COMMITTED, .committed = {TERM, 900, 900}};

	r->hangs = true;
	send_entries(r, TERM, LAST, TERM, TERM, 2, LAST);
	receive(r, THIRD, notice);
	notice.committed.index = LAST;
	receive(r, OTHER, notice);
	assert_int_equal(r->server->raft.commit_index, LAST);
	r->hangs = false;
	turns(r);
	assert_int_equal(r->server->raft.commit_index, LAST + 2);
}

/* Its files may hold an entry that it has committed by the leader's notice, before the leader has. */
static void restarted_follower_catches_up_with_all_that_it_has_stored(void **state)
{
	struct rig *r = *state;

	send_entries(r, TERM, LAST, TERM, TERM, 2, LAST);
	turns(r);
	stop(r);
	start(r);
	r->caught_up = 0;
	send_entries(r, TERM, LAST + 2, TERM, TERM, 0, LAST);
	turns(r);
	assert_int_equal(r->caught_up, 0);
	send_entries(r, TERM, LAST + 2, TERM, TERM, 0, LAST + 2);
	turns(r);
	assert_int_equal(r->caught_up, 1);
}

static uint64_t begin_sync(struct rig *r, struct rlog_sync *sync)
{
	sync_result = WAITS;
	sync->done = on_synced;
	rlog_server_sync(r->server, sync);
	turns(r);
	return sent(r, RLOG_MSG_SYNC)->question.serial;
}

static void answer_sync(struct rig *r, uint64_t serial, uint64_t index)
{
	receive(r, OTHER,
		(struct rlog_message){RLOG_MSG_COMMITTED,
				      .committed = {TERM, index, 0, r->server->stream, serial,
						    index}});
}

static void sync_needs_a_newer_answer_and_its_index(void **state)
{
	struct rig *r = *state;
	struct rlog_sync sync;
	const uint64_t older = begin_sync(r, &sync);
	uint64_t serial;

	answer_sync(r, older, LAST);
	assert_int_equal(sync_result, 0);
	serial = begin_sync(r, &sync);
	answer_sync(r, older, LAST);
	answer_sync(r, serial, LAST + 1);
	assert_int_equal(sync_result, WAITS);
	send_entries(r, TERM, LAST, TERM, TERM, 1, LAST + 1);
	assert_int_equal(sync_result, 0);
}

static void sync_waits_while_entries_arrive(void **state)
{
	struct rig *r = *state;
	struct rlog_sync sync;
	const uint64_t serial = begin_sync(r, &sync);

	for (uint64_t last = LAST; last < LAST + 4; last++) {
		pass(r, ELECTION_MS / 2);
		send_entries(r, TERM, last, TERM, TERM, 1, LAST);
	}
	assert_int_equal(sync_result, WAITS);
	answer_sync(r, serial, LAST);
	assert_int_equal(sync_result, 0);
}

static void silent_leader_delays_one_sync_only(void **state)
{
	struct rig *r = *state;
	struct rlog_sync sync;
	uint64_t serial;

	begin_sync(r, &sync);
	for (unsigned ms = 0; ms < ELECTION_MS; ms += HEARTBEAT_MS) {
		assert_int_equal(sync_result, WAITS);
		send_entries(r, TERM, LAST, TERM, TERM, 0, LAST);
		pass(r, HEARTBEAT_MS);
	}
	assert_int_equal(sync_result, -ETIMEDOUT);
	serial = begin_sync(r, &sync);
	assert_int_equal(sync_result, -ETIMEDOUT);
	answer_sync(r, serial, LAST);
	begin_sync(r, &sync);
	assert_int_equal(sync_result, WAITS);
	rlog_server_end(r->server);
	assert_int_equal(sync_result, -EIO);
}

/* The leader keeps sending the entry, in pieces. The first sync may wait until the disk counts as hung. */
static void assert_syncs_give_up(struct rig *r, unsigned first_ms)
{
	struct rlog_sync sync;

	answer_sync(r, begin_sync(r, &sync), LAST + 1);
	for (unsigned ms = 0; ms < first_ms; ms += HEARTBEAT_MS) {
		rlog_server_hears(r->server, OTHER, "node2:1");
		pass(r, HEARTBEAT_MS);
	}
	assert_int_equal(sync_result, -ETIMEDOUT);
	answer_sync(r, begin_sync(r, &sync), LAST + 1);
	assert_int_equal(sync_result, -ETIMEDOUT);
	answer_sync(r, begin_sync(r, &sync), LAST);
	assert_int_equal(sync_result, 0);
}

static void full_disk_delays_no_sync(void **state)
{
	struct rig *r = *state;

	r->hangs = true;
	send_entries(r, TERM, LAST, TERM, TERM, 1, LAST + 1);
	r->writing = false;
	memdisk_write_finish(r->disk);
	rlog_server_written(r->server, -ENOSPC);
	assert_syncs_give_up(r, 0);
}

static void hung_disk_delays_one_sync_only(void **state)
{
	struct rig *r = *state;

	r->hangs = true;
	send_entries(r, TERM, LAST, TERM, TERM, 1, LAST + 1);
	assert_syncs_give_up(r, 6 * ELECTION_MS);
	r->hangs = false;
	turns(r);
}

static int64_t write_without_space(struct rlog_disk *d, int handle, const struct iovec *iov,
				   int iov_count, uint64_t off)
{
	return -ENOSPC;
}

/* A node that cannot store a new term sends nothing, so it cannot ask. */
static void unstored_term_delays_no_sync(void **state)
{
	struct rig *r = *state;
	struct rlog_sync sync = {.done = on_synced};

	memdisk_disk(r->disk)->pwritev = write_without_space;
	send_entries(r, TERM + 1, LAST, TERM, TERM + 1, 0, LAST);
	assert_true(rlog_log_owes_meta(r->log));
	sync_result = WAITS;
	rlog_server_sync(r->server, &sync);
	turns(r);
	assert_int_equal(sync_result, -ETIMEDOUT);
}

#define AS_LEADER(test) cmocka_unit_test_setup_teardown(test, set_up_leader, tear_down)
#define AS_FOLLOWER(test) cmocka_unit_test_setup_teardown(test, set_up_follower, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		AS_LEADER(leader_appends_once_in_order_and_in_the_named_term),
		AS_LEADER(refusal_holds_when_its_cause_has_gone),
		AS_LEADER(leader_that_refuses_entries_appends_a_welcome_one),
		AS_LEADER(damaged_entry_stays_out_of_the_log),
		AS_LEADER(only_those_that_wait_are_told_and_the_leader_then_waits_too),
		AS_LEADER(leader_gives_no_read_index_right_after_a_failed_transfer),
		AS_LEADER(read_index_covers_the_entries_of_an_earlier_process),
		AS_LEADER(read_index_waits_for_a_queued_entry_of_an_earlier_process),
		AS_LEADER(owner_defers_admits_and_refuses_entries),
		AS_FOLLOWER(same_bytes_of_another_node_or_process_are_not_ours),
		AS_FOLLOWER(marked_request_is_forwarded_between_refused_ones),
		AS_FOLLOWER(only_the_leader_refuses),
		AS_FOLLOWER(follower_commits_only_what_it_has_stored_of_its_leader),
		AS_FOLLOWER(restarted_follower_catches_up_with_all_that_it_has_stored),
		AS_FOLLOWER(sync_needs_a_newer_answer_and_its_index),
		AS_FOLLOWER(sync_waits_while_entries_arrive),
		AS_FOLLOWER(silent_leader_delays_one_sync_only),
		AS_FOLLOWER(full_disk_delays_no_sync),
		AS_FOLLOWER(hung_disk_delays_one_sync_only),
		AS_FOLLOWER(unstored_term_delays_no_sync),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
