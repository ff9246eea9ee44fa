/* Current peers are understood by their fields, whatever their wording, and older ones by their frozen texts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../../walrepl/repair/wire.h"
#include "base/frozen_texts.h"
#include "base/outdated.h"
#include "conditions/inquiry.h"

/* Judges the status that `text` spells, and asserts the value at `key` of its condition `name`. */
static void assert_condition(const char *text, const char *name, const char *key, const char *value)
{
	json_auto_t *status = json_loads(text, 0, NULL);

	assert_non_null(status);
	fsd_conditions_judge(status, "/app");
	assert_string_equal(fsd_text_at(fsd_conditions_find(status, name, NULL), key), value);
}

static void texts_are_those_of_the_releases(void **state)
{
	assert_string_equal(FSD_TEXT_LACKS_ENTRIES, "lacks committed entries");
	assert_string_equal(FSD_TEXT_OPERATOR_STOP, "an operator has stopped it");
	assert_string_equal(FSD_TEXT_BEFORE_REMEDY, ": ");
	assert_string_equal(FSD_TEXT_UNKNOWN_COMMAND, "unknown command");
	assert_string_equal(
		FSD_TEXT_REJECTS_FORMAT,
		"the node at %s runs, but belongs to another cluster or has an incompatible version");
	assert_string_equal(
		FSD_TEXT_OTHER_LINES,
		"another cluster has archived to the same place, so a restore needs --line: give each cluster its own place; see 'dqlitefs restore --spans'");
	assert_string_equal(WREP_REFUSAL_NOT_READY, "this node has not caught up itself");
}

#define FAILED(fields) "{\"application\": [{\"state\": \"failed\", " fields "}]}"
#define OLD_TEXT "\"last_failure\": \"an operator has stopped it\""

static void stop_by_an_operator_is_known_by_its_field_or_else_by_its_text(void **state)
{
	static const char name[] = "application-failed", start[] = "dqlitefs app start /app";

	assert_condition(FAILED("\"stopped_by_operator\": true, \"last_failure\": \"reworded\""),
			 name, "command", start);
	assert_condition(FAILED("\"stopped_by_operator\": false, " OLD_TEXT), name, "command",
			 "journalctl -n 50 -u dqlitefs-run@app");
	assert_condition(FAILED("\"stopped_by_operator\": null, " OLD_TEXT), name, "command",
			 start);
	assert_condition(FAILED(OLD_TEXT), name, "command", start);
}

static void remedy_of_a_difference_is_its_field_or_else_the_end_of_its_sentence(void **state)
{
	assert_condition("{\"quorum\": {\"differences\": [\"a: b: c\"], "
			 "\"mount_differences\": [{\"message\": \"a: b\", \"remedy\": \"c\"}]}}",
			 "mounts-differ", "remedy", "c");
	assert_condition("{\"quorum\": {\"differences\": [\"m1:7000 differs: mend it\"]}}",
			 "mounts-differ", "remedy", "mend it");
}

static void stored_versions_keep_their_kinds(void **state)
{
	assert_int_equal(fsd_version_kind("nginx 1.22, kanboard 1.2"), FSD_VERSION_OF_PACKAGES);
	assert_int_equal(fsd_version_kind("image 0123456789ab"), FSD_VERSION_OF_IMAGES);
	assert_int_equal(fsd_version_kind("web image 0123456789ab"), FSD_VERSION_OF_IMAGES);
	assert_int_equal(fsd_version_kind("program 12ab"), FSD_VERSION_OF_PROGRAM);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(texts_are_those_of_the_releases),
		cmocka_unit_test(stop_by_an_operator_is_known_by_its_field_or_else_by_its_text),
		cmocka_unit_test(
			remedy_of_a_difference_is_its_field_or_else_the_end_of_its_sentence),
		cmocka_unit_test(stored_versions_keep_their_kinds),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
