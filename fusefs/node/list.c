#include "node/list.h"

#include <errno.h>
#include <stdbool.h>
#include <string.h>
#include "node/text.h"

/* The length of the pattern element at `at`: an escaped character, a bracket expression, or 1. */
static size_t element_len(const char *at)
{
	const char *first, *end;

	if (at[0] == '\\' && at[1])
		return 2;
	if (at[0] != '[')
		return 1;
	first = at + 1 + (at[1] == '!' || at[1] == '^');
	for (end = first; *end && (*end != ']' || end == first); end++)
		if (end[0] == '[' && end[1] == ':' && strstr(end, ":]"))
			end = strstr(end, ":]") + 1;
	return *end ? (size_t)(end + 1 - at) : 1;
}

static size_t item_len(const char *text, enum fsd_list_kind kind)
{
	const char *at = text;

	while (*at && *at != ',' && (kind == FSD_LIST_PATTERNS || fsd_text_skip_blanks(at) == at))
		at += kind == FSD_LIST_PATTERNS ? element_len(at) : 1;
	return (size_t)(at - text);
}

/* Skips the commas and blanks before an item. Returns their length. */
static size_t separator_len(const char *text)
{
	const char *at = fsd_text_skip_blanks(text);

	while (*at == ',')
		at = fsd_text_skip_blanks(at + 1);
	return (size_t)(at - text);
}

static bool is_one_pattern(const char *text)
{
	if (!text[item_len(text, FSD_LIST_PATTERNS)])
		return true;
	for (size_t len; *(text += separator_len(text)); text += len) {
		len = item_len(text, FSD_LIST_PATTERNS);
		if (*text == '*' && fsd_text_skip_blanks(text + 1) == text + len)
			return true;
	}
	return false;
}

/* Names the list syntax of other programs, which fnmatch() would accept and never match. */
static const char *foreign_syntax(const char *text)
{
	const char *brace = NULL;

	if (!strncmp(text, "[\"", 2) || !strncmp(text, "['", 2))
		return "a list has no brackets or quotes: write *.a,*.b";
	for (const char *at = text; *at; at += element_len(at)) {
		if (*at == '{' || *at == '}')
			brace = *at == '{' ? at : NULL;
		if (*at == ',' && brace && strchr(at, '}'))
			return "braces are not expanded: write *.a,*.b";
	}
	for (size_t len; *(text += separator_len(text)); text += len) {
		len = item_len(text, FSD_LIST_PATTERNS);
		for (const char *at = text; at < text + len; at += element_len(at))
			if (!strncmp(text, "*.", 2) && strchr(" \t;|", *at) &&
			    !strncmp(at + 1, "*.", 2))
				return "only commas separate patterns: write *.a,*.b";
	}
	return NULL;
}

int fsd_list_parse(char *text, enum fsd_list_kind kind, const char **items, size_t max,
		   const char **why)
{
	const bool is_single = kind == FSD_LIST_PATTERNS && is_one_pattern(text);
	size_t count = 0;

	*why = kind == FSD_LIST_PATTERNS ? foreign_syntax(text) : NULL;
	if (!text[is_single ? 0 : separator_len(text)])
		*why = "it is empty";
	if (*why)
		return -EINVAL;
	while (items[count])
		count++;
	text += is_single ? 0 : separator_len(text);
	while (*text) {
		char *end = text + (is_single ? strlen(text) : item_len(text, kind));
		char *next = end + separator_len(end);

		if (count == max) {
			*why = "it has too many items";
			return -E2BIG;
		}
		*end = '\0';
		items[count++] = is_single ? text : fsd_text_trim(text);
		items[count] = NULL;
		text = next;
	}
	return 0;
}
