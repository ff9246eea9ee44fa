/* When a writer waits for the nodes that read its changes: the rules alone, with the test's clock. A wait that lacks only a
 * waiver is abandoned at once here; test_walrepl_read_leases.c has those. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fresh/confirmations.h"

enum { B = 2, C = 3, NODES = 4, DB = 7, OTHER_DB = 8, PATIENCE_MS = 450, WAITS = 64 };

static struct {
	struct wrep_confirmations *rules;
	uint64_t now_ms;
	struct rlog_contact members[2];
	unsigned member_count;
	struct wrep_confirmation_wait waits[WAITS];
	unsigned wait_count, waiting;
	unsigned sent[NODES];
	struct wrep_fresh_note last[NODES];
	bool is_late[NODES];
} t;

static void send_note(void *ctx, uint64_t node, const struct wrep_fresh_note *note)
{
	t.sent[node]++;
	t.last[node] = *note;
}

static void release(void *ctx, struct wrep_confirmation_wait *wait)
{
	assert_true(t.waiting);
	t.waiting--;
}

static void changed(void *ctx, uint64_t node, bool is_late)
{
	assert_int_not_equal(t.is_late[node], is_late);
	t.is_late[node] = is_late;
}

static void ask_for_waiver(void *ctx, uint64_t node, bool is_late)
{
}

static void abandoned(void *ctx)
{
}

static int set_up(void **state)
{
	static const struct wrep_confirmation_effects effects = {.send = send_note,
								 .release = release,
								 .changed = changed,
								 .ask_for_waiver = ask_for_waiver,
								 .abandoned = abandoned};

	t = (__typeof__(t)){
		.rules = wrep_confirmations_new(PATIENCE_MS, 0, &effects),
		.now_ms = 1000000,
		.members = {{B, RLOG_VOTER, true, false}, {C, RLOG_VOTER, true, false}},
		.member_count = 2,
	};
	return 0;
}

static int tear_down(void **state)
{
	wrep_confirmations_free(t.rules);
	return t.waiting ? -1 : 0; /* the end releases every wait */
}

/* `readers`: 1 is B alone, 2 is B and C. */
static struct wrep_notice notice(uint64_t subject, uint64_t version, unsigned readers)
{
	return (struct wrep_notice){.subject = subject,
				    .version = version,
				    .count = readers,
				    .readers = {t.members[0], t.members[1]}};
}

static void submit(uint64_t subject, uint64_t version, unsigned readers)
{
	const struct wrep_notice n = notice(subject, version, readers);

	wrep_confirmations_ask(t.rules, &n, t.now_ms);
}

/* True: it waits for a confirmation. */
static bool commit(uint64_t subject, uint64_t version, unsigned readers)
{
	const struct wrep_notice n = notice(subject, version, readers);

	assert_true(t.wait_count < WAITS);
	if (!wrep_confirmations_await(t.rules, &n, &t.waits[t.wait_count], t.now_ms))
		return false;
	t.wait_count++;
	t.waiting++;
	wrep_confirmations_tick(t.rules, t.members, t.member_count, t.now_ms);
	return !t.waits[t.wait_count - 1].is_abandoned;
}

static void says(uint64_t node, enum wrep_fresh_kind kind, uint64_t subject, uint64_t version)
{
	const struct wrep_fresh_note note = {.kind = kind, .subject = subject, .version = version};

	wrep_confirmations_heard(t.rules, node, &note, t.now_ms);
}

static void tick(void)
{
	wrep_confirmations_tick(t.rules, t.members, t.member_count, t.now_ms);
}

static void pass_ms(unsigned ms)
{
	for (unsigned i = 0; i < ms / RLOG_TICK_MS; i++) {
		t.now_ms += RLOG_TICK_MS;
		tick();
	}
}

static void make_b_silent(void)
{
	assert_true(commit(DB, 1, 1));
	pass_ms(PATIENCE_MS - RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
	assert_true(t.is_late[B]);
}

static void commit_waits_for_every_reader(void **state)
{
	assert_true(commit(DB, 5, 2));
	assert_int_equal(t.last[C].flags, WREP_CONFIRM_COMMITTED);
	says(B, WREP_FRESH_SHOWN, DB, 5);
	says(C, WREP_FRESH_SHOWN, DB, 4);
	says(C, WREP_FRESH_SHOWN, OTHER_DB, 5);
	says(C, WREP_FRESH_LOCKED, DB, 5);
	assert_int_equal(t.waiting, 1);
	says(C, WREP_FRESH_SHOWN, DB, 6);
	assert_int_equal(t.waiting, 0);
}

static void answer_before_the_delivery_saves_the_wait(void **state)
{
	submit(DB, 5, 1);
	says(B, WREP_FRESH_SHOWN, DB, 5);
	assert_false(commit(DB, 5, 1));
	assert_int_equal(t.sent[B], 1);
}

static void reader_that_comes_after_the_submission_is_asked_at_the_delivery(void **state)
{
	submit(DB, 5, 1);
	assert_true(commit(DB, 5, 2));
	assert_int_equal(t.sent[B], 1);
	assert_int_equal(t.sent[C], 1);
	says(B, WREP_FRESH_SHOWN, DB, 5);
	assert_int_equal(t.waiting, 1);
}

static void node_that_is_not_ready_is_asked_again_without_a_pause(void **state)
{
	submit(DB, 5, 2);
	says(B, WREP_FRESH_ASK_AGAIN, DB, 5);
	assert_int_equal(t.sent[B], 1);
	assert_true(commit(DB, 5, 2));
	says(C, WREP_FRESH_ASK_AGAIN, DB, 5);
	assert_true(t.sent[B] == 2 && t.last[B].flags == WREP_CONFIRM_COMMITTED);
	assert_true(t.sent[C] == 2 && t.last[C].flags == WREP_CONFIRM_COMMITTED);
}

static void submission_that_never_commits_makes_nobody_late(void **state)
{
	submit(DB, 5, 2);
	pass_ms(10000);
	assert_false(t.is_late[B]);
	assert_int_equal(t.sent[B], 1);
	assert_true(commit(DB, 5, 1));
	assert_int_equal(t.sent[B], 2);
}

static void lost_question_is_repeated(void **state)
{
	assert_true(commit(DB, 5, 1));
	pass_ms(WREP_CONFIRM_AGAIN_MS);
	assert_int_equal(t.sent[B], 2);
	assert_int_equal(t.last[B].flags, WREP_CONFIRM_COMMITTED | WREP_CONFIRM_REPEATED);
	assert_int_equal(t.last[B].version, 5);
}

static void silent_reader_delays_once_for_all_databases(void **state)
{
	struct wrep_confirmation_counts counts;

	make_b_silent();
	pass_ms(60000);
	assert_false(commit(DB, 2, 1));
	assert_false(commit(OTHER_DB, 1, 1));
	assert_true(commit(DB, 3, 2)); /* for C */
	says(C, WREP_FRESH_SHOWN, DB, 3);
	assert_int_equal(t.waiting, 0);
	wrep_confirmations_count(t.rules, &counts);
	assert_int_equal(counts.waits, 4); /* two of them only for a waiver */
	assert_int_equal(counts.timeouts, 1);
	assert_int_equal(counts.late_count, 1);
	assert_int_equal(counts.late[0], B);
}

static void reader_that_is_locked_in_one_database_is_awaited_in_others(void **state)
{
	assert_true(commit(DB, 1, 1));
	for (unsigned ms = 0; ms < PATIENCE_MS; ms += RLOG_TICK_MS) {
		says(B, WREP_FRESH_LOCKED, DB, 1);
		pass_ms(RLOG_TICK_MS);
	}
	assert_int_equal(t.waiting, 0);
	assert_true(commit(OTHER_DB, 1, 1));
	says(B, WREP_FRESH_SHOWN, OTHER_DB, 1);
	assert_false(commit(DB, 2, 1));
	assert_true(t.is_late[B]);
}

/* It lacks descriptors, say, which only some databases need. */
static void answers_about_other_databases_do_not_make_up_for_a_missed_one(void **state)
{
	make_b_silent();
	for (uint64_t db = OTHER_DB; db < OTHER_DB + 10; db++) {
		assert_false(commit(db, 1, 1));
		if (db % 2)
			says(B, WREP_FRESH_SHOWN, db, 1);
		pass_ms(2 * PATIENCE_MS);
	}
	says(B, WREP_FRESH_SHOWN, DB, 1);
	assert_true(commit(DB, 2, 1));
	assert_false(commit(OTHER_DB, 2, 1)); /* that one is still owed */
}

static void late_reader_that_has_caught_up_is_awaited_again(void **state)
{
	make_b_silent();
	pass_ms(5000);
	says(B, WREP_FRESH_SHOWN, DB, 1);
	assert_false(t.is_late[B]);
	assert_true(commit(DB, 2, 1));
	assert_true(commit(OTHER_DB, 1, 1));
}

static void late_reader_behind_a_running_writer_has_to_answer_in_time(void **state)
{
	make_b_silent();
	assert_false(commit(DB, 2, 1));
	pass_ms(2 * PATIENCE_MS);
	assert_false(commit(DB, 3, 1));
	assert_false(commit(DB, 4, 1));
	says(B, WREP_FRESH_SHOWN, DB, 2);
	assert_true(t.is_late[B]);
	says(B, WREP_FRESH_SHOWN, DB, 3);
	assert_false(t.is_late[B]);
	assert_true(commit(DB, 5, 1));
}

static void disconnected_reader_delays_nothing(void **state)
{
	t.members[0].connected = false;
	assert_false(commit(DB, 1, 1));
	assert_true(t.is_late[B]);
	pass_ms(5000);
	assert_int_equal(t.sent[B], 0);
	t.members[0].connected = true;
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.sent[B], 1);
}

static void wait_ends_when_its_reader_disconnects_or_is_removed(void **state)
{
	assert_true(commit(DB, 1, 2));
	t.members[0].connected = false;
	tick();
	assert_int_equal(t.waiting, 1);
	t.member_count = 1;
	tick();
	assert_int_equal(t.waiting, 0);
	t.member_count = 0;
	tick();
	assert_false(t.is_late[B]);
}

static void progress_extends_the_patience(void **state)
{
	assert_true(commit(DB, 1, 1));
	for (unsigned i = 0; i < 10; i++) {
		pass_ms(PATIENCE_MS - RLOG_TICK_MS);
		says(B, WREP_FRESH_PROGRESS, DB, 1);
	}
	assert_int_equal(t.waiting, 1);
	pass_ms(PATIENCE_MS);
	assert_int_equal(t.waiting, 0);
}

static void time_in_which_the_writer_stood_still_does_not_count(void **state)
{
	tick();
	assert_true(commit(DB, 1, 1));
	t.now_ms += 10000;
	tick();
	assert_int_equal(t.waiting, 1);
}

static void eventual_node_is_not_awaited_until_it_confirms(void **state)
{
	assert_true(commit(WREP_SUBJECT_NAMES, 10, 1));
	says(B, WREP_FRESH_EVENTUAL, 0, 0);
	assert_int_equal(t.waiting, 0);
	assert_false(commit(WREP_SUBJECT_NAMES, 11, 1));
	assert_int_equal(t.last[B].version, 11);
	pass_ms(5000);
	assert_false(t.is_late[B]);
	says(B, WREP_FRESH_SHOWN, WREP_SUBJECT_NAMES, 11);
	assert_true(commit(WREP_SUBJECT_NAMES, 12, 1));
}

static void standby_is_awaited_once_it_has_spoken(void **state)
{
	t.members[0].role = RLOG_STANDBY;
	assert_false(commit(DB, 1, 1));
	assert_true(t.is_late[B]);
	says(B, WREP_FRESH_SHOWN, DB, 1);
	assert_true(commit(DB, 2, 1));
}

static void answer_releases_only_the_waits_that_it_covers(void **state)
{
	assert_true(commit(WREP_SUBJECT_NAMES, 10, 1));
	assert_true(commit(WREP_SUBJECT_NAMES, 12, 1));
	assert_true(commit(WREP_SUBJECT_NAMES, 14, 1));
	says(B, WREP_FRESH_SHOWN, WREP_SUBJECT_NAMES, 12);
	assert_int_equal(t.waiting, 1);
}

static void note_survives_its_encoding_and_others_are_refused(void **state)
{
	const struct wrep_fresh_note note = {WREP_FRESH_CONFIRM, WREP_CONFIRM_REPEATED,
					     WREP_SUBJECT_NAMES | DB, UINT64_MAX - 1};
	struct wrep_fresh_note decoded;
	struct rlog_note bytes;

	wrep_fresh_note_encode(&note, &bytes);
	assert_true(wrep_fresh_note_decode(&bytes, &decoded));
	assert_true(decoded.kind == note.kind && decoded.flags == note.flags);
	assert_true(decoded.subject == note.subject && decoded.version == note.version);
	bytes.len--;
	assert_false(wrep_fresh_note_decode(&bytes, &decoded));
	bytes.len++;
	bytes.bytes[0] = WREP_FRESH_END;
	assert_false(wrep_fresh_note_decode(&bytes, &decoded));
	assert_true(wrep_fresh_note_is_ours(&bytes));
	bytes.bytes[0] = WREP_FRESH_CONFIRM - 1;
	assert_false(wrep_fresh_note_is_ours(&bytes));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(commit_waits_for_every_reader),
		TEST(answer_before_the_delivery_saves_the_wait),
		TEST(reader_that_comes_after_the_submission_is_asked_at_the_delivery),
		TEST(node_that_is_not_ready_is_asked_again_without_a_pause),
		TEST(submission_that_never_commits_makes_nobody_late),
		TEST(lost_question_is_repeated),
		TEST(silent_reader_delays_once_for_all_databases),
		TEST(reader_that_is_locked_in_one_database_is_awaited_in_others),
		TEST(answers_about_other_databases_do_not_make_up_for_a_missed_one),
		TEST(late_reader_that_has_caught_up_is_awaited_again),
		TEST(late_reader_behind_a_running_writer_has_to_answer_in_time),
		TEST(disconnected_reader_delays_nothing),
		TEST(wait_ends_when_its_reader_disconnects_or_is_removed),
		TEST(progress_extends_the_patience),
		TEST(time_in_which_the_writer_stood_still_does_not_count),
		TEST(eventual_node_is_not_awaited_until_it_confirms),
		TEST(standby_is_awaited_once_it_has_spoken),
		TEST(answer_releases_only_the_waits_that_it_covers),
		TEST(note_survives_its_encoding_and_others_are_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
