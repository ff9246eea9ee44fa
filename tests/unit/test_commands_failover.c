/* What `status` and `setup` name as missing for a failover. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "client/health.h"
#include "conditions/inquiry.h"

/* A letter for each member, this node first: r is a voter with `run`, n one without, x one whose `run` has ended, a an absent
 * one, t a tiebreaker, and s a standby with `run`. The addresses are m0, m1 and so on. */
static json_t *status_of(const char *letters)
{
	json_t *members = json_array(), *reports = json_array();

	for (int i = 0; letters[i]; i++) {
		const char is = letters[i];

		json_array_append_new(members,
				      json_pack("{s:i, s:o, s:s, s:b, s:b}", "node", i, "address",
						json_sprintf("m%d", i), "role",
						is == 's' ? "standby" : "voter", "connected",
						is != 'a', "tiebreaker", is == 't'));
		if (strchr("rxs", is))
			json_array_append_new(reports,
					      json_pack("{s:i, s:s, s:s, s:s}", "node", i,
							"failover", "accepts", "hindrance", "none",
							"state",
							is == 'x' ? "stopped" : "standby"));
	}
	return json_pack("{s:i, s:s, s:{s:i}, s:o, s:o}", "node", 0, "state", "serving", "leader",
			 "node", 0, "members", members, "application", reports);
}

static void each_cluster_gets_its_own_remedy(void **state)
{
	static const struct {
		const char *members, *words; /* NULL: nothing is missing */
	} cases[] = {
		{"r", "has one machine"},
		{"rr", "stops if either fails"},
		{"t", "has no server"},
		{"rt", "add a second server"},
		{"tr", "add a second server"},
		{"rrs", "fewer than three of the members vote"},
		{"rra", "no connection to m2"},
		{"rrraa", "no connection to m3"},
		{"rttta", "no connection to m4"},
		{"rnx", "reports from m1:"},
		{"rnt", "reports from m1:"},
		{"rtt", "add a server"},
		{"rrr", NULL},
		{"rrt", NULL},
		{"trr", NULL},
		{"rrn", NULL},
		{"rrrra", NULL},
	};
	char why[FSD_SHOWN_SIZE];

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		json_auto_t *status = status_of(cases[i].members);
		const bool is_missing = fsd_failover_is_missing(status, "/app", why);

		if (cases[i].words ? !is_missing || !strstr(why, cases[i].words) : is_missing)
			fail_msg("%s: %s", cases[i].members,
				 is_missing ? why : "nothing is missing");
	}
	assert_true(fsd_failover_is_missing(NULL, "/app", why));
}

static void silent_member_is_neither_ready_nor_at_fault(void **state)
{
	json_auto_t *status = status_of("rrn");

	json_object_update_new(status, json_pack("{s:s, s:b}", "application_state", "running",
						 "application_expected", 1));
	fsd_conditions_judge(status, "/");
	assert_string_equal(fsd_text_at(status, "verdict"), "unknown");
	assert_ptr_equal(fsd_at(status, "failover_ready"), json_null());
}

static void unfinished_proof_promises_no_failover(void **state)
{
	json_auto_t *status = status_of("rrr");
	char why[FSD_SHOWN_SIZE];

	json_object_set_new(status, "facts",
			    json_pack("{s:{s:{s:b}}}", "1", "application", "checked", 0));
	assert_true(fsd_failover_is_missing(status, "/app", why));
	assert_non_null(strstr(why, "still checking"));
}

static void cause_of_a_failed_visit_gets_each_label_once(void **state)
{
	json_auto_t *status = status_of("rrr");

	json_object_set_new(json_array_get(fsd_at(status, "members"), 1), "machine",
			    json_string("two"));
	json_object_set_new(status, "tour",
			    json_pack("{s:[{s:i, s:s, s:{s:s}}]}", "machines", "node", 1, "address",
				      "m1", "failed_visit", "cause", "m1 (two) is silent"));
	fsd_conditions_judge(status, "/");
	assert_string_equal(fsd_text_at(fsd_conditions_find(status, "tour-failed", NULL),
					"message"),
			    "the last tour has failed: m1 (two) is silent");
}

static void remedy_names_the_directory(void **state)
{
	json_auto_t *status = status_of("rrr");
	char why[FSD_SHOWN_SIZE];

	json_object_set_new(status, "tour", json_pack("{s:{s:s}}", "last", "cause", "no answer"));
	assert_true(fsd_failover_is_missing(status, "/app", why));
	assert_non_null(strstr(why, "'dqlitefs drill /app --all'"));
}

/* Judges the status that `text` spells, and asserts the value at `key` of its condition `name`. */
static void assert_condition(const char *text, const char *name, const char *key, const char *value)
{
	json_auto_t *status = json_loads(text, 0, NULL);

	assert_non_null(status);
	fsd_conditions_judge(status, "/app");
	assert_string_equal(fsd_text_at(fsd_conditions_find(status, name, NULL), key), value);
}

#define FAILED(fields) "{\"application\": [{\"state\": \"failed\", " fields "}]}"

static void remedies_follow_fields_and_not_sentences(void **state)
{
	assert_condition(FAILED("\"stopped_by_operator\": true"), "application-failed", "command",
			 "dqlitefs app start /app");
	assert_condition(FAILED("\"last_failure\": \"an operator has stopped it\""),
			 "application-failed", "command", "journalctl -n 50 -u dqlitefs-run@app");
	assert_condition("{\"quorum\": {\"differences\": [\"a: b: c\"], "
			 "\"mount_differences\": [{\"message\": \"a: b\", \"remedy\": \"c\"}]}}",
			 "mounts-differ", "remedy", "c");
	assert_condition("{\"follow_writer\": {\"drained\": true, \"waits_ms\": 20000}}",
			 "writer-waits", "command", "dqlitefs drain /app --undo");
}

int main(void)
{
	const struct CMUnitTest tests[] =
		{cmocka_unit_test(each_cluster_gets_its_own_remedy),
		 cmocka_unit_test(cause_of_a_failed_visit_gets_each_label_once),
		 cmocka_unit_test(remedy_names_the_directory),
		 cmocka_unit_test(remedies_follow_fields_and_not_sentences),
		 cmocka_unit_test(unfinished_proof_promises_no_failover),
		 cmocka_unit_test(silent_member_is_neither_ready_nor_at_fault)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
