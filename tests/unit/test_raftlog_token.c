/* Tokens: one cluster's, for one node, for some time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "token.h"

enum { CLUSTER = 77, NODE = 0xf00d, NOON = 1800000000 };

static void token_is_good_for_what_it_was_made_for_alone(void **state)
{
	struct rlog_token token;

	(void)state;
	rlog_token_make(CLUSTER, NODE, NOON, &token);
	assert_true(rlog_token_is_good(&token, CLUSTER, NODE, NOON - 1));
	assert_false(rlog_token_is_good(&token, CLUSTER, NODE, NOON));
	assert_false(rlog_token_is_good(&token, CLUSTER, NODE + 1, NOON - 1));
	assert_false(rlog_token_is_good(&token, CLUSTER + 1, NODE, NOON - 1));
	token.expires++; /* nor does its time let itself be changed */
	assert_false(rlog_token_is_good(&token, CLUSTER, NODE, NOON - 1));
}

static void token_is_read_as_it_was_printed(void **state)
{
	struct rlog_token token, read;
	char text[RLOG_TOKEN_TEXT];

	(void)state;
	rlog_token_make(CLUSTER, NODE, NOON, &token);
	rlog_token_print(&token, text);
	/* As earlier releases make it, whose key has only the 8 bytes of the cluster's ID. */
	assert_string_equal(text, "0000f00d6b49d200f9e540be231967bc560611cc9ac051a8");
	assert_int_equal(strlen(text), RLOG_TOKEN_TEXT - 1);
	assert_true(rlog_token_parse(text, &read));
	assert_true(rlog_token_is_good(&read, CLUSTER, NODE, NOON - 1));
	text[RLOG_TOKEN_TEXT - 2] ^= 1;
	assert_true(!rlog_token_parse(text, &read) ||
		    !rlog_token_is_good(&read, CLUSTER, NODE, NOON - 1));
	text[RLOG_TOKEN_TEXT - 2] = 0;
	assert_false(rlog_token_parse(text, &read));
	assert_false(rlog_token_parse("", &read));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(token_is_good_for_what_it_was_made_for_alone),
		cmocka_unit_test(token_is_read_as_it_was_printed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
