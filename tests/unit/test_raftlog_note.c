/* Notes from owner to owner: whom they reach, and who can send one. */
#include <errno.h>
#include <string.h>
#include "../rig/server_rig.h"

static const struct rlog_note note = {.len = 5, .bytes = "hello"};
static struct rlog_note told;
static uint64_t told_from;
static unsigned told_count;

static void on_told(void *ctx, uint64_t from, const struct rlog_note *n)
{
	(void)ctx;
	told_from = from;
	told = *n;
	told_count++;
}

static int set_up(void **state)
{
	struct rig *r = rig_new();

	r->lives[OTHER] = r->lives[THIRD] = true;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	r->server->cb.told = on_told;
	told_count = 0;
	*state = r;
	return 0;
}

static int tear_down(void **state)
{
	rig_free(*state);
	return 0;
}

static void member_is_sent_a_note(void **state)
{
	struct rig *r = *state;

	r->sent_count = 0;
	assert_int_equal(rlog_server_tell(r->server, OTHER, &note), 0);
	assert_int_equal(r->sent_count, 1);
	assert_int_equal(r->sent[0].to, OTHER);
	assert_int_equal(r->sent[0].m.type, RLOG_MSG_NOTE);
	assert_int_equal(r->sent[0].m.reads, RLOG_FORMAT_LEVEL);
	assert_memory_equal(&r->sent[0].m.note, &note, sizeof(note));
}

static void stranger_and_unheard_member_are_sent_none(void **state)
{
	struct rig *r = *state;

	r->sent_count = 0;
	assert_int_equal(rlog_server_tell(r->server, SELF, &note), -ENOENT);
	assert_int_equal(rlog_server_tell(r->server, 99, &note), -ENOENT);
	assert_int_equal(rlog_server_tell(r->server, THIRD, &note),
			 -EHOSTUNREACH); /* never heard */
	assert_int_equal(r->sent_count, 0);
}

static void receive(struct rig *r, uint64_t from, const char *address)
{
	struct rlog_message m = {.type = RLOG_MSG_NOTE, .reads = RLOG_FORMAT_LEVEL, .note = note};

	rlog_server_receive(r->server, from, address, &m);
	turns(r);
}

static void note_of_a_member_is_told_and_changes_nothing(void **state)
{
	struct rig *r = *state;
	const uint64_t term = r->server->raft.current_term;

	receive(r, THIRD, "node3:1");
	assert_int_equal(told_count, 1);
	assert_int_equal(told_from, THIRD);
	assert_memory_equal(&told, &note, sizeof(note));
	receive(r, 99, "node9:1");
	assert_int_equal(told_count, 1);
	assert_int_equal(r->server->raft.current_term, term);
	r->server->cb.told = NULL; /* an owner that wants none */
	receive(r, THIRD, "node3:1");
	assert_int_equal(told_count, 1);
}

/* As a new node is until its snapshot transfer ends. Otherwise the leader's commits would wait for its answers. */
static void leader_exchanges_notes_with_a_node_that_lacks_the_membership(void **state)
{
	struct rig *r = *state;

	r->server->raft.follower_state.current_leader.id = 99;
	receive(r, 99, "node9:1");
	assert_int_equal(told_count, 1);
	assert_int_equal(rlog_server_tell(r->server, 99, &note), 0);
	assert_int_equal(rlog_server_tell(r->server, 98, &note), -ENOENT);
}

/* ---- through the leader, which is OTHER ---- */

static bool third_flows;

static bool flows(void *ctx, uint64_t id)
{
	(void)ctx;
	return id != THIRD || third_flows;
}

/* This node has heard THIRD, and their connection has begun to stall. */
static struct rig *stalled(void **state, unsigned level)
{
	struct rig *r = *state;

	assert_true(rlog_server_format_raise(r->server, level));
	receive(r, THIRD, "node3:1");
	r->server->io.flows = flows;
	third_flows = false;
	r->sent_count = told_count = 0;
	return r;
}

static void route(struct rig *r, uint64_t via, struct rlog_route how)
{
	struct rlog_message m = {RLOG_MSG_ROUTED, RLOG_FORMAT_LEVEL, .route = how, .note = note};

	rlog_server_receive(r->server, via, via == OTHER ? "node2:1" : "node3:1", &m);
}

static unsigned count_sent(const struct rig *r, uint64_t via, enum rlog_route_kind kind)
{
	unsigned count = 0;

	for (unsigned i = 0; i < r->sent_count; i++)
		count += r->sent[i].to == via && r->sent[i].m.type == RLOG_MSG_ROUTED &&
			 r->sent[i].m.route.kind == kind && r->sent[i].m.route.to == THIRD;
	return count;
}

static void note_also_goes_through_the_leader_only_while_its_connection_stalls(void **state)
{
	struct rig *r = stalled(state, RLOG_FORMAT_LEVEL);

	assert_int_equal(rlog_server_tell(r->server, THIRD, &note), 0);
	assert_int_equal(count_sent(r, OTHER, RLOG_ROUTE_PING), 1);
	third_flows = true;
	assert_int_equal(rlog_server_tell(r->server, THIRD, &note), 0);
	assert_int_equal(count_sent(r, THIRD, RLOG_ROUTE_NOTE), 2);
	assert_int_equal(count_sent(r, OTHER, RLOG_ROUTE_NOTE), 1);
}

static void previous_release_is_sent_no_route(void **state)
{
	struct rig *r = stalled(state, RLOG_FORMAT_OLDEST);

	assert_int_equal(rlog_server_tell(r->server, THIRD, &note), 0);
	rlog_server_now(r->server, r->now += 300);
	rlog_server_notes_turn(r->server);
	assert_int_equal(r->sent_count, 1);
	assert_int_equal(r->sent[0].m.type, RLOG_MSG_NOTE);
}

static void member_that_pings_is_relayed_for_a_while(void **state)
{
	struct rig *r = stalled(state, RLOG_FORMAT_LEVEL);

	third_flows = true;
	route(r, OTHER, (struct rlog_route){RLOG_ROUTE_PING, THIRD, SELF, 0, 0});
	assert_int_equal(count_sent(r, OTHER, RLOG_ROUTE_PONG), 1);
	assert_int_equal(rlog_server_tell(r->server, THIRD, &note), 0);
	assert_int_equal(count_sent(r, OTHER, RLOG_ROUTE_NOTE), 1);
	assert_int_equal(told_count, 0);
	rlog_server_now(r->server, r->now += 1000);
	assert_false(rlog_server_is_relayed(r->server, THIRD));
}

static void note_is_told_once_and_never_after_a_later_one(void **state)
{
	struct rig *r = stalled(state, RLOG_FORMAT_LEVEL);

	route(r, OTHER, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 7, 5});
	assert_int_equal(told_from, THIRD);
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 7, 4});
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 7, 5});
	route(r, OTHER, (struct rlog_route){RLOG_ROUTE_NOTE, 99, SELF, 7, 6});
	assert_int_equal(told_count, 1);
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 8, 1}); /* a new process */
	assert_int_equal(told_count, 2);
}

/* A stalled connection can deliver it after the next process has spoken through the leader. */
static void late_note_of_the_previous_process_is_dropped(void **state)
{
	struct rig *r = stalled(state, RLOG_FORMAT_LEVEL);

	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 7, 5});
	route(r, OTHER, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 8, 1});
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 7, 6});
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 8, 1});
	assert_int_equal(told_count, 2);
	/* If it was the later one after all, it is not ignored for ever. */
	rlog_server_now(r->server, r->now += 20000);
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, THIRD, SELF, 7, 7});
	assert_int_equal(told_count, 3);
}

static void note_is_passed_on_only_from_its_sender(void **state)
{
	struct rig *r = stalled(state, RLOG_FORMAT_LEVEL);

	route(r, OTHER, (struct rlog_route){RLOG_ROUTE_NOTE, OTHER, THIRD, 7, 1});
	route(r, THIRD, (struct rlog_route){RLOG_ROUTE_NOTE, OTHER, THIRD, 7, 2});
	route(r, OTHER, (struct rlog_route){RLOG_ROUTE_NOTE, OTHER, 99, 7, 3});
	assert_int_equal(r->sent_count, 1);
	assert_int_equal(count_sent(r, THIRD, RLOG_ROUTE_NOTE), 1);
	assert_memory_equal(&r->sent[0].m.note, &note, sizeof(note));
	assert_int_equal(told_count, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(member_is_sent_a_note, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(stranger_and_unheard_member_are_sent_none, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(note_of_a_member_is_told_and_changes_nothing,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			leader_exchanges_notes_with_a_node_that_lacks_the_membership, set_up,
			tear_down),
		TEST(note_also_goes_through_the_leader_only_while_its_connection_stalls),
		TEST(previous_release_is_sent_no_route),
		TEST(member_that_pings_is_relayed_for_a_while),
		TEST(note_is_told_once_and_never_after_a_later_one),
		TEST(late_note_of_the_previous_process_is_dropped),
		TEST(note_is_passed_on_only_from_its_sender),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
