/* See yaml.h. The reader's position is always the start of a line. It overwrites the dash of an item with a blank, which
 * leaves an indented block. */
#include "supervise/containers/yaml.h"

#include <stdbool.h>
#include <string.h>
#include "scope.h"

#define DEPTH_MAX 32

static size_t indent_of(const char *line)
{
	return strspn(line, " ");
}

static char *next_line(char *line)
{
	line = strchrnul(line, '\n');
	return line + strspn(line, "\n");
}

static bool is_item(const char *line)
{
	return !strncmp(line + indent_of(line), "- ", 2);
}

/* The colon after the key that begins at `at`, or NULL if there is no key. */
static char *end_of_key(char *at)
{
	const char *end = strchrnul(at, '\n');

	if (*at == '"' || *at == '\'') {
		at = strchrnul(at + 1, *at);
		return at < end && at[1] == ':' ? at + 1 : NULL;
	}
	for (; at < end; at++)
		if (at[0] == ':' && (at[1] == ' ' || at + 1 == end))
			return at;
	return NULL;
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): it does not see AUTO_FREE
static json_t *scalar(const char *from, const char *end)
{
	AUTO_FREE char *text = calloc((size_t)(end - from) + 1, 1);
	const bool is_quoted = *from == '\'';
	json_t *value;
	size_t len = 0;

	while (end > from && end[-1] == '\n')
		end--;
	if (!text || from == end || strchr("|>&*", *from) ||
	    memmem(from, (size_t)(end - from), "\n\n", 2))
		return json_null();
	for (const char *at = from + is_quoted; at < end - is_quoted; at++) {
		text[len++] = (char)(*at == '\n' ? ' ' : *at);
		if (*at == '\n')
			at += indent_of(at + 1);
		else if (at[0] == at[1] && (*at == '$' || (is_quoted && *at == '\'')))
			at++;
	}
	if (*from != '"' && (is_quoted || strcmp(text, "null") != 0))
		return json_string_nocheck(text);
	value = json_loads(text, JSON_DECODE_ANY, NULL);
	return value ? value : json_null();
}
// NOLINTEND(clang-analyzer-unix.Malloc)

/* Reads the scalar that begins at `from`, and advances `*line` past it. It continues on lines indented by more than
 * `indent`. */
static json_t *read_scalar(char **line, const char *from, size_t indent)
{
	do
		*line = next_line(*line);
	while (indent_of(*line) > indent);
	return scalar(from + indent_of(from), *line);
}

// NOLINTBEGIN(misc-no-recursion): DEPTH_MAX bounds it
static json_t *read_block(char **line, unsigned depth);

static json_t *read_list(char **line, unsigned depth)
{
	const size_t indent = indent_of(*line);
	json_t *list = json_array();

	while (indent_of(*line) == indent && is_item(*line)) {
		char *content = *line + indent + 2;

		(*line)[indent] = ' ';
		json_array_append_new(list, end_of_key(content) && depth < DEPTH_MAX
						    ? read_block(line, depth + 1)
						    : read_scalar(line, content, indent));
	}
	return list;
}

static json_t *read_value(char **line, const char *from, size_t indent, unsigned depth)
{
	char *next = next_line(*line);

	/* Compose 1 does not indent a list. */
	if (*from != '\n' || depth >= DEPTH_MAX || indent_of(next) + is_item(next) <= indent)
		return read_scalar(line, from, indent);
	*line = next;
	return read_block(line, depth + 1);
}

static json_t *read_block(char **line, unsigned depth)
{
	const size_t indent = indent_of(*line);
	json_t *map;

	if (is_item(*line))
		return read_list(line, depth);
	for (map = json_object(); **line && indent_of(*line) >= indent;) {
		const char *colon = end_of_key(*line + indent);
		json_auto_t *key = colon ? scalar(*line + indent, colon) : NULL;

		if (json_is_string(key))
			json_object_set_new_nocheck(map, json_string_value(key),
						    read_value(line, colon + 1, indent, depth));
		else
			json_decref(read_scalar(line, *line, indent));
	}
	return map;
}
// NOLINTEND(misc-no-recursion)

json_t *fsd_yaml_read(char *text)
{
	return read_block(&text, 0);
}
