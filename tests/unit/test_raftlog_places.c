/* Entries that another thread reads from the disk while the log goes on. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>
#include <raft.h>

#include "../rig/log_rig.h"
#include "log/log.h"

static size_t len_of(uint64_t index)
{
	return index % 9 == 0 ? 20000 : index * 397 % 900; /* some want a segment of their own */
}

/* Entries up to `last`, which say their term. */
static void append_until(struct memdisk *m, struct rlog_log *l, uint64_t last, uint64_t term)
{
	while (rlog_log_last(l) < last) {
		struct rlog_record r = {rlog_log_last(l) + 1, term, RAFT_COMMAND, NULL};

		r.buf = rlog_buf_new(len_of(r.index));
		memset(r.buf->data, (int)term, r.buf->len);
		assert_int_equal(rlog_log_append(l, &r, 1), 0);
		rlog_buf_unref(r.buf);
	}
	write_all(m, l);
}

struct seen {
	uint64_t next, second_term_from;
};

static int look(void *arg, const struct rlog_place *place, const uint8_t *payload)
{
	struct seen *s = arg;
	const uint64_t term = place->index < s->second_term_from ? 1 : 2;

	assert_int_equal(place->index, s->next++);
	assert_int_equal(place->term, term);
	assert_int_equal(place->len, len_of(place->index));
	for (size_t i = 0; i < place->len; i++)
		assert_int_equal(payload[i], term);
	return 0;
}

static void what_was_replaced_is_not_read(void **state)
{
	(void)state;
	for (uint64_t from = 2; from <= 60; from++) {
		struct memdisk *m = disk_with_log(from);
		struct rlog_log *l = open_log(m);
		struct seen seen = {1, from};
		struct rlog_places places;

		append_until(m, l, 60, 1);
		assert_int_equal(rlog_log_truncate(l, from), 0);
		append_until(m, l, 80, 2);
		while (seen.next <= 80) {
			assert_int_equal(rlog_places_find(l, seen.next, 80, &places), 0);
			assert_int_equal(rlog_places_read(memdisk_disk(m), &places, look, &seen),
					 0);
		}
		assert_int_equal(rlog_places_find(l, 81, 90, &places), -ENOENT);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

static void what_the_log_let_go_of_is_told(void **state)
{
	struct memdisk *m = disk_with_log(1);
	struct rlog_log *l = open_log(m);
	struct seen seen = {1, 1000};
	struct rlog_places places;

	(void)state;
	append_until(m, l, 60, 1);
	assert_int_equal(rlog_places_find(l, 1, 60, &places), 0);
	assert_int_equal(take_snapshot(m, l, 50, 1), 0);
	rlog_log_compact(l, 0);
	assert_int_equal(rlog_places_read(memdisk_disk(m), &places, look, &seen), -ENOENT);
	assert_int_equal(rlog_places_find(l, 1, 60, &places), -ENOENT);
	seen.next = rlog_log_first(l);
	assert_true(seen.next > 1 && seen.next <= 51);
	assert_int_equal(rlog_places_find(l, seen.next, 60, &places), 0);
	assert_int_equal(rlog_places_read(memdisk_disk(m), &places, look, &seen), 0);
	rlog_log_close(l);
	memdisk_free(m);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_was_replaced_is_not_read),
		cmocka_unit_test(what_the_log_let_go_of_is_told),
	};

	return cmocka_run_group_tests_name("raftlog_places", tests, NULL, NULL);
}
