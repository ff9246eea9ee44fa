/* What has happened, as readers get it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/values.h"
#include "monitor/events.h"

/* A daemon never frees its events. LeakSanitizer accepts what stays reachable. */
static struct fsd_events *new_events(void)
{
	static struct fsd_events *all[8];
	static size_t count;

	assert_true(count < sizeof(all) / sizeof(all[0]));
	return all[count++] = fsd_events_new();
}

static void add(struct fsd_events *e, int from, int count)
{
	for (int i = from; i < from + count; i++)
		fsd_events_add(e, &(struct fsd_event){.kind = "test"}, "%d", i);
}

/* Those behind `*after`, which is moved on: "3 4 5", and with "missed N" in front. */
static char *read_on(struct fsd_events *e, uint64_t *after)
{
	json_t *answer = fsd_events_json(e, *after), *event;
	const uint64_t missed = fsd_number_of(json_object_get(answer, "missed"));
	char *text = calloc(1, 8192);
	size_t i;

	assert_non_null(text);
	if (missed)
		sprintf(text, "missed %d", (int)missed);
	json_array_foreach(json_object_get(answer, "events"), i, event)
		sprintf(text + strlen(text), "%s%s", text[0] ? " " : "",
			json_string_value(json_object_get(event, "text")));
	*after = fsd_number_of(json_object_get(answer, "last"));
	json_decref(answer);
	return text;
}

static void expect(struct fsd_events *e, uint64_t *after, const char *expected)
{
	char *text = read_on(e, after);

	assert_string_equal(text, expected);
	free(text);
}

static void each_is_read_once(void **state)
{
	struct fsd_events *e = new_events();
	uint64_t after = 0, late = fsd_events_last(e);

	(void)state;
	expect(e, &after, "");
	add(e, 1, 2);
	expect(e, &after, "1 2");
	expect(e, &after, "");
	add(e, 3, 1);
	expect(e, &after, "3");
	expect(e, &late, "1 2 3");
	late = 0;
	expect(e, &late, "1 2 3");
}

static void who_is_slow_learns_how_many_he_missed(void **state)
{
	struct fsd_events *e = new_events();
	uint64_t after = 0, anew = 0;
	char *text;

	(void)state;
	add(e, 1, 1);
	expect(e, &after, "1");
	add(e, 2, FSD_EVENTS_MAX + 7);
	text = read_on(e, &after);
	assert_int_equal(strncmp(text, "missed 7 9 10 ", 14), 0);
	free(text);
	text = read_on(e, &anew);
	assert_int_equal(strncmp(text, "missed 8 9 10 ", 14), 0);
	free(text);
}

/* A reader goes on when the daemon was started again, whatever its clock was set to. */
static void numbers_of_another_daemon_are_understood(void **state)
{
	struct fsd_events *e = new_events();
	uint64_t before = fsd_events_last(e) - 100000, behind = fsd_events_last(e) + 100000;

	(void)state;
	add(e, 1, 2);
	expect(e, &before, "1 2");
	expect(e, &behind, "1 2");
	expect(e, &behind, "");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_is_read_once),
		cmocka_unit_test(who_is_slow_learns_how_many_he_missed),
		cmocka_unit_test(numbers_of_another_daemon_are_understood),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
