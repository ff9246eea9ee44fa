#include "node/list.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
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

/* The length of the group "{a,b}" at `at`, which may hold others. 0: there is none, or it has no comma of its own. */
static size_t group_len(const char *at)
{
	bool has_comma = false;
	size_t depth = 0;

	if (*at != '{')
		return 0;
	for (const char *end = at; *end; end += element_len(end)) {
		has_comma |= *end == ',' && depth == 1;
		depth += *end == '{';
		if (*end == '}' && !--depth)
			return has_comma ? (size_t)(end + 1 - at) : 0;
	}
	return 0;
}

/* An element, or a group. */
static size_t part_len(const char *at)
{
	const size_t len = group_len(at);

	return len ? len : element_len(at);
}

static size_t item_len(const char *text, enum fsd_list_kind kind)
{
	const char *at = text;

	while (*at && *at != ',' && (kind == FSD_LIST_PATTERNS || fsd_text_skip_blanks(at) == at))
		at += kind == FSD_LIST_PATTERNS ? part_len(at) : 1;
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

/* Rewrites the list syntax of other programs, which fnmatch() would accept and never match, with commas. */
static void translate(char *text)
{
	const size_t text_len = strlen(text);

	if (text[0] == '[' && (text[1] == '"' || text[1] == '\'') && text_len > 4 &&
	    text[text_len - 2] == text[1] && text[text_len - 1] == ']') {
		const char quote = text[1];

		text[0] = text[text_len - 1] = ',';
		for (char *at = text; (at = strchr(at, quote));)
			*at = ',';
	}
	while (*(text += separator_len(text))) {
		const bool is_suffix = !strncmp(text, "*.", 2);

		for (; *text && *text != ','; text += part_len(text)) {
			const size_t len = is_suffix ? strspn(text, " \t;|") : 0;

			if (len && !strncmp(text + len, "*.", 2)) {
				memset(text, ',', len);
				break;
			}
		}
	}
}

int fsd_list_parse(char *text, enum fsd_list_kind kind, const char **items, size_t max,
		   const char **why)
{
	size_t count = 0;
	bool is_single;

	if (kind == FSD_LIST_PATTERNS)
		translate(text);
	is_single = kind == FSD_LIST_PATTERNS && is_one_pattern(text);
	*why = NULL;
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

/* Appends what `pattern` stands for. 0, -E2BIG or -ENOMEM. */
static int expand(const char *pattern, const char **items, size_t max, size_t *count)
{
	const char *group = pattern, *end, *from;
	int rv = 0;

	while (*group && !group_len(group))
		group += element_len(group);
	if (!*group) {
		if (*count == max)
			return -E2BIG;
		items[*count] = strdup(pattern);
		return items[(*count)++] ? 0 : -ENOMEM;
	}
	end = group + group_len(group) - 1;
	for (const char *at = from = group + 1; at <= end && !rv;) {
		char *one;

		if (at < end && *at != ',') {
			at += part_len(at);
			at = at < end ? at : end;
			continue;
		}
		from = fsd_text_skip_blanks(from);
		if (asprintf(&one, "%.*s%.*s%s", (int)(group - pattern), pattern, (int)(at - from),
			     from, end + 1) < 0)
			return -ENOMEM;
		rv = expand(one, items, max, count);
		free(one);
		from = ++at;
	}
	return rv;
}

int fsd_list_expand_braces(const char **items, size_t max, const char **why)
{
	size_t count = 0;
	int rv = 0;

	while (items[count])
		count++;
	for (size_t i = count; !rv && i--;) {
		const char *pattern = items[i], *at = pattern;

		while (*at && !group_len(at))
			at += element_len(at);
		if (!*at)
			continue;
		items[i] = items[--count];
		rv = expand(pattern, items, max, &count);
		items[count] = NULL;
	}
	*why = rv ? strerror(-rv) : NULL;
	return rv;
}
