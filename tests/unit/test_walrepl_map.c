/* The compact hash table: what it finds, its order, and how it grows and shrinks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "map.h"

#define MANY 5000U

static uint64_t items[MANY]; /* each is its own key */
static struct wrep_map map;

static bool has_key(const void *item, const void *key)
{
	return *(const uint64_t *)item == *(const uint64_t *)key;
}

static uint64_t *find(uint64_t key)
{
	return wrep_map_find(&map, &key, sizeof key, has_key);
}

static void add(uint32_t i)
{
	items[i] = i;
	assert_int_equal(wrep_map_add(&map, &items[i], sizeof items[i], &items[i]), 0);
}

static void take_out(uint32_t i)
{
	wrep_map_remove(&map, &items[i], sizeof items[i], &items[i]);
}

/* The map has exactly the items whose numbers are multiples of `step`, in ascending order. */
static void expect_every(uint32_t step)
{
	uint32_t position = 0;

	for (uint32_t i = 0; i < MANY; i++) {
		assert_ptr_equal(find(i), i % step ? NULL : &items[i]);
		if (i % step == 0)
			assert_ptr_equal(wrep_map_next(&map, &position), &items[i]);
	}
	assert_null(wrep_map_next(&map, &position));
	assert_int_equal(map.count, (MANY + step - 1) / step);
}

static int teardown(void **state)
{
	wrep_map_clear(&map);
	return 0;
}

static void map_that_grows_and_shrinks_keeps_its_items_in_order(void **state)
{
	for (uint32_t i = 0; i < MANY; i++)
		add(i);
	for (uint32_t step = 1; step < MANY; step *= 2) {
		expect_every(step);
		assert_true(map.capacity <= 8 * map.count + 8);
		for (uint32_t i = step; i < MANY; i += 2 * step)
			take_out(i);
	}
	take_out(0);
	assert_null(find(0));
	assert_null(map.entries);
}

static void map_whose_items_come_and_go_does_not_grow(void **state)
{
	for (uint32_t i = 0; i < MANY; i++) {
		add(i);
		if (i >= 10)
			take_out(i - 10);
		assert_true(map.capacity <= 16);
	}
	assert_null(find(MANY - 11));
	assert_non_null(find(MANY - 10));
}

static void removal_among_equal_keys_takes_the_given_item(void **state)
{
	uint64_t twin = 1;

	add(1);
	assert_int_equal(wrep_map_add(&map, &twin, sizeof twin, &twin), 0);
	take_out(1);
	assert_ptr_equal(find(1), &twin);
}

static void item_under_two_keys_keeps_the_one_that_is_not_removed(void **state)
{
	for (uint64_t key = 1; key < 100; key++) {
		add(0);
		assert_int_equal(wrep_map_add(&map, &key, sizeof key, &items[0]), 0);
		take_out(0);
		items[0] = key;
		assert_ptr_equal(find(key), &items[0]);
		take_out(0);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(map_that_grows_and_shrinks_keeps_its_items_in_order,
					  teardown),
		cmocka_unit_test_teardown(map_whose_items_come_and_go_does_not_grow, teardown),
		cmocka_unit_test_teardown(removal_among_equal_keys_takes_the_given_item, teardown),
		cmocka_unit_test_teardown(item_under_two_keys_keeps_the_one_that_is_not_removed,
					  teardown),
	};

	return cmocka_run_group_tests_name("walrepl_map", tests, NULL, NULL);
}
