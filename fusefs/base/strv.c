/* See strv.h. */
#include "base/strv.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/escape.h"
#include "base/json.h"
#include "base/text.h"

size_t fsd_strv_length(const char *const *list)
{
	size_t length = 0;

	while (list && list[length])
		length++;
	return length;
}

const char *fsd_strv_get(const char *const *list, size_t index)
{
	FSD_EACH_STRING(string, list)
		if (!index--)
			return string;
	return "";
}

bool fsd_strv_contains(const char *const *list, const char *string)
{
	FSD_EACH_STRING(each, list)
		if (!strcmp(each, string))
			return true;
	return false;
}

bool fsd_strv_equal(const char *const *a, const char *const *b)
{
	FSD_EACH_STRING(string, a)
		if (!b || !*b || strcmp(string, *b++) != 0)
			return false;
	return !b || !*b;
}

char *fsd_strv_join(const char *const *list, const char *separator)
{
	size_t size = 1;
	char *text, *end;

	FSD_EACH_STRING(string, list)
		size += strlen(separator) + strlen(string);
	text = end = calloc(size, 1);
	if (!text)
		abort();
	for (size_t i = 0; list && list[i]; i++)
		end = stpcpy(stpcpy(end, i ? separator : ""), list[i]);
	return text;
}

const char *fsd_strv_line(const char *const *list, char out[FSD_STRV_LINE_SIZE])
{
	out[0] = '\0';
	for (size_t i = 0; list && list[i]; i++)
		fsd_text_append(out, FSD_STRV_LINE_SIZE, "%s%s", i ? " " : "",
				FSD_SHELL_WORD(list[i]));
	return out;
}

json_t *fsd_strv_json(const char *const *list)
{
	json_t *array = json_array();

	FSD_EACH_STRING(string, list)
		json_array_append_new(array, json_string_nocheck(string));
	return array;
}

/* Appends the allocated `string` to a list of `length` strings, which then owns it. */
static void push(const char ***list, size_t length, const char *string)
{
	const char **longer = reallocarray(*list, length + 2, sizeof(*longer));

	if (!longer || !string)
		abort();
	longer[length] = string;
	longer[length + 1] = NULL;
	*list = longer;
}

const char **fsd_strv_split(const char *text, const char *separators)
{
	const char **list = NULL;

	for (size_t i = 0; text && *(text += strspn(text, separators)); i++) {
		const size_t len = strcspn(text, separators);

		push(&list, i, strndup(text, len));
		text += len;
	}
	return list;
}

const char **fsd_strv_copy(const char *const *list)
{
	return fsd_strv_concat(list, NULL);
}

const char **fsd_strv_concat(const char *const *first, const char *const *second)
{
	const char **list = NULL;

	fsd_strv_extend(&list, first);
	fsd_strv_extend(&list, second);
	return list;
}

const char **fsd_strv_union(const char *const *first, const char *const *second)
{
	AUTO_STRV const char **all = fsd_strv_concat(first, second);

	return fsd_strv_difference(all, NULL);
}

const char **fsd_strv_difference(const char *const *first, const char *const *second)
{
	const char **list = NULL;

	FSD_EACH_STRING(string, first)
		if (!fsd_strv_contains(second, string))
			fsd_strv_add_once(&list, string);
	return list;
}

const char **fsd_strv_of_json(const json_t *array)
{
	const char **list = NULL;

	for (size_t i = 0; i < json_array_size(array); i++)
		push(&list, i, strdup(fsd_array_text(array, i)));
	return list;
}

void fsd_strv_add(const char ***list, const char *string)
{
	push(list, fsd_strv_length(*list), strdup(string));
}

void fsd_strv_addf(const char ***list, const char *format, ...)
{
	va_list arguments;
	char *string;

	va_start(arguments, format);
	if (vasprintf(&string, format, arguments) < 0)
		abort();
	va_end(arguments);
	push(list, fsd_strv_length(*list), string);
}

void fsd_strv_add_once(const char ***list, const char *string)
{
	if (!fsd_strv_contains(*list, string))
		fsd_strv_add(list, string);
}

void fsd_strv_add_sorted(const char ***list, const char *string)
{
	size_t at = fsd_strv_length(*list);

	if (fsd_strv_contains(*list, string))
		return;
	push(list, at, strdup(string));
	for (string = (*list)[at]; at && strcmp((*list)[at - 1], string) > 0; at--)
		(*list)[at] = (*list)[at - 1];
	(*list)[at] = string;
}

void fsd_strv_extend(const char ***list, const char *const *more)
{
	size_t length = fsd_strv_length(*list);

	FSD_EACH_STRING(string, more)
		push(list, length++, strdup(string));
}

void fsd_strv_remove(const char ***list, size_t index)
{
	free((char *)(*list)[index]);
	for (const char **at = *list + index; (at[0] = at[1]);)
		at++;
	if (!**list)
		fsd_strv_clear(list);
}

void fsd_strv_clear(const char ***list)
{
	const int error = errno;

	FSD_EACH_STRING(string, *list)
		free((char *)string);
	free(*list);
	*list = NULL;
	errno = error;
}
