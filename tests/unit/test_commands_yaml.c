/* What `compose config` prints. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>
#include "scope.h"
#include "supervise/containers/yaml.h"

// NOLINTBEGIN(clang-analyzer-unix.Malloc): it does not see AUTO_FREE
/* `expected` is JSON, or the cause of a refusal. Also reads every beginning of the text, for the sanitizers. */
static void expect(const char *yaml, const char *expected)
{
	for (size_t len = 0; len <= strlen(yaml); len++) {
		AUTO_FREE char *text = strndup(yaml, len);
		const char *why = NULL;
		json_auto_t *value = fsd_yaml_read(text, &why);
		AUTO_FREE char *dump = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);

		assert_true(dump || why);
		if (!yaml[len])
			assert_string_equal(dump ? dump : why, expected);
	}
}
// NOLINTEND(clang-analyzer-unix.Malloc)

static void list_is_read_with_and_without_indent(void **state)
{
	const char *json = "{\"a\":{\"v\":[\"/x:/y\",{\"s\":\"1\",\"t\":\"2\"}],\"w\":\"3\"}}";

	(void)state;
	expect("a:\n  v:\n  - /x:/y\n  - s: 1\n    t: 2\n  w: 3\n\n", json);
	expect("a:\n  v:\n    - /x:/y\n    - s: 1\n      t: 2\n  w: 3\n", json);
}

static void scalar_loses_its_quotes_and_folds(void **state)
{
	(void)state;
	expect("- /my\n  app\n- 'it''s: $$5'\n- \"a\\tb\"\n- ''\n- '1': 'null'\n",
	       "[\"/my app\",\"it's: $5\",\"a\\tb\",\"\",{\"1\":\"null\"}]");
}

static void text_of_several_lines_is_whole_and_has_no_keys(void **state)
{
	(void)state;
	expect("a: |\n  x: 1\n\n  - $$y\nb: 'x\n\n  y: 1'\nc: >-\n  p\n  q\n",
	       "{\"a\":\"x: 1\\n\\n- $y\\n\",\"b\":\"x\\ny: 1\",\"c\":\"p q\"}");
}

static void empty_values_keep_their_kinds(void **state)
{
	(void)state;
	expect("a: null\nb:\nc: ~\nd: {}\ne: []\n",
	       "{\"a\":null,\"b\":null,\"c\":null,\"d\":{},\"e\":[]}");
	expect("", "null");
}

static void alias_is_a_copy(void **state)
{
	const char *why;
	json_auto_t *value = fsd_yaml_read("- &id001 {a: 1}\n- *id001\n", &why);

	(void)state;
	expect("a: &id001\n- /x:/y\nb: *id001\n", "{\"a\":[\"/x:/y\"],\"b\":[\"/x:/y\"]}");
	json_object_clear(json_array_get(value, 0));
	assert_int_equal(json_object_size(json_array_get(value, 1)), 1);
}

static void merge_yields_to_own_keys_and_to_earlier_maps(void **state)
{
	(void)state;
	expect("- &x {a: x, b: x}\n- {a: own, <<: *x}\n- {<<: *x, b: own}\n",
	       "[{\"a\":\"x\",\"b\":\"x\"},{\"a\":\"own\",\"b\":\"x\"},{\"a\":\"x\",\"b\":\"own\"}]");
	expect("<<: [{a: 1}, {a: 2, b: 2}]\n'<<': 3\n", "{\"a\":\"1\",\"b\":\"2\",\"<<\":\"3\"}");
}

static void cycle_and_bad_syntax_are_refused(void **state)
{
	const char *cycle = "it is nested too deeply, or an alias contains itself";

	(void)state;
	expect("&a [*a, *a]", cycle);
	expect("&a {<<: *a}", cycle);
	expect("a: *b\n", "found undefined alias");
	expect("a: 'b\n", "found unexpected end of stream");
}

/* Each level doubles the one before. With a long text, few levels suffice. */
static void aliases_that_multiply_are_refused(void **state)
{
	static const struct {
		int text_bytes, levels;
	} cases[] = {{1, 60}, {100000, 12}};

	(void)state;
	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		static char text[110000];
		char *end = text + sprintf(text, "- &a0 %0*d\n", cases[i].text_bytes, 1);
		const char *why;

		for (int n = 0; n < cases[i].levels; n++)
			end += sprintf(end, "- &a%d [*a%d, *a%d]\n", n + 1, n, n);
		assert_null(fsd_yaml_read(text, &why));
		assert_string_equal(why, "it is too large with its aliases expanded");
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(list_is_read_with_and_without_indent),
		cmocka_unit_test(scalar_loses_its_quotes_and_folds),
		cmocka_unit_test(text_of_several_lines_is_whole_and_has_no_keys),
		cmocka_unit_test(empty_values_keep_their_kinds),
		cmocka_unit_test(alias_is_a_copy),
		cmocka_unit_test(merge_yields_to_own_keys_and_to_earlier_maps),
		cmocka_unit_test(cycle_and_bad_syntax_are_refused),
		cmocka_unit_test(aliases_that_multiply_are_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
