/* The commands of remedies fit the way in which a member was started. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "conditions/starts.h"

/* Checks `command` for the member `node`. This node is 0, was mounted by hand at /own, and knows `start` of member 1. */
static void check(const char *start, int node, const char *command, const char *expected)
{
	json_auto_t *status =
		json_pack("{s:i, s:[{s:i, s:s, s:s}, o]}", "node", 0, "starts", "node", 0, "by",
			  "hand", "log", "/my log", json_loads(start, 0, NULL));
	json_auto_t *member = json_pack("{s:i}", "node", node);
	json_auto_t *got =
		fsd_start_command(&(struct fsd_inquiry){.status = status, .mountpoint = "/own"},
				  member, command);

	assert_non_null(status);
	if (expected)
		assert_string_equal(json_string_value(got), expected);
	else
		assert_true(json_is_null(got));
}

static void log_is_shown_where_the_member_writes_it(void **state)
{
	check("{}", 0, "{log}", "tail -n 50 '/my log'");
	check("{\"node\": 1, \"by\": \"unit\", \"mountpoint\": \"/srv/app\"}", 1, "{log}",
	      "journalctl -n 50 -u dqlitefs@srv-app");
	check("{\"node\": 1, \"by\": \"unit\", \"log\": \"/var/log/a\"}", 1, "{log}",
	      "tail -n 50 /var/log/a");
	check("{\"node\": 1, \"by\": \"other\"}", 1, "{log}", NULL);
}

static void odd_text_of_a_member_gets_into_no_command(void **state)
{
	const char *odd =
		"{\"node\": 1, \"by\": \"fstab\", \"mountpoint\": \"-a\", \"log\": \"/a; b\"}";

	check(odd, 1, "{start}", "mount /own");
	check(odd, 1, "{log}", NULL);
	check("{\"node\": 1, \"by\": \"a later way\"}", 1, "{start}", NULL);
}

static void unknown_member_is_like_this_node(void **state)
{
	check("{}", 2, "{restart}", "dqlitefs umount /own && dqlitefs mount /own");
}

static void member_that_cannot_reload_is_to_restart(void **state)
{
	check("{\"node\": 1, \"by\": \"unit\", \"reloads\": true}", 1, "{reload}",
	      "dqlitefs reload /own");
	check("{\"node\": 1, \"by\": \"unit\"}", 1, "{reload}", "systemctl restart dqlitefs@own");
}

static void status_without_starts_gets_the_commands_of_the_unit(void **state)
{
	json_auto_t *status = json_object();
	json_auto_t *got =
		fsd_start_command(&(struct fsd_inquiry){.status = status, .mountpoint = "/own"},
				  NULL, "{remount}");

	assert_string_equal(json_string_value(got), "systemctl restart dqlitefs@own");
}

int main(void)
{
	const struct CMUnitTest tests[] =
		{cmocka_unit_test(log_is_shown_where_the_member_writes_it),
		 cmocka_unit_test(odd_text_of_a_member_gets_into_no_command),
		 cmocka_unit_test(unknown_member_is_like_this_node),
		 cmocka_unit_test(member_that_cannot_reload_is_to_restart),
		 cmocka_unit_test(status_without_starts_gets_the_commands_of_the_unit)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
