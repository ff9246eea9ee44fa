/* Lists as people type them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/parse.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define ITEMS_MAX 3

/* Returns the items, each in angle brackets, or the cause of the refusal. */
static const char *split(const char *text, enum fsd_list_kind kind)
{
	static char joined[128];
	const char *items[ITEMS_MAX + 1] = {NULL}, *why;
	char copy[64];
	size_t len = 0;

	snprintf(copy, sizeof(copy), "%s", text);
	if (fsd_list_parse(copy, kind, items, ITEMS_MAX, &why))
		return why;
	for (const char **item = items; *item; item++)
		len += (size_t)snprintf(joined + len, sizeof(joined) - len, "<%s>", *item);
	return joined;
}

static void words_are_split_at_commas_and_blanks(void **state)
{
	(void)state;
	assert_string_equal(split("a:1", FSD_LIST_WORDS), "<a:1>");
	assert_string_equal(split("a:1,[::1]:2", FSD_LIST_WORDS), "<a:1><[::1]:2>");
	assert_string_equal(split(" a , b\tc,\r", FSD_LIST_WORDS), "<a><b><c>");
	assert_string_equal(split(" , ", FSD_LIST_WORDS), "it is empty");
	assert_string_equal(split("a,b,c,d", FSD_LIST_WORDS), "it has too many items");
}

static void patterns_are_split_at_commas(void **state)
{
	(void)state;
	assert_string_equal(split("*.log,*.tmp", FSD_LIST_PATTERNS), "<*.log><*.tmp>");
	assert_string_equal(split("*.log , a b, *.tmp,", FSD_LIST_PATTERNS), "<*.log><a b><*.tmp>");
	assert_string_equal(split("[a,*.b", FSD_LIST_PATTERNS), "<[a><*.b>");
}

static void single_pattern_stays_as_it_is(void **state)
{
	static const char *const cases[] = {"*",     " a ",	      "*.a b", "* copy *.txt",
					    "*,v",   "*,*",	      "a\\,b", "a[,;]b",
					    "[],]x", "[[:digit:],]x", "{a}*"};
	char expected[64];

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++) {
		snprintf(expected, sizeof(expected), "<%s>", cases[i]);
		assert_string_equal(split(cases[i], FSD_LIST_PATTERNS), expected);
	}
}

static void list_syntax_of_other_programs_is_understood(void **state)
{
	(void)state;
	assert_string_equal(split("*.{log,tmp},a", FSD_LIST_PATTERNS), "<*.{log,tmp}><a>");
	assert_string_equal(split("*.log  *.tmp *.a b", FSD_LIST_PATTERNS),
			    "<*.log><*.tmp><*.a b>");
	assert_string_equal(split("*.log; *.tmp|*.a", FSD_LIST_PATTERNS), "<*.log><*.tmp><*.a>");
	assert_string_equal(split("[\"*.log\", \"*.tmp\"]", FSD_LIST_PATTERNS), "<*.log><*.tmp>");
	assert_string_equal(split("", FSD_LIST_PATTERNS), "it is empty");
}

static void list_in_brackets_is_split(void **state)
{
	static const char *const cases[] = {"[*.log, *.tmp]",  "[*.log,*.tmp]",
					    "[ *.log *.tmp ]", "[ \"*.log\" , '*.tmp', ]",
					    "(*.log *.tmp)",   "('*.log' '*.tmp')"};

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++)
		assert_string_equal(split(cases[i], FSD_LIST_PATTERNS), "<*.log><*.tmp>");
	assert_string_equal(split("[*.o]", FSD_LIST_PATTERNS), "<*.o>");
	assert_string_equal(split("[debug.log]", FSD_LIST_PATTERNS), "<debug.log>");
	assert_string_equal(split("[cache,tmp]", FSD_LIST_PATTERNS), "<cache><tmp>");
	assert_string_equal(split("[*.[ch], it's]", FSD_LIST_PATTERNS), "<*.[ch]><it's>");
	assert_string_equal(split("[[::1]:1, \"b:2\"]", FSD_LIST_WORDS), "<[::1]:1><b:2>");
}

static void character_class_keeps_its_meaning(void **state)
{
	static const char *const cases[] = {"[abc]",	    "[a,b]",	    "[a-z,A-Z]",
					    "[a-zA-Z.0-9]", "[*.]",	    "[, ]",
					    "[!*.ab]",	    "[[:alpha:]*]", "[ab]*.[ch]",
					    "[._]*.sw[a-p]"};
	char expected[64];

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++) {
		snprintf(expected, sizeof(expected), "<%s>", cases[i]);
		assert_string_equal(split(cases[i], FSD_LIST_PATTERNS), expected);
	}
}

static void pattern_of_another_syntax_is_doubted(void **state)
{
	static const char *const odd[] = {"[cache]", "[*.log",	 "*.tmp]",  "'*.log'",
					  "!*.db",   ".*\\.log", "- *.log", "*.(a|b)"};
	static const char *const usual[] = {"*", "*.[ch]", "~$*", ".*", "*,v", "\\[*", "a b"};

	(void)state;
	for (size_t i = 0; i < COUNT(odd); i++)
		assert_non_null(fsd_pattern_doubt(odd[i]));
	for (size_t i = 0; i < COUNT(usual); i++)
		assert_null(fsd_pattern_doubt(usual[i]));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(words_are_split_at_commas_and_blanks),
		cmocka_unit_test(patterns_are_split_at_commas),
		cmocka_unit_test(single_pattern_stays_as_it_is),
		cmocka_unit_test(list_syntax_of_other_programs_is_understood),
		cmocka_unit_test(list_in_brackets_is_split),
		cmocka_unit_test(character_class_keeps_its_meaning),
		cmocka_unit_test(pattern_of_another_syntax_is_doubted),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
