/* The small parsers of text: escaped names, addresses, lists, tokens and lines of mountinfo. */
#include <stdlib.h>
#include <string.h>
#include "base/addr.h"
#include "base/escape.h"
#include "base/parse.h"
#include "base/values.h"
#include "fuzz.h"
#include "mount/mountinfo.h"
#include "token.h"

#define ITEMS_MAX 4

/* Any name comes back from a terminal's form and from JSON. */
static void check_escapes(const char *name)
{
	char *shown = fsd_escaped(FSD_FOR_PEOPLE, name), *again;
	json_t *json = fsd_bytes_json(name);

	MUST(shown && json);
	for (const char *at = shown; *at; at++)
		MUST((unsigned char)*at >= ' ' && *at != 0x7f);
	MUST(fsd_unescape(shown) == 0 && strcmp(shown, name) == 0);
	again = fsd_bytes_of(json);
	MUST(again && strcmp(again, name) == 0);
	free(again);
	free(shown);
	json_decref(json);
}

static bool is_escaped(char *text)
{
	return strchr(text, '\\') && fsd_unescape(text) == 0;
}

static bool is_address(char *text)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];

	return fsd_addr_split(text, host, port) == 0;
}

static bool has_items(char *text, enum fsd_list_kind kind)
{
	const char *items[ITEMS_MAX + 1] = {0}, *why = NULL;

	if (fsd_list_parse(text, kind, items, ITEMS_MAX, &why)) {
		MUST(why);
		return false;
	}
	MUST(items[0] && !items[ITEMS_MAX]);
	for (const char **item = items; *item; item++)
		MUST(**item);
	return items[1];
}

static bool is_word_list(char *text)
{
	return has_items(text, FSD_LIST_WORDS);
}

static bool is_pattern_list(char *text)
{
	return has_items(text, FSD_LIST_PATTERNS);
}

static bool is_token(char *text)
{
	char again[RLOG_TOKEN_TEXT];
	struct rlog_token token;

	if (!rlog_token_parse(text, &token))
		return false;
	rlog_token_print(&token, again);
	MUST(!strcmp(text, again));
	return true;
}

static bool is_mount(char *text)
{
	static struct fsd_mountinfo mount;

	return fsd_mountinfo_parse(text, &mount);
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	static bool (*const parsers[])(char *) = {is_escaped,	   is_address, is_word_list,
						  is_pattern_list, is_token,   is_mount};
	char *name = fuzz_text(input, len);
	bool accepted = false;

	check_escapes(name);
	for (size_t i = 0; i < FUZZ_COUNT(parsers); i++) {
		char *copy = fuzz_text(input, len);

		accepted |= parsers[i](copy);
		free(copy);
	}
	free(name);
	return accepted;
}

void fuzz_seeds(void)
{
	static const char *const texts[] = {
		"a\\x80\\n\\\\\xc3\xa4\xe2\x80\x8f\xf0\x9f\x98\x80",
		"[::1]:7000",
		"a.example:1, 10.0.0.2:2",
		"[*.log, *.{a,b}]",
		"*.[a,b], c\\,d",
		"36 35 0:52 / /mnt/a\\040b ro,nosuid shared:1 - fuse.dqlitefs /srv/data rw",
	};
	char text[RLOG_TOKEN_TEXT];
	const struct rlog_token token = {.ticket.expires = 1000,
					 .address_count = 2,
					 .addresses = {"a.example:1", "[::1]:7000"}};

	fuzz_seed_texts(texts, FUZZ_COUNT(texts));
	rlog_token_print(&token, text);
	fuzz_seed(text, strlen(text));
}
