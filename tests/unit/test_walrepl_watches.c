/* When a node may watch a directory, and when a writer has to recall it: the rules alone, with the test's clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fresh/watches.h"

enum { OTHER = 2, SLOT = 7, NAME = 99, QUIET_MS = 1000 };

static struct {
	struct wrep_watches *rules;
	struct rlog_contact other;
	struct wrep_watch_view view;
	unsigned sent[WREP_FRESH_END - WREP_FRESH_CONFIRM];
	struct wrep_fresh_note watch;
	struct wrep_watch_set set; /* of that WATCH */
	bool is_locked;		   /* the host completes only urgent recalls */
} t;

static unsigned sent(enum wrep_fresh_kind kind)
{
	return t.sent[kind - WREP_FRESH_CONFIRM];
}

static void send_note(void *ctx, uint64_t node, const struct wrep_fresh_note *note,
		      const struct wrep_watch_set *set)
{
	t.sent[note->kind - WREP_FRESH_CONFIRM]++;
	if (set) {
		t.watch = *note;
		t.set = *set;
	}
}

static bool recall(void *ctx, unsigned slot, uint64_t name, bool is_urgent)
{
	return !t.is_locked || is_urgent;
}

static int set_up(void **state)
{
	t = (typeof(t)){.other = {.id = OTHER, .connected = true}};
	t.view = (struct wrep_watch_view){.others = &t.other, .count = 1, .now_ms = 5000};
	t.rules = wrep_watches_new(100, &(struct wrep_watch_effects){send_note, recall, NULL});
	return !t.rules;
}

static int tear_down(void **state)
{
	wrep_watches_free(t.rules);
	return 0;
}

static bool advance(void)
{
	return wrep_watches_advance(t.rules, &t.view);
}

static bool has_announced(void)
{
	return t.set.bits[SLOT / 8] >> SLOT % 8 & 1;
}

static enum wrep_watch held(void)
{
	return wrep_watches_hold(t.rules, SLOT, t.view.now_ms);
}

static void look(void)
{
	for (unsigned i = 0; i < WREP_WATCH_LOOKS; i++)
		wrep_watches_look(t.rules, SLOT, QUIET_MS, t.view.now_ms);
	assert_false(advance());
}

static bool answer(uint64_t serial)
{
	const struct wrep_fresh_note note = {.kind = WREP_FRESH_WATCHED, .subject = serial};

	wrep_watches_heard(t.rules, OTHER, &note, NULL);
	return advance();
}

static void watch(void)
{
	look();
	assert_true(answer(t.watch.subject));
	wrep_watches_synced(t.rules, true, t.view.applied);
	advance();
	assert_true(held());
}

static void be_recalled(uint8_t flags)
{
	const struct wrep_fresh_note note = {WREP_FRESH_CONFIRM, flags,
					     wrep_recall_subject(SLOT, NAME), 1};

	wrep_watches_recalled(t.rules, OTHER, &note, t.view.now_ms);
	advance();
}

static void watch_needs_every_answer_and_then_the_read_index(void **state)
{
	look();
	assert_true(has_announced());
	assert_false(answer(t.watch.subject - 1));
	assert_true(answer(t.watch.subject));
	wrep_watches_synced(t.rules, true, 9);
	t.view.applied = 8;
	advance();
	assert_false(held());
	t.view.applied = 9;
	advance();
	assert_true(held());
}

static void recall_during_a_round_ends_the_watch_before_it_begins(void **state)
{
	look();
	assert_true(answer(t.watch.subject));
	be_recalled(0);
	wrep_watches_synced(t.rules, true, 0);
	advance();
	assert_false(held() || has_announced());
}

static void slot_stays_announced_until_the_host_has_forgotten_it(void **state)
{
	watch();
	t.is_locked = true;
	be_recalled(0);
	assert_false(held() || sent(WREP_FRESH_SHOWN));
	be_recalled(WREP_CONFIRM_REPEATED);
	assert_int_equal(sent(WREP_FRESH_SHOWN), 1);
	assert_true(has_announced());
	assert_false(wrep_watches_end_all(t.rules));
	t.is_locked = false;
	advance();
	assert_false(has_announced());
}

static void directory_that_another_node_changes_is_left_alone(void **state)
{
	watch();
	wrep_watches_changed(t.rules, wrep_recall_subject(SLOT, NAME), t.view.now_ms);
	advance();
	t.view.now_ms += QUIET_MS - 1;
	look();
	assert_false(has_announced());
	t.view.now_ms++;
	watch();
}

static void directory_that_two_nodes_change_stays_uncached_for_long(void **state)
{
	const uint64_t began_ms = t.view.now_ms;

	watch();
	wrep_watches_changed_here(t.rules, SLOT, t.view.now_ms);
	assert_int_equal(held(), WREP_WATCHED_CACHED);
	be_recalled(0);
	t.view.now_ms += QUIET_MS;
	watch();
	wrep_watches_changed_here(t.rules, SLOT, began_ms + QUIET_MS);
	t.view.now_ms = began_ms + QUIET_MS * WREP_WATCH_CONTESTED - 1;
	assert_int_equal(held(), WREP_WATCHED_UNCACHED);
	t.view.now_ms++;
	assert_int_equal(held(), WREP_WATCHED_CACHED);
	be_recalled(0);
	t.view.now_ms += QUIET_MS;
	watch();
	wrep_watches_changed_here(t.rules, SLOT, t.view.now_ms);
	assert_false(held());
}

static void writer_answers_after_the_entries_and_its_own_earlier_changes(void **state)
{
	const struct wrep_fresh_note note = {.kind = WREP_FRESH_WATCH, .subject = 5, .version = 9};
	const struct wrep_watch_set set = {{1U << SLOT}};

	wrep_watches_heard(t.rules, OTHER, &note, &set);
	assert_true(wrep_watches_concern(t.rules, OTHER, SLOT));
	assert_false(wrep_watches_concern(t.rules, OTHER, SLOT + 1));
	advance();
	t.view.applied = 9;
	t.view.next_change = 2;
	advance();
	t.view.oldest_change = 1;
	advance();
	assert_int_equal(sent(WREP_FRESH_WATCHED), 0);
	t.view.oldest_change = 2;
	t.view.next_change = 3;
	advance();
	assert_int_equal(sent(WREP_FRESH_WATCHED), 1);
}

static void member_counts_as_watching_everything_until_it_says_otherwise(void **state)
{
	struct wrep_fresh_note hello = {.kind = WREP_FRESH_HELLO, .flags = WREP_HELLO_WATCHES};

	assert_true(wrep_watches_concern(t.rules, OTHER, SLOT));
	wrep_watches_heard(t.rules, OTHER, &hello, NULL);
	assert_true(wrep_watches_concern(t.rules, OTHER, SLOT));
	hello.flags = 0;
	wrep_watches_heard(t.rules, OTHER, &hello, NULL);
	assert_false(wrep_watches_concern(t.rules, OTHER, SLOT));
}

static uint64_t gaps_closed_by_read_index(bool has_read_index)
{
	wrep_watches_synced(t.rules, has_read_index, t.view.applied);
	advance();
	return wrep_watches_closed_gaps(t.rules);
}

static void round_closes_only_the_gaps_before_it(void **state)
{
	t.view.gaps = 1;
	advance();
	t.view.gaps = 2;
	assert_true(answer(t.watch.subject));
	assert_int_equal(gaps_closed_by_read_index(true), 1);
	assert_true(answer(t.watch.subject));
	assert_int_equal(gaps_closed_by_read_index(false), 1);
	assert_true(answer(t.watch.subject));
	assert_int_equal(gaps_closed_by_read_index(true), 2);
	assert_false(answer(t.watch.subject));
}

static void gap_stays_open_beside_changes_in_doubt_or_a_member_that_was_not_asked(void **state)
{
	t.view.gaps = 1;
	t.view.has_changes_in_doubt = true;
	advance();
	assert_false(answer(t.watch.subject));
	t.view.has_changes_in_doubt = false;
	assert_true(advance());
	t.other.id++;
	assert_int_equal(gaps_closed_by_read_index(true), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(watch_needs_every_answer_and_then_the_read_index),
		TEST(recall_during_a_round_ends_the_watch_before_it_begins),
		TEST(slot_stays_announced_until_the_host_has_forgotten_it),
		TEST(directory_that_another_node_changes_is_left_alone),
		TEST(directory_that_two_nodes_change_stays_uncached_for_long),
		TEST(writer_answers_after_the_entries_and_its_own_earlier_changes),
		TEST(round_closes_only_the_gaps_before_it),
		TEST(gap_stays_open_beside_changes_in_doubt_or_a_member_that_was_not_asked),
		TEST(member_counts_as_watching_everything_until_it_says_otherwise),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
