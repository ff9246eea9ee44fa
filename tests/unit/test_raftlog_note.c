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
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
