/* A writer stops waiting for a reader only once that reader has no lease: the rules alone, with the test's clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fresh/confirmations.h"
#include "strict_reads.h"

enum { READER = 2, DB = 7, PATIENCE_MS = 450, LEASE_MS = 500, LIMIT_MS = 750, WAITS = 8 };

static struct {
	struct wrep_lessor lessor;
	struct wrep_confirmations *rules;
	uint64_t now_ms;
	struct rlog_contact reader;
	struct wrep_confirmation_wait waits[WAITS];
	unsigned wait_count, waiting, abandoned;
	bool is_asked, is_late, has_leader, may_read;
} t;

static void send_note(void *ctx, uint64_t node, const struct wrep_fresh_note *note)
{
}

static void release(void *ctx, struct wrep_confirmation_wait *wait)
{
	t.waiting--;
}

static void changed(void *ctx, uint64_t node, bool is_late)
{
}

static void ask_for_waiver(void *ctx, uint64_t node, bool is_late)
{
	t.is_asked = true;
	t.is_late = is_late;
}

static void abandoned(void *ctx)
{
	t.abandoned++;
}

static bool may_read(void *ctx, uint64_t subject, uint64_t node)
{
	return t.may_read;
}

static int set_up(void **state)
{
	static const struct wrep_confirmation_effects effects = {
		send_note, release, changed, ask_for_waiver, abandoned, may_read, NULL,
	};

	t = (__typeof__(t)){
		.rules = wrep_confirmations_new(PATIENCE_MS, LIMIT_MS, &effects),
		.now_ms = 1000000,
		.reader = {.id = READER, .role = RLOG_VOTER, .connected = true},
		.has_leader = true,
		.may_read = true,
	};
	wrep_confirmations_tick(t.rules, &t.reader, 1, t.now_ms);
	return 0;
}

static int tear_down(void **state)
{
	wrep_confirmations_free(t.rules);
	return 0;
}

static bool renew(uint64_t serial, bool is_new, bool wants_none)
{
	const struct wrep_lease_request request = {READER, serial, is_new, wants_none, LEASE_MS};

	return wrep_lessor_renew(&t.lessor, &request, t.now_ms);
}

static void commit(bool is_guess)
{
	const struct wrep_notice notice = {DB, t.wait_count + 1, is_guess, 1, {t.reader}};

	t.waiting += wrep_confirmations_await(t.rules, &notice, &t.waits[t.wait_count++], t.now_ms);
}

/* The writer ticks, and the leader answers it. */
static void pass_ms(unsigned ms)
{
	for (unsigned i = 0; i < ms / RLOG_TICK_MS; i++) {
		t.now_ms += RLOG_TICK_MS;
		wrep_confirmations_tick(t.rules, &t.reader, 1, t.now_ms);
		if (t.is_asked && t.has_leader &&
		    (t.is_late || wrep_lessor_is_out(&t.lessor, READER, t.now_ms)) &&
		    wrep_lessor_suspend(&t.lessor, READER, false, t.now_ms))
			wrep_confirmations_waived(t.rules, READER, t.now_ms + WREP_SUSPENSION_MS,
						  t.now_ms);
		t.is_asked = false;
	}
}

/* The reader renews its lease, and confirms nothing, until the writer has had it suspended. */
static void make_reader_late(void)
{
	assert_true(renew(1, true, false));
	commit(false);
	while (renew(1, false, false))
		pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
}

static void late_reader_holds_up_the_writer_until_its_lease_ends(void **state)
{
	make_reader_late();
	pass_ms(LEASE_MS - 2 * RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
	pass_ms(RLOG_TICK_MS);
	commit(false);
	assert_int_equal(t.waiting, 0);
	assert_int_equal(t.abandoned, 0);
}

static void reader_that_gives_its_lease_back_ends_the_wait(void **state)
{
	make_reader_late();
	assert_false(renew(2, true, true));
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
}

static void repeated_first_request_gives_nothing_back(void **state)
{
	assert_true(renew(1, true, false));
	assert_false(wrep_lessor_suspend(&t.lessor, READER, false, t.now_ms));
	assert_false(renew(1, true, false)); /* the first answer is still on its way */
	assert_false(wrep_lessor_suspend(&t.lessor, READER, false, t.now_ms));
}

static void disconnected_reader_is_waited_for_while_it_has_a_lease(void **state)
{
	assert_true(renew(1, true, false));
	t.reader.connected = false;
	commit(false);
	pass_ms(LEASE_MS - RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
}

static void reader_without_a_lease_does_not_cost_the_patience(void **state)
{
	assert_false(renew(1, true, true));
	commit(false);
	pass_ms(WREP_CONFIRM_AGAIN_MS);
	assert_int_equal(t.waiting, 0);
}

static void reader_that_asks_for_a_lease_is_not_kept_out_for_being_distant(void **state)
{
	assert_false(renew(1, true, true));
	commit(false);
	pass_ms(WREP_CONFIRM_AGAIN_MS);
	assert_false(renew(1, true, false));
	assert_false(wrep_lessor_is_out(&t.lessor, READER, t.now_ms));
}

static void new_leader_waits_out_the_leases_of_the_last(void **state)
{
	make_reader_late();
	pass_ms(LEASE_MS);
	t.lessor = (struct wrep_lessor){0};
	wrep_lessor_begin(&t.lessor, LEASE_MS, t.now_ms);
	wrep_confirmations_forget_waivers(t.rules);
	commit(false);
	pass_ms(LEASE_MS - RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
}

static void new_leader_does_not_wait_for_a_lease_that_the_last_has_seen_end(void **state)
{
	make_reader_late();
	pass_ms(LEASE_MS);
	assert_true(wrep_lessor_has_expired(&t.lessor, READER, t.now_ms));
	t.lessor = (struct wrep_lessor){0};
	wrep_lessor_begin(&t.lessor, LEASE_MS, t.now_ms);
	assert_false(wrep_lessor_has_expired(&t.lessor, READER, t.now_ms));
	wrep_lessor_disinherit(&t.lessor, READER, t.now_ms);
	assert_false(wrep_lessor_has_expired(&t.lessor, READER + 1, t.now_ms));
	wrep_confirmations_forget_waivers(t.rules);
	commit(false);
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
}

static void word_of_the_last_leader_does_not_end_a_lease_of_the_new_one(void **state)
{
	wrep_lessor_begin(&t.lessor, LEASE_MS, t.now_ms);
	assert_true(renew(1, true, false));
	wrep_lessor_disinherit(&t.lessor, READER, t.now_ms);
	assert_false(wrep_lessor_suspend(&t.lessor, READER, false, t.now_ms + LEASE_MS - 1));
	assert_true(wrep_lessor_suspend(&t.lessor, READER, false, t.now_ms + LEASE_MS));
}

static void lease_of_an_ended_process_lasts_as_long_as_its_cache(void **state)
{
	wrep_lessor_begin(&t.lessor, LEASE_MS, t.now_ms);
	assert_false(wrep_lessor_suspend(&t.lessor, READER, true, t.now_ms));
	assert_false(wrep_lessor_suspend(&t.lessor, READER, true, t.now_ms + WREP_CACHE_MS - 1));
	assert_true(wrep_lessor_suspend(&t.lessor, READER, true, t.now_ms + WREP_CACHE_MS));
}

static void new_leader_renews_at_once(void **state)
{
	wrep_lessor_begin(&t.lessor, LEASE_MS, t.now_ms);
	assert_true(renew(1, false, false));
}

static void wait_without_a_leader_is_abandoned_and_says_so(void **state)
{
	t.has_leader = false;
	commit(false);
	pass_ms(PATIENCE_MS + LIMIT_MS - 2 * RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
	assert_int_equal(t.abandoned, 1);
}

static void guessed_reader_that_is_none_is_not_waited_for(void **state)
{
	assert_true(renew(1, true, false));
	commit(true);
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 1);
	t.may_read = false;
	pass_ms(RLOG_TICK_MS);
	assert_int_equal(t.waiting, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(late_reader_holds_up_the_writer_until_its_lease_ends),
		TEST(reader_that_gives_its_lease_back_ends_the_wait),
		TEST(repeated_first_request_gives_nothing_back),
		TEST(disconnected_reader_is_waited_for_while_it_has_a_lease),
		TEST(reader_without_a_lease_does_not_cost_the_patience),
		TEST(reader_that_asks_for_a_lease_is_not_kept_out_for_being_distant),
		TEST(new_leader_waits_out_the_leases_of_the_last),
		TEST(new_leader_does_not_wait_for_a_lease_that_the_last_has_seen_end),
		TEST(word_of_the_last_leader_does_not_end_a_lease_of_the_new_one),
		TEST(lease_of_an_ended_process_lasts_as_long_as_its_cache),
		TEST(new_leader_renews_at_once),
		TEST(wait_without_a_leader_is_abandoned_and_says_so),
		TEST(guessed_reader_that_is_none_is_not_waited_for),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
