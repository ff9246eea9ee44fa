/* The list of strings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/strv.h"
#include "scope.h"

static void assert_list(const char *const *list, const char *expected)
{
	AUTO_FREE char *text = fsd_strv_join(list, "|");

	assert_string_equal(text, expected);
}

static void null_is_an_empty_list(void **state)
{
	json_auto_t *array = fsd_strv_json(NULL);
	char line[FSD_STRV_LINE_SIZE];

	assert_int_equal(fsd_strv_length(NULL), 0);
	assert_string_equal(fsd_strv_get(NULL, 0), "");
	assert_false(fsd_strv_contains(NULL, ""));
	assert_string_equal(fsd_strv_line(NULL, line), "");
	assert_true(json_is_array(array));
	assert_null(fsd_strv_of_json(array));
	assert_null(fsd_strv_concat(NULL, FSD_STRV(NULL)));
	assert_null(fsd_strv_split(NULL, ","));
	assert_null(fsd_strv_split(",,", ","));
	assert_true(fsd_strv_equal(NULL, FSD_STRV(NULL)));
	assert_list(NULL, "");
}

static void split_cuts_only_at_separators_and_drops_empty_parts(void **state)
{
	AUTO_STRV const char **list = fsd_strv_split("\na b,c\n\nd:e\n", "\n:");

	assert_list(list, "a b,c|d|e");
	assert_string_equal(fsd_strv_get(list, 2), "e");
	assert_string_equal(fsd_strv_get(list, 3), "");
	assert_string_equal(fsd_strv_get(list, SIZE_MAX), "");
	assert_false(fsd_strv_contains(list, "a"));
}

static void any_bytes_survive_copies_and_json(void **state)
{
	AUTO_STRV const char **list =
		fsd_strv_concat(FSD_STRV("", "a b"), FSD_STRV("c,\nd", "\xff\\"));
	json_auto_t *array = fsd_strv_json(list);
	AUTO_STRV const char **back = NULL;

	json_array_append_new(array, json_integer(1));
	back = fsd_strv_of_json(array);
	assert_list(back, "|a b|c,\nd|\xff\\|");
}

static void additions_keep_their_order_and_copy(void **state)
{
	AUTO_STRV const char **list = NULL;
	char name[] = "b";

	fsd_strv_add(&list, name);
	name[0] = 'x';
	fsd_strv_addf(&list, "a%d", 1);
	fsd_strv_add_once(&list, "b");
	fsd_strv_add_once(&list, "a");
	fsd_strv_extend(&list, FSD_STRV("b", NULL, "unseen"));
	fsd_strv_add(&list, list[1]);
	assert_list(list, "b|a1|a|b|a1");
	fsd_strv_remove(&list, 4);
	fsd_strv_remove(&list, 1);
	assert_list(list, "b|a|b");
	for (int i = 0; i < 3; i++)
		fsd_strv_remove(&list, 0);
	assert_null(list);
}

static void add_sorted_makes_a_sorted_set(void **state)
{
	AUTO_STRV const char **list = NULL;

	FSD_EACH_PART(name, "m z a m n a", " ")
		fsd_strv_add_sorted(&list, name);
	assert_true(fsd_strv_equal(list, FSD_STRV("a", "m", "n", "z")));
	assert_false(fsd_strv_equal(list, FSD_STRV("a", "m", "n")));
	assert_false(fsd_strv_equal(FSD_STRV("a"), list));
	assert_false(fsd_strv_equal(list, NULL));
}

static void union_and_difference_keep_the_order(void **state)
{
	AUTO_STRV const char **both = fsd_strv_union(FSD_STRV("c", "a", "c"), FSD_STRV("b", "a"));
	AUTO_STRV const char **rest = fsd_strv_difference(both, FSD_STRV("a", "x"));

	assert_list(both, "c|a|b");
	assert_list(rest, "c|b");
	assert_null(fsd_strv_difference(rest, both));
}

static void loops_nest_and_break(void **state)
{
	AUTO_STRV const char **list = NULL;

	FSD_EACH_STRING(outer, FSD_STRV("a", "b"))
		FSD_EACH_PART(inner, "1,2,3,1", ",") {
			if (!strcmp(inner, "3"))
				break;
			fsd_strv_addf(&list, "%s%s", outer, inner);
		}
	assert_list(list, "a1|a2|b1|b2");
}

static void line_quotes_and_stays_in_its_buffer(void **state)
{
	char line[FSD_STRV_LINE_SIZE], word[FSD_STRV_LINE_SIZE] = "";

	assert_string_equal(fsd_strv_line(FSD_STRV("ls", "a b", "c"), line), "ls 'a b' c");
	memset(word, 'x', sizeof(word) - 1);
	assert_int_equal(strlen(fsd_strv_line(FSD_STRV("ls", word, word), line)), sizeof(line) - 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(null_is_an_empty_list),
		cmocka_unit_test(split_cuts_only_at_separators_and_drops_empty_parts),
		cmocka_unit_test(any_bytes_survive_copies_and_json),
		cmocka_unit_test(additions_keep_their_order_and_copy),
		cmocka_unit_test(add_sorted_makes_a_sorted_set),
		cmocka_unit_test(union_and_difference_keep_the_order),
		cmocka_unit_test(loops_nest_and_break),
		cmocka_unit_test(line_quotes_and_stays_in_its_buffer),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
