/* The accessors of JSON. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/json.h"

#define SAMPLE \
	"{\"a\": {\"text\": \"t\", \"on\": true, \"n\": 7}, \"big\": \"18446744073709551615\", \"app.db\": 1}"

static void a_path_leads_through_objects(void **state)
{
	json_auto_t *object = json_loads(SAMPLE, 0, NULL);

	assert_string_equal(fsd_text_at(object, "a.text"), "t");
	assert_true(fsd_says_at(object, "a.text", "t"));
	assert_true(fsd_flag_at(object, "a.on"));
	assert_int_equal(fsd_number_at(object, "a.n"), 7);
	assert_int_equal(fsd_number_at(object, "big"), UINT64_MAX);
	assert_null(fsd_at(object, "app.db"));
}

static void a_missing_or_mistyped_value_gives_the_default(void **state)
{
	json_auto_t *object = json_loads(SAMPLE, 0, NULL);

	assert_null(fsd_at(NULL, "a.n"));
	assert_null(fsd_at(object, "a.text.more"));
	assert_null(fsd_string_at(object, "a.n"));
	assert_string_equal(fsd_text_at(object, "a.n"), "");
	assert_true(fsd_says_at(object, "none", ""));
	assert_false(fsd_flag_at(object, "a.n"));
	assert_int_equal(fsd_number_at(object, "a.on"), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_path_leads_through_objects),
		cmocka_unit_test(a_missing_or_mistyped_value_gives_the_default),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
