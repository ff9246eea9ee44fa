/* See json.h. */
#include "base/json.h"

#include <string.h>
#include "base/values.h"

json_t *fsd_at(const json_t *object, const char *path)
{
	for (const char *dot; (dot = strchr(path, '.')); path = dot + 1)
		object = json_object_getn(object, path, (size_t)(dot - path));
	return json_object_get(object, path);
}

const char *fsd_string_at(const json_t *object, const char *path)
{
	return json_string_value(fsd_at(object, path));
}

const char *fsd_text_at(const json_t *object, const char *path)
{
	const char *text = fsd_string_at(object, path);

	return text ? text : "";
}

uint64_t fsd_number_at(const json_t *object, const char *path)
{
	return fsd_number_of(fsd_at(object, path));
}

bool fsd_flag_at(const json_t *object, const char *path)
{
	const json_t *value = fsd_at(object, path);

	return json_is_true(value);
}

bool fsd_says_at(const json_t *object, const char *path, const char *text)
{
	return !strcmp(fsd_text_at(object, path), text);
}

const char *fsd_array_text(const json_t *array, size_t index)
{
	const char *text = json_string_value(json_array_get(array, index));

	return text ? text : "";
}

bool fsd_array_has(const json_t *array, const char *text)
{
	for (size_t i = 0; i < json_array_size(array); i++)
		if (!strcmp(fsd_array_text(array, i), text))
			return true;
	return false;
}
