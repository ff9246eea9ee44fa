/* What `compose config` prints. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
#include "scope.h"
#include "supervise/containers/yaml.h"

/* Also reads every beginning of the text, for the sanitizers. */
static void expect(const char *yaml, const char *json)
{
	for (size_t len = 0; len <= strlen(yaml); len++) {
		AUTO_FREE char *text = strndup(yaml, len);
		json_auto_t *value = fsd_yaml_read(text);
		AUTO_FREE char *dump = json_dumps(value, JSON_COMPACT);

		assert_non_null(dump);
		if (!yaml[len])
			assert_string_equal(dump, json);
	}
}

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

static void text_of_several_lines_is_unknown_and_has_no_keys(void **state)
{
	(void)state;
	expect("a: |\n  x: 1\n\n  - y\nb: 'x\n\n  y: 1\n\n  '\nc: null\nd:\ne: 1\n",
	       "{\"a\":null,\"b\":null,\"c\":null,\"d\":null,\"e\":\"1\"}");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(list_is_read_with_and_without_indent),
		cmocka_unit_test(scalar_loses_its_quotes_and_folds),
		cmocka_unit_test(text_of_several_lines_is_unknown_and_has_no_keys),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
