/* A leader that is slower than the other voters hands over, and no other leader does. */
#include <errno.h>
#include <string.h>
#include "../rig/server_rig.h"
#include "bytes.h"

enum { SURVEY = 1, PING, ECHO, YIELDS, ASK_DISK, DISK, NOTE_BYTES = 13, MINUTE_MS = 60000 };

/* In milliseconds. */
struct speeds {
	unsigned own_disk, other_disks;
	unsigned own_trip, other_trips;
};

static size_t entry_bytes;

static void receive(struct rig *r, uint64_t from, struct rlog_message m)
{
	m.reads = RLOG_FORMAT_LEVEL;
	rlog_server_receive(r->server, from, from == OTHER ? "node2:1" : "node3:1", &m);
	turns(r);
}

static void tell(struct rig *r, uint64_t from, uint8_t kind, uint32_t clock_ms, uint32_t trip_ms)
{
	struct rlog_message m = {RLOG_MSG_NOTE, .note = {NOTE_BYTES, {[4] = kind}}};

	rlog_put32(m.note.bytes + 5, clock_ms);
	rlog_put32(m.note.bytes + 9, trip_ms);
	receive(r, from, m);
}

static const uint8_t *sent(const struct rig *r, uint64_t to, uint8_t kind)
{
	for (unsigned i = 0; i < r->sent_count; i++)
		if (r->sent[i].to == to && r->sent[i].m.type == RLOG_MSG_NOTE &&
		    r->sent[i].m.note.bytes[4] == kind)
			return r->sent[i].m.note.bytes;
	return NULL;
}

static void acknowledge(struct rig *r)
{
	for (uint64_t id = OTHER; id <= THIRD; id++)
		receive(r, id,
			(struct rlog_message){RLOG_MSG_APPEND_RESULT,
					      .append_result = {.version = 2,
								.term = r->server->lead.term,
								.last_log_index =
									rlog_log_last(r->log)}});
}

static void step(struct rig *r)
{
	rlog_server_now(r->server, ++r->now);
	rlog_server_yield_tick(r->server);
}

static void commit(struct rig *r, struct speeds of)
{
	const unsigned answer_ms = of.own_trip + of.other_disks;
	const bool surveys = sent(r, OTHER, SURVEY);
	const uint32_t began_ms = (uint32_t)r->now;
	static struct rlog_request req;

	req = (struct rlog_request){.buf = rlog_buf_new(entry_bytes), .done = on_done};
	memset(req.buf->data, 0, req.buf->len);
	for (uint64_t id = OTHER; id <= THIRD; id++)
		if (sent(r, id, ASK_DISK))
			tell(r, id, DISK, 0, of.other_disks);
	r->sent_count = r->applied_count = 0;
	r->hangs = true;
	rlog_server_submit(r->server, &req);
	turns(r);
	for (unsigned ms = 1; ms <= of.own_disk || ms <= answer_ms; ms++) {
		step(r);
		r->hangs = ms < of.own_disk;
		turns(r);
		for (uint64_t id = OTHER; id <= THIRD && surveys && ms == of.own_trip; id++)
			tell(r, id, ECHO, began_ms,
			     of.other_trips + (id == THIRD && of.other_trips != UINT32_MAX));
		if (ms == answer_ms)
			acknowledge(r);
	}
}

/* Returns the successor that the leader has chosen within `ms`, or 0. */
static uint64_t work(struct rig *r, unsigned ms, struct speeds of)
{
	for (const uint64_t until = r->now + ms; r->now < until && !r->server->transfer.is_on;)
		commit(r, of);
	return r->server->transfer.is_on ? r->server->transfer.to : 0;
}

static int set_up(void **state)
{
	struct rig *r = *state = rig_new();

	entry_bytes = 8;
	send_entries(r, 2, 1, 1, 2, 3, 4);
	lead(r);
	acknowledge(r);
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static const struct speeds slow_disk = {200, 5, 1, 1};

static void slow_disk_ends_the_leadership(void **state)
{
	assert_true(work(*state, 4000, slow_disk));
	assert_true(sent(*state, OTHER, YIELDS) && sent(*state, THIRD, YIELDS));
}

static void slow_disk_is_found_although_answers_are_late(void **state)
{
	assert_true(work(*state, 4000, (struct speeds){200, 5, 200, 200}));
}

static void very_slow_disk_ends_it_after_two_writes(void **state)
{
	assert_true(work(*state, 1000, (struct speeds){450, 5, 1, 1}));
}

static void single_very_slow_writes_move_nothing(void **state)
{
	for (int i = 0; i < 5; i++) {
		assert_false(work(*state, 1, (struct speeds){600, 5, 1, 1}));
		assert_false(work(*state, 200, (struct speeds){5, 5, 1, 1}));
	}
}

static void fast_writes_between_stalls_hide_no_slow_disk(void **state)
{
	for (int i = 0; i < 12; i++) {
		work(*state, 1, (struct speeds){400, 1, 1, 1});
		work(*state, 30, (struct speeds){1, 1, 1, 1});
	}
	assert_true(work(*state, 0, slow_disk));
}

static void slow_links_pass_it_to_the_nearest_voter(void **state)
{
	assert_int_equal(work(*state, 5000, (struct speeds){5, 5, 200, 1}), OTHER);
}

static void cluster_that_is_slow_everywhere_keeps_its_leader(void **state)
{
	assert_false(work(*state, MINUTE_MS, (struct speeds){400, 150, 1, 1}));
	assert_false(work(*state, MINUTE_MS, (struct speeds){5, 5, 300, 100}));
	assert_false(work(*state, MINUTE_MS, (struct speeds){5, 300, 1, 1}));
}

/* Each entry of a burst takes a write of its own, so the last one waits for many. */
static void queue_of_writes_is_no_slow_disk(void **state)
{
	enum { BURST = 6, WRITE_MS = 40 };
	static struct rlog_request reqs[BURST];
	struct rig *r = *state;

	r->hangs = true;
	for (int round = 0; round < 20; round++) {
		for (uint64_t id = OTHER; id <= THIRD; id++)
			tell(r, id, DISK, 0, WRITE_MS);
		r->sent_count = r->applied_count = 0;
		for (struct rlog_request *req = reqs; req < reqs + BURST; req++) {
			*req = (struct rlog_request){.buf = rlog_buf_new(9000), .done = on_done};
			memset(req->buf->data, 0, req->buf->len);
			rlog_server_submit(r->server, req);
		}
		for (turns(r); r->writing; turns(r)) {
			for (unsigned ms = 0; ms < WRITE_MS; ms++)
				step(r);
			r->writing = false;
			rlog_server_written(r->server, memdisk_write_finish(r->disk));
		}
		acknowledge(r);
		assert_int_equal(r->applied_count, BURST);
		assert_false(r->server->transfer.is_on);
	}
}

static void short_or_slight_slowness_moves_nothing(void **state)
{
	for (int i = 0; i < 5; i++) {
		assert_false(work(*state, 1000, slow_disk));
		assert_false(work(*state, 3000, (struct speeds){40, 1, 1, 1}));
	}
}

static void sole_writer_is_more_patient(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = true;
	assert_false(work(r, 15000, slow_disk));
	assert_true(work(r, 5000, slow_disk));
}

static void large_writes_of_a_sole_writer_move_nothing(void **state)
{
	struct rig *r = *state;

	r->server->guests.are_refused = true;
	entry_bytes = 256U << 10;
	assert_false(work(r, 30000, (struct speeds){600, 5, 1, 1}));
}

static void former_slow_leaders_are_avoided_for_ever_longer(void **state)
{
	struct rig *r = *state;

	tell(r, THIRD, YIELDS, 0, 0);
	rlog_server_now(r->server, r->now += 10ull * MINUTE_MS);
	tell(r, THIRD, YIELDS, 0, 0);
	tell(r, OTHER, YIELDS, 0, 0);
	assert_false(work(r, MINUTE_MS, slow_disk));
	r->now += 9ull * MINUTE_MS;
	step(r);
	assert_int_equal(work(r, 4000, slow_disk), OTHER);
	assert_true(rlog_server_find(r->server, THIRD)->avoided_until_ms > r->now);
}

static unsigned lost_percent[THIRD + 1];

/* One packet for each millisecond. */
static uint32_t count_packets(void *ctx, uint64_t id, uint32_t *retransmitted)
{
	const uint32_t packets = (uint32_t)((struct rig *)ctx)->now;

	*retransmitted = packets * lost_percent[id] / 100;
	return packets;
}

static void lose_packets(struct rig *r, unsigned to_other_percent, unsigned to_third_percent)
{
	r->server->io.packets = count_packets;
	lost_percent[OTHER] = to_other_percent;
	lost_percent[THIRD] = to_third_percent;
}

/* A sole writer's commits stall `count` times, with a second of fast ones after each. Returns as work(). */
static uint64_t stall(struct rig *r, unsigned count, unsigned stall_ms, unsigned other_trips)
{
	r->server->guests.are_refused = true;
	for (unsigned i = 0; i < count; i++) {
		work(r, 1, (struct speeds){5, 5, stall_ms, other_trips});
		work(r, 1000, (struct speeds){20, 20, 1, other_trips});
	}
	return work(r, 0, slow_disk);
}

static void stalls_by_lost_packets_end_the_leadership(void **state)
{
	lose_packets(*state, 20, 20);
	assert_int_equal(stall(*state, 25, 400, 1), OTHER);
}

static void stalls_on_a_saturated_link_move_nothing(void **state)
{
	lose_packets(*state, 3, 3);
	assert_false(stall(*state, 50, 400, 1));
}

/* A rate limit drops the packets of an import, and would do so on any node. */
static void packets_that_large_writes_lose_move_nothing(void **state)
{
	struct rig *r = *state;

	lose_packets(r, 20, 20);
	r->server->guests.are_refused = true;
	entry_bytes = 256U << 10;
	assert_false(work(r, 10000, (struct speeds){5, 5, 600, 1}));
}

static void packets_that_one_follower_loses_move_nothing(void **state)
{
	lose_packets(*state, 20, 0);
	assert_false(stall(*state, 50, 400, 1));
}

static void few_pauses_of_the_network_move_nothing(void **state)
{
	lose_packets(*state, 20, 20);
	assert_false(stall(*state, 4, 2000, 1));
}

static void packets_that_all_nodes_lose_move_nothing(void **state)
{
	struct rig *r = *state;

	lose_packets(r, 20, 20);
	assert_false(stall(r, 50, 400, UINT32_MAX));
	r->sent_count = 0;
	tell(r, OTHER, PING, 0, 0);
	assert_int_equal(rlog_get32(sent(r, OTHER, ECHO) + 9), UINT32_MAX);
}

static uint64_t suitable;

static bool suits(void *ctx, uint64_t id)
{
	return id == suitable;
}

static void slow_leader_yields_only_to_a_voter_that_suits_the_owner(void **state)
{
	struct rig *r = *state;

	r->server->cb.suits_as_leader = suits;
	assert_false(work(r, MINUTE_MS, slow_disk));
	suitable = OTHER;
	assert_int_equal(work(r, 4000, slow_disk), OTHER);
}

static void tiebreaker_prefers_the_server_that_suits_the_owner(void **state)
{
	struct rig *r = *state;

	r->server->cb.suits_as_leader = suits;
	r->server->members.is_tiebreaker = true;
	acknowledge(r);
	for (suitable = 0; suitable <= THIRD; suitable++) {
		r->server->transfer.is_on = false;
		step(r);
		assert_true(r->server->transfer.is_on);
		assert_int_equal(r->server->transfer.to, suitable == THIRD ? THIRD : OTHER);
	}
}

/* Its owner takes no entry while it waits for a snapshot, which only another leader can send. */
static void tiebreaker_yields_although_it_cannot_deliver_its_barrier(void **state)
{
	struct rig *r = *state;
	const uint64_t delivered = r->server->delivery.index;

	r->server->members.is_tiebreaker = true;
	r->now += 1000;
	rlog_server_now(r->server, r->now);
	acknowledge(r);
	r->server->delivery.index = r->server->lead.barrier_index - 1;
	step(r);
	r->server->delivery.index = delivered;
	assert_true(r->server->transfer.is_on);
}

static void tiebreaker_gives_up_a_suitable_server_that_does_not_take_over(void **state)
{
	struct rig *r = *state;

	r->server->cb.suits_as_leader = suits;
	r->server->members.is_tiebreaker = true;
	suitable = THIRD;
	acknowledge(r);
	step(r);
	assert_int_equal(r->server->transfer.to, THIRD);
	while (r->server->transfer.is_on) {
		rlog_server_now(r->server, r->now += 100);
		r->sent_count = 0;
		acknowledge(r);
		rlog_server_transfer_turn(r->server);
	}
	assert_int_equal(rlog_server_transfer_result(r->server), -ETIMEDOUT);
	step(r);
	assert_true(r->server->transfer.is_on);
	assert_int_equal(r->server->transfer.to, OTHER);
}

static void surveyed_voter_reports_its_trip_to_a_majority(void **state)
{
	struct rig *r = *state;

	tell(r, OTHER, SURVEY, 0, 0);
	assert_non_null(sent(r, THIRD, PING));
	tell(r, THIRD, ECHO, (uint32_t)r->now - 3, 0);
	tell(r, OTHER, ECHO, (uint32_t)r->now - 200, 0);
	r->sent_count = 0;
	tell(r, OTHER, SURVEY, 0, 0);
	assert_int_equal(rlog_get32(sent(r, OTHER, ECHO) + 9), 3);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(slow_disk_ends_the_leadership),
		TEST(slow_disk_is_found_although_answers_are_late),
		TEST(very_slow_disk_ends_it_after_two_writes),
		TEST(single_very_slow_writes_move_nothing),
		TEST(fast_writes_between_stalls_hide_no_slow_disk),
		TEST(slow_links_pass_it_to_the_nearest_voter),
		TEST(cluster_that_is_slow_everywhere_keeps_its_leader),
		TEST(queue_of_writes_is_no_slow_disk),
		TEST(short_or_slight_slowness_moves_nothing),
		TEST(sole_writer_is_more_patient),
		TEST(large_writes_of_a_sole_writer_move_nothing),
		TEST(stalls_by_lost_packets_end_the_leadership),
		TEST(stalls_on_a_saturated_link_move_nothing),
		TEST(packets_that_large_writes_lose_move_nothing),
		TEST(packets_that_one_follower_loses_move_nothing),
		TEST(few_pauses_of_the_network_move_nothing),
		TEST(packets_that_all_nodes_lose_move_nothing),
		TEST(former_slow_leaders_are_avoided_for_ever_longer),
		TEST(slow_leader_yields_only_to_a_voter_that_suits_the_owner),
		TEST(tiebreaker_prefers_the_server_that_suits_the_owner),
		TEST(tiebreaker_yields_although_it_cannot_deliver_its_barrier),
		TEST(tiebreaker_gives_up_a_suitable_server_that_does_not_take_over),
		TEST(surveyed_voter_reports_its_trip_to_a_majority),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
